package sim

import (
	mathbits "math/bits"
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/md"
)

// This file has the one-off jobs that change the disks, nodes, volumes and quorum of a running cluster. Under a record most
// one-off jobs do not wait for the cluster to become whole, so the next trouble may hit a change that is still in progress.

// toggleDisk makes a client of a node that has a disk, or gives a client a disk. At least two disks stay.
func (s *clusterRun) toggleDisk(n *Node) {
	switch disks := len(s.Nodes) - mathbits.OnesCount32(uint32(s.clients)); {
	case n.Core == nil || s.resuming[n] || n.paused > s.now || n.lacksVolume:
		return
	case s.Conf.MD == md.V08: // There is no slot for a third disk.
		return
	case s.far.Has(int(n.ID)): // Without its disk this node could read from nobody, and would never have quorum.
		return
	case s.client(n) && (s.promised || s.spare(n)):
		s.giveDisk(n)
	case !s.client(n) && disks > 2 && s.mayGiveUp(n):
		s.noteGivenUp(n)
		s.takeDisk(n)
	default:
		return
	}
	if !s.promised { // DRBD's count is only safe while all nodes agree on who has a disk.
		s.within(60*Second, s.InSync)
	}
}

func (s *clusterRun) takeDisk(n *Node) {
	for _, v := range n.vols {
		if r := s.Try(n, replication.Command{Kind: replication.CmdDetach, Vol: int(v.num), Client: true}); !r.OK() || v.attached {
			return
		}
	}
	s.Cover["a node becomes a client"]++
	s.clients |= nodes.Of(int(n.ID))
	s.tellWhetherClient(n)
}

// giveDisk attaches new disks to a client, or those that it had before.
func (s *clusterRun) giveDisk(n *Node) {
	s.Cover["a client gets a disk"]++
	s.enlargeLikeOthers(n)
	isForgotten := s.aim != nil && s.aim.hasFilledHistory // No node keeps the generation of a client's former disk.
	if n.vols[0].found == 0 || s.dice.Chance(0.5) || isForgotten {
		n.provision(s.preset)
	}
	s.clients &^= nodes.Of(int(n.ID))
	s.tellWhetherClient(n)
	for _, v := range n.vols {
		v.Attach(s.Conf.Disk)
	}
}

// tellWhetherClient tells all running peers of n, through their options, whether n is a client. Peers that are down get
// the option when they start.
func (s *clusterRun) tellWhetherClient(n *Node) {
	conf := s.Conf.PeerDev
	conf.Client = s.client(n)
	for _, o := range s.peersOf(n) {
		for _, v := range o.vols {
			o.Command(replication.Command{Kind: replication.CmdPeerDeviceOpts, Peer: n.ID, Vol: int(v.num), PeerDev: &conf})
		}
	}
}

// replaceNode has all nodes remove and forget n. A new machine without data and votes then takes its node-id.
func (s *clusterRun) replaceNode(n *Node) {
	if len(s.Nodes) < 3 || !s.spare(n) || slices.Contains(s.inUse(), n) || !s.mayLoseVote(n) || !s.outvoted(n) {
		return
	}
	s.Cover["a node is forgotten and replaced"]++
	s.loseVote(n)
	for _, o := range s.peersOf(n) {
		s.applications()
		if !s.delPeer(o, n) {
			s.failf("node %d keeps its connection to node %d\n%s", o.ID, n.ID, s.Dump())
		}
		s.Try(o, replication.Command{Kind: replication.CmdForgetPeer, Peer: n.ID})
	}
	s.applications()
	s.Run(s.dice.Between(0, Second))
	n.provision(s.preset)
	for _, o := range s.peersOf(n) {
		s.addPeer(o, n)
		o.Command(replication.Command{Kind: replication.CmdConnect, Peer: n.ID})
	}
	s.Restart(n)
	if !s.promised {
		s.within(60*Second, func() bool { return s.Joined(n) })
	}
}

// outvoted reports whether the other voters are a majority without n, in every vote that is stored. It is false
// while a vote is being written, because the voters may be changing.
func (s *clusterRun) outvoted(n *Node) bool {
	needsNode := func(v *Volume) bool {
		vote, err := record.DecodeVote(v.vote.data)
		voters := vote.Record.Voters
		return v.vote.writing != nil || err == nil && vote.Record.Exists() && !record.IsMajority(voters&^nodes.Of(int(n.ID)), voters)
	}
	return !slices.ContainsFunc(s.Nodes, func(o *Node) bool { return slices.ContainsFunc(o.vols, needsNode) })
}

