package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file has the extra steps of bold runs, which are half of a pair's full runs. Their operators force commands
// and give them without looking at the state, and their disks fail while something else is broken. The conditions in
// this file rule out steps that would lose data by the operator's own decision, or because no copy of the data would be
// left.
//
// No run of a pair does the following, because the loss is what the operator asked for:
//
//   - "primary --force" after the first sync: It declares any disk good, whatever that disk lacks.
//   - invalidate, outdate or the replacement of the only good disk; --discard-my-data on the node that has the answered
//     writes: The command gives up those data.
//   - "new-current-uuid --clear-bitmap" on used disks, new-current-uuid on a Secondary, after split brain, several times
//     while the peer is away, or once when the peer's generation is in the history already, "resize --assume-clean": They
//     tell urbd something about the data that is not true, or make it forget where two disks parted.
//   - Under protocol A or B: a fail-over, or the loss of the Primary's disk: These protocols answer a write before the
//     peer's disk has it.
//   - "on-io-error pass_on" and a failed write of the only good disk: The option keeps that disk in use as Inconsistent. No
//     good copy is left, and "primary --force" is the way on. A run that meets this by chance is repaired that way.
//   - "disk-flushes no" or "md-flushes no" on a volatile cache: The options promise that the cache survives a power cut.
//   - Two Primaries with "fencing resource-only": That policy outdates the peer, which a Primary refuses.
//
// These are not the operator's fault, and runs still lack them:
//
//   - Promotion of a node that sees neither its peer's disk nor a reason to trust its own happens only where each node has
//     an oracle. Those runs use protocol C, and those with late disks have no fencing.
//   - Sectors that stay bad, and a full thin disk, hit only a disk whose peer is in sync. Errors of the only good disk pass
//     within a second.
//   - A volume grows only by its size option. It never shrinks, and its meta data never move.
//   - Two Primaries never have "on-io-error pass_on". Under that option only a disk whose peer is in sync fails a flush.
//   - No random request spans more than two extents of the activity log, and in a run either all disks have a volatile
//     cache or none has.
//   - A failed write with FUA never drops the cache. A flush that is under way when the cache is dropped always fails too.
//   - Promotion by an opener, and quorum, which cluster runs of two nodes have.
//   - In runs with one oracle, nobody promotes a node that still shows a connection which its peer has closed. That
//     promotion can end in a split brain.
//   - Nobody fails over to a peer that has refused a write and is still shown as UpToDate. That promotion ends in a
//     reported split brain, which TestPrimaryDiesKnowingOnlyOfARefusedWrite checks.
//   - No disk begins to fail while the other disk is being invalidated, or has become the target of a resync unnoticed.
//     Both disks would become Inconsistent, and only "primary --force" would help. A disk that is already failing does not
//     keep the operator from invalidating the other one.

// ventures are the steps that only bold runs take.
var ventures = []struct {
	name string
	do   func(s *Story, n *Node, v *Volume)
}{
	{"disconnect --force", (*Story).forceDisconnect},
	{"detach --force", (*Story).forceDetach},
	{"secondary --force", (*Story).forceSecondary},
	{"down and up", (*Story).downAndUp},
	{"upgrade", (*Story).upgrade},
	{"engine dies again", (*Story).killTwice},
	{"al-updates", (*Story).switchLog},
	{"verify at any time", (*Story).verifyBlindly},
	{"resize at any time", (*Story).resizeBlindly},
	{"invalidate", (*Story).invalidateEqual},
	{"promotion", (*Story).promoteBlindly},
	{"new-current-uuid", (*Story).newCurrentUUID},
	{"disk error at any time", (*Story).breakAnyDisk},
	{"disk replaced", (*Story).replaceDisk},
	{"volume made anew", (*Story).remakeBlindly},
	{"peer made anew", (*Story).remakePeer},
	{"fence-peer fails", (*Story).breakFencing},
}

// isBold tells whether the full run of a seed is a bold one.
func isBold(seed uint64) bool { return (&Rand{seed ^ 0xb01d}).Chance(0.5) }

// venture sometimes takes a random step from ventures, if the run is bold. It has its own random generator.
func (s *Story) venture() {
	dice := s.diceOf(1<<43 + s.stepCount)
	if !s.bold || !dice.Chance(0.15) {
		return
	}
	f, n := &ventures[dice.Intn(len(ventures))], s.Nodes[dice.Intn(2)]
	if n.Core == nil {
		return
	}
	s.dice = dice
	s.tracef("venture: %s, n%d", f.name, n.ID)
	s.Cover["venture "+f.name]++
	f.do(s, n, n.vols[dice.Intn(len(n.vols))])
}

// onSuccess calls f when a command has succeeded, unless its node has died since.
func (n *Node) onSuccess(r *Pending, f func()) {
	incarnation := n.incarnation
	r.then = append(r.then, func(r *Pending) {
		if r.OK() && n.incarnation == incarnation {
			f()
		}
	})
}

