package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// repair ends all faults and plays the operator. The run fails unless the nodes are in sync within 600 seconds.
func (s *Story) repair() {
	s.tracef("repair")
	s.Link.Heal()
	s.Link.Min, s.Link.Max, s.Link.Shake, s.Link.flip = 20e3, 300e3, 2e6, false
	for _, n := range s.Nodes {
		n.listen()
	}
	s.endDiskErrors()
	for _, v := range s.A.vols {
		if _, grown := s.sizes[v.num]; grown {
			s.adjust(v.num)
		}
	}
	for end, tries := s.now+600*Second, 0; ; tries++ {
		s.know()
		if tries > 0 && tries%10 == 0 {
			s.giveUpPrimary()
		}
		if tries%10 == 2 {
			s.oneYields()
		}
		if tries%10 == 5 {
			s.resyncAgain()
		}
		if tries%10 == 6 && tries > 10 {
			s.freeRefusedDisk()
			s.invalidateRefusedDisk()
		}
		if tries%10 == 7 {
			s.attachApart()
		}
		if tries%10 == 8 {
			s.forceWholeDisk()
		}
		for _, n := range s.Nodes {
			s.nudge(n)
		}
		if s.Until(2*Second, s.settled) {
			s.Run(3 * Second)
			if s.settled() {
				break
			}
		}
		if s.now > end {
			s.failf("not repaired within 600 s\n%s", s.Dump())
		}
	}
	s.CheckSettled()
	if s.Primary() == nil {
		n := s.Nodes[s.dice.Intn(2)]
		if o := s.Other(n); o.exposed != nil {
			// The other node is about to resume as Primary, and rightly refuses a second Primary.
			n = o
		}
		s.Do(n, replication.CmdPrimary, false)
	}
	s.solo = [2]bool{true, s.Conf.Net.Protocol == replication.ProtocolC}
	s.know()
}

// giveUpPrimary kills a Primary that has no good disk and no peer that could serve its requests. That happens if the
// peer's data have diverged meanwhile, or if the peer has no good data either.
func (s *Story) giveUpPrimary() {
	for _, p := range s.Nodes {
		if p.Core != nil && p.Core.Primary() && slices.ContainsFunc(p.vols, (*Volume).lost) {
			s.Cover["Primary without data killed"]++
			p.Kill(false)
		}
	}
}

// seemsToHaveOwnWrites reports whether the node may have forgotten that this disk has no writes of its own. That
// has one of two causes. A failed write of the meta data may have left a generation in which nothing was answered.
// Or the disk was lost as the source of a resync, which its meta data therefore call unfinished.
func (v *Volume) seemsToHaveOwnWrites() bool {
	return v.metaFailed && v.forgotten || v.lostAsSource && v.lostInRun != v.n.incarnation
}

// invalidateRefusedDisk invalidates, after a split brain, a disk for which seemsToHaveOwnWrites holds. It does so if
// the peer has all answered writes of that volume, but lacks some of another volume. --discard-my-data cannot be used
// then, because it applies to all volumes of a connection.
func (s *Story) invalidateRefusedDisk() {
	for _, n := range s.Nodes {
		o := s.Other(n)
		if n.Core == nil || o.Core == nil || s.Primary() != nil || !n.split || s.complete(o) {
			continue
		}
		for _, v := range n.vols {
			if v.seemsToHaveOwnWrites() && o.volume(v.num).hasAllAnswered() {
				s.Cover["refused disk invalidated"]++
				n.Command(replication.Command{Kind: replication.CmdInvalidate, Vol: int(v.num), Peer: o.ID})
			}
		}
	}
}

// freeRefusedDisk kills a connected Primary that cannot attach its disk, because the disk seems to have writes of its
// own. Such a refusal can be resolved only on a Secondary.
func (s *Story) freeRefusedDisk() {
	isRefused := func(v *Volume) bool {
		return v.seemsToHaveOwnWrites() && !v.attached && v.Repl() == state.Established
	}
	for _, n := range s.Nodes {
		if n.Core != nil && n.Core.Primary() && slices.ContainsFunc(n.vols, isRefused) {
			s.Cover["Primary with a refused disk killed"]++
			n.Kill(false)
		}
	}
}

// lost tells whether a volume has neither good data nor a peer with them.
func (v *Volume) lost() bool {
	d, p := v.status()
	return d.Disk < state.UpToDate && (p.Repl == state.Off || p.Repl == state.Established && p.Disk < state.UpToDate)
}