// remakeVolume has a Secondary remove a volume, and make it anew later, as adjust does when the minor has changed.
// Under a record other troubles happen meanwhile, so nodes with different volumes connect.
func (s *clusterRun) remakeVolume(n *Node) {
	v, incarnation := n.vols[s.dice.Intn(len(n.vols))], n.incarnation
	if n.Core == nil || slices.Contains(s.inUse(), n) || n.lacksVolume || !s.promised && !s.spare(n) {
		return
	}
	s.Try(n, replication.Command{Kind: replication.CmdDetach, Vol: int(v.num), Client: s.client(n)})
	if n.incarnation != incarnation || v.attached || !s.Try(n, replication.Command{Kind: replication.CmdDelVolume, Vol: int(v.num)}).OK() {
		return
	}
	s.Cover["a volume made anew"]++
	n.lacksVolume = true
	s.after(s.dice.Between(0, 1e6<<s.dice.Intn(15)), func() {
		if n.incarnation == incarnation {
			s.addVolume(v)
		}
	})
	s.applications()
	if !s.promised {
		s.Until(20*Second, func() bool { return !n.lacksVolume })
	}
}

// addVolume configures a volume that a running node does not have, and attaches its disk.
func (s *clusterRun) addVolume(v *Volume) {
	n, incarnation := v.n, v.n.incarnation
	made := n.Command(replication.Command{Kind: replication.CmdNewVolume, Vol: int(v.num), Client: s.client(n), Vote: v.vote.data})
	n.onSuccess(made, func() {
		for _, o := range s.peersOf(n) {
			conf := s.Conf.PeerDev
			conf.Client = s.client(o)
			n.Command(replication.Command{Kind: replication.CmdPeerDeviceOpts, Peer: o.ID, Vol: int(v.num), PeerDev: &conf})
		}
		n.lacksVolume = false
		if n.incarnation == incarnation && !s.client(n) {
			v.Attach(s.Conf.Disk)
		}
	})
}

// renewRecord switches quorum off in a whole cluster, which ends the record, and then on again. The next troubles
// happen while the new record is being made. The run is checked by DRBD's promise until the next repair.
func (s *clusterRun) renewRecord(n *Node) {
	if !s.promised || !s.spare(n) || s.Conf.Net.TwoPrimaries || s.lostVote.node != nil || len(s.inUse()) > 1 {
		return
	}
	if s.far != 0 {
		return // Without a record each site would have quorum.
	}
	if s.hasLostGeneration() {
		return
	}
	s.Cover["quorum switched off and on"]++
	s.promised, s.awaitsRecord = false, true
	s.forgetUnprovenOusters()
	without := s.Conf.Res
	without.Quorum.Nodes, without.Quorum.Redundancy = 0, 0
	for _, opts := range []*replication.ResOpts{&without, &s.Conf.Res} {
		for _, o := range s.Nodes {
			s.applications()
			s.Do(o, replication.Command{Kind: replication.CmdResOpts, Res: opts})
			s.Run(s.dice.Between(0, 1e6))
		}
	}
}

// hasLostGeneration reports whether a whole cluster has begun a generation that is on no disk. Only the record of that
// time knows of it, so the next generation of another record would count as a fork.
func (s *clusterRun) hasLostGeneration() bool {
	hasLostChild := func(v *Volume) bool { return v.gen() != 0 && s.ancestry.hasChild(v.gen()) }
	return slices.ContainsFunc(s.Nodes, func(o *Node) bool { return slices.ContainsFunc(o.vols, hasLostChild) })
}

// resumePromise goes back to the checks of a record after one has ended, unless something has happened meanwhile
// that only DRBD's promise allows.
func (s *clusterRun) resumePromise() {
	if s.awaitsRecord && !s.ancestry.everForked() && !s.hasLostGeneration() {
		s.awaitsRecord = false
		s.awaitRecord()
	}
}

// beginGeneration gives new-current-uuid under a record, where it must do no harm on any node.
func (s *clusterRun) beginGeneration(n *Node) {
	if v := n.vols[s.dice.Intn(len(n.vols))]; n.Core != nil && s.promised && !s.missesRecord(v) && n.paused <= s.now {
		n.Command(replication.Command{Kind: replication.CmdNewCurrentUUID, Vol: int(v.num)})
	}
}