// mayBeAhead tells whether a node may have answered writes that have not reached its peer.
func (s *Story) mayBeAhead(n *Node) bool {
	return s.Conf.Net.Protocol != replication.ProtocolC && (n.Core.Primary() || n.exposed != nil)
}

func (s *Story) forceDisconnect(n *Node, _ *Volume) {
	if n.exposed == nil || s.truths != nil {
		n.Command(replication.Command{Kind: replication.CmdDisconnect, Peer: s.Other(n).ID, Force: true})
	}
}

func (s *Story) forceDetach(n *Node, v *Volume) {
	if !s.mayBeAhead(n) {
		v.Detach(true)
	}
}

func (s *Story) forceSecondary(n *Node, _ *Volume) {
	if n.exposed == nil {
		n.Command(replication.Command{Kind: replication.CmdSecondary, Force: true})
	}
}

// downAndUp takes a resource down step by step, as urbdsetup down does, and brings it up later.
func (s *Story) downAndUp(n *Node, _ *Volume) {
	if n.exposed != nil || n.rising() {
		return
	}
	var detach func(vols []*Volume)
	detach = func(vols []*Volume) {
		if len(vols) > 0 {
			n.onSuccess(vols[0].Detach(false), func() { detach(vols[1:]) })
			return
		}
		incarnation := n.incarnation
		s.after(0, func() {
			if n.incarnation == incarnation {
				s.Cover["taken down in order"]++
				s.killWith(n, false)
				s.later(5e9, func() { s.restart(n) })
			}
		})
	}
	n.onSuccess(n.Command(replication.Command{Kind: replication.CmdSecondary}), func() {
		n.onSuccess(s.Disconnect(n), func() { detach(n.vols) })
	})
}

// upgrade replaces the engine of a Primary as planned, under open devices.
func (s *Story) upgrade(n *Node, _ *Volume) {
	if !n.open() || n.exposed != nil {
		return
	}
	incarnation := n.incarnation
	r := n.Command(replication.Command{Kind: replication.CmdHandOver})
	r.then = append(r.then, func(*Pending) {
		s.after(0, func() {
			switch {
			case n.incarnation != incarnation:
				return
			case n.Core.Primary():
				s.Cover["handed over under open devices"]++
				s.know()
				n.KillEngine()
			default: // The node was demoted meanwhile. Its core still has to end after a hand-over.
				s.killWith(n, false)
			}
			s.later(500e6, func() { s.restart(n) })
		})
	})
}

// killTwice kills the engine of a Primary, and then kills the next engine before it has taken over.
func (s *Story) killTwice(n *Node, _ *Volume) {
	if !n.open() || n.exposed != nil {
		return
	}
	s.know()
	n.KillEngine()
	s.restart(n)
	incarnation := n.incarnation
	s.later(1200e6, func() {
		if n.incarnation != incarnation || n.exposed == nil || n.Core.Primary() {
			return
		}
		s.Cover["an engine died while it resumed"]++
		n.KillEngine()
		s.later(3e9, func() { s.restart(n) })
	})
}

// switchLog switches al-updates on or off, in the configuration and on one node.
func (s *Story) switchLog(n *Node, v *Volume) {
	s.Conf.Disk.ALUpdates = !s.Conf.Disk.ALUpdates
	conf := s.diskConf(v)
	n.Command(replication.Command{Kind: replication.CmdDiskOpts, Vol: int(v.num), Disk: &conf})
}

func (s *Story) verifyBlindly(n *Node, v *Volume) {
	n.Command(replication.Command{Kind: replication.CmdVerify, Peer: s.Other(n).ID, Vol: int(v.num), Stop: replication.VerifyFrom})
}

func (s *Story) resizeBlindly(n *Node, v *Volume) {
	if s.diskConf(v).DiskSize != 0 {
		s.grow(n, v)
	}
}

// invalidateEqual gives up one of two equal disks, whatever the roles are.
func (s *Story) invalidateEqual(n *Node, v *Volume) {
	if !s.InSync() || s.Link.dead() || s.rivals(n) || s.mayBeAhead(n) || s.mayBeAhead(s.Other(n)) {
		return
	}
	kind := []replication.CmdKind{replication.CmdInvalidate, replication.CmdInvalidatePeer}[s.dice.Intn(2)]
	n.Command(replication.Command{Kind: kind, Vol: int(v.num), Peer: s.Other(n).ID, KeepBitmap: s.dice.Chance(0.3)})
	n.lastCmd = nil // A later repeat of the command might hit the only good disk.
}

// promoteBlindly promotes a node in any state. If the nodes share one oracle, the operator first makes sure that the
// node sees both disks, because the node cannot know what an absent disk holds.
func (s *Story) promoteBlindly(n *Node, _ *Volume) {
	if n.exposed != nil || !s.sane(n, replication.CmdPrimary) && s.truths == nil {
		return
	}
	if s.truths == nil && s.Conf.Net.Protocol != replication.ProtocolC && s.Other(n).Core == nil {
		return // The peer may have died as Primary, with answered writes that never left it.
	}
	if s.truths == nil && n.isLeftUnawares() && !s.solo[n.ID] {
		return // The node shows a connection that has ended, and the peer has gone on alone.
	}
	for _, v := range n.vols {
		_, p := v.status()
		if s.truths == nil && (p.Repl < state.Established || min(v.Disk(), p.Disk) < state.Inconsistent) {
			return
		}
	}
	n.Command(replication.Command{Kind: replication.CmdPrimary})
	n.lastCmd = nil
}