// resyncAgain starts another resync where a resync has left blocks out, or where an I/O error was passed on. The cores
// do not start one by themselves. A Secondary with an Inconsistent disk disconnects. A Primary cannot leave the peer
// that has its data, so it detaches its disk instead. nudge then connects or attaches again. Blocks that could not be
// read stay marked between UpToDate disks, and in that case a Secondary is invalidated.
func (s *Story) resyncAgain() {
	for _, n := range s.Nodes {
		if n.Core == nil || n.exposed != nil {
			continue
		}
		for _, v := range n.vols {
			d, p := v.status()
			if p.Repl == state.Established && d.Disk == state.UpToDate && p.Disk == state.UpToDate && s.unread(v.num) && !n.Core.Primary() {
				n.Command(replication.Command{Kind: replication.CmdInvalidate, Vol: int(v.num), Peer: s.Other(n).ID})
				return
			}
			if p.Repl == state.Established && d.Disk == state.Inconsistent && p.Disk == state.UpToDate {
				s.Cover["resync again"]++
				if n.Core.Primary() {
					v.Detach(false)
				} else {
					s.Disconnect(n)
				}
				return
			}
		}
	}
}

// settled tells whether everything is equal and nothing is under way.
func (s *Story) settled() bool {
	for _, n := range s.Nodes {
		if len(n.replies) > 0 || n.paused > s.now {
			return false // A command is unanswered, or a paused process has yet to write what it was sent.
		}
	}
	if !s.Quiet() || !s.InSync() {
		return false
	}
	for _, v := range s.A.vols {
		if s.unread(v.num) {
			return false
		}
	}
	return true
}

// unread reports whether a node with on-io-error pass_on still has blocks of the volume marked out of sync. Under that
// policy a failed read leaves such marks behind.
func (s *Story) unread(vol uint16) bool {
	for _, n := range s.Nodes {
		v := n.volume(vol)
		if _, p := v.status(); s.diskConf(v).OnIOError == replication.EPPassOn && s.unexplained(p) != 0 {
			return true
		}
	}
	return false
}

// nudge takes the routine steps by which an operator brings a node back. Where needed, it restarts the node, resumes
// I/O and resyncs, attaches disks, and connects.
func (s *Story) nudge(n *Node) {
	s.restart(n)
	st := n.Core.Status()
	if st.SuspUser {
		n.Command(replication.Command{Kind: replication.CmdResumeIO})
	}
	for _, v := range n.vols {
		if !v.attached {
			v.Attach(s.diskConf(v))
		}
		if _, p := v.status(); p.UserISP {
			n.Command(replication.Command{Kind: replication.CmdResumeSync, Vol: int(v.num), Peer: s.Other(n).ID})
		}
	}
	if len(st.Conns) == 1 && st.Conns[0].State == state.StandAlone {
		s.reconnect(n)
	}
}

// reconnect connects n to its peer. After a split brain a Secondary has to connect with --discard-my-data. n does so if
// the peer is Primary, and may do so if the peer is a Secondary with every answered write. The run fails if an
// UpToDate disk of the winner lacks an answered write.
func (s *Story) reconnect(n *Node) {
	o := s.Other(n)
	alike := o.Core != nil && !o.Core.Primary() && n.split && o.split && s.complete(o) && (s.truths == nil || s.dice.Chance(0.5))
	if !n.split || n.Core.Primary() || o.Core == nil || !o.Core.Primary() && !alike {
		s.Connect(n)
		return
	}
	for _, v := range o.vols {
		if v.Disk() == state.UpToDate {
			v.truth().check(s.World, v.num, v.disk.now.data, "the Primary after split brain")
		}
	}
	n.split, o.split = false, false
	s.Cover["split brain solved"]++
	conf := s.Conf.Net
	conf.DiscardMyData = true
	n.Command(replication.Command{Kind: replication.CmdConnect, Peer: o.ID, Net: &conf})
}

// complete reports whether all disks of a node have every answered write.
func (s *Story) complete(n *Node) bool {
	return !slices.ContainsFunc(n.vols, func(v *Volume) bool { return !v.hasAllAnswered() })
}

// hasAllAnswered reports whether the volume's disk is consistent and has every answered write.
func (v *Volume) hasAllAnswered() bool {
	// An Outdated disk counts, because it may have been outdated by an attempt to connect that failed for another
	// volume.
	if v.Disk() < state.Outdated {
		return false
	}
	_, _, ok := v.truth().lost(v.num, v.disk.now.data)
	return ok
}