// isLeftUnawares tells whether the peer has closed a connection that this node still has.
func (n *Node) isLeftUnawares() bool {
	return slices.ContainsFunc(n.peers, func(p *peer) bool { return p.end != nil && p.end.other.closed })
}

// newCurrentUUID begins a generation on a Primary, as an operator does before copying its disk. It skips the command
// where the nodes' common generation could drop out of the history, which has two entries in a pair. That can happen
// after a split brain, or if the command is given several times while the peer is away. A single command is enough if
// the peer has missed the start or the end of a resync, because the peer's generation is then in the history already.
func (s *Story) newCurrentUUID(n *Node, v *Volume) {
	d, p := v.status()
	isInHistory := func(o *Volume) bool {
		return o.num == v.num && (uuid.Same(o.storedGen(), d.History[0]) || uuid.Same(o.storedGen(), d.History[1]))
	}
	buriesPeer := p.Repl < state.Established && p.BitmapUUID != 0 && (v.buriedOne || slices.ContainsFunc(s.Other(n).vols, isInHistory))
	if n.Core.Primary() && !buriesPeer && v.Disk() == state.UpToDate && !s.rivals(n) {
		n.Command(replication.Command{Kind: replication.CmdNewCurrentUUID, Vol: int(v.num)})
		n.lastCmd, v.buriedOne = nil, p.BitmapUUID != 0
	}
}

// breakAnyDisk lets a disk fail in any state, also if it is the only good one, and may
// break the network at the same time.
func (s *Story) breakAnyDisk(n *Node, v *Volume) {
	isNextPrimary := n.awaits(replication.CmdPrimary) || s.Other(n).awaits(replication.CmdSecondary)
	if s.mayBeAhead(n) || isNextPrimary && s.Conf.Net.Protocol != replication.ProtocolC || v.countsOnInvalidatedDisk() {
		return
	}
	if s.Conf.Disk.OnIOError == replication.EPPassOn {
		s.failReads(v) // A failed write would make the only good disk Inconsistent.
	} else {
		s.startErrors(v)
	}
	if s.dice.Chance(0.5) {
		s.Cover["a disk error and a broken network"]++
		s.later(20e6, s.Link.Cut)
		s.later(30e9, s.Link.Heal)
	}
	for range 5 {
		s.applications()
		s.Run(s.dice.Between(0, 10e6))
	}
}

// countsOnInvalidatedDisk reports whether a node still sees its peer's disk as UpToDate, although that disk is being
// invalidated or is a resync target. If the node's own disk then failed a write, both disks would become Inconsistent,
// and no good copy would be left.
func (v *Volume) countsOnInvalidatedDisk() bool {
	_, p := v.status()
	other := v.other()
	return p.Disk == state.UpToDate && (other.n.awaits(replication.CmdInvalidate) || v.n.awaits(replication.CmdInvalidatePeer) ||
		other.Repl().IsTarget())
}

func (s *Story) failReads(v *Volume) {
	v.disk.ReadErrors = 0.3
	s.later(1e9, func() { v.disk.ReadErrors = 0 })
}

// replaceDisk gives a Secondary an empty disk with new meta data, beside a Primary that has everything.
func (s *Story) replaceDisk(n *Node, v *Volume) {
	replace := func() {
		s.know()
		if v.attached || !s.sane(n, replication.CmdInvalidate) {
			return
		}
		s.Cover["a disk replaced"]++
		v.disk.wipe()
		v.leaveOldData()
		v.CreateMD(s.Conf.MD)
		v.Attach(s.diskConf(v))
	}
	n.onSuccess(v.Detach(false), replace)
}

// remakePeer removes the peer from a node's configuration and adds it again, as adjust does where
// the transport has changed.
func (s *Story) remakePeer(n *Node, _ *Volume) {
	if n.exposed != nil {
		return
	}
	peer := s.Other(n).ID
	n.onSuccess(s.Disconnect(n), func() {
		n.onSuccess(n.Command(replication.Command{Kind: replication.CmdDelPeer, Peer: peer}), func() {
			s.Cover["a peer removed and added"]++
			n.peers = nil
			s.addPeer(n)
			s.Connect(n)
		})
		n.lastCmd = nil // A repeat would remove the peer without adding it again.
	})
}

func (s *Story) remakeBlindly(n *Node, v *Volume) {
	if !n.Core.Primary() && n.exposed == nil && !n.rising() {
		s.remakeVolume(n, v, s.dice.Between(0, 2e6))
	}
}

// breakFencing has the fence-peer handlers of both nodes fail for a while.
func (s *Story) breakFencing(*Node, *Volume) {
	s.fencingBroken = true
	s.later(30e9, func() { s.fencingBroken = false })
}
