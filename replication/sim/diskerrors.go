package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// This file injects temporary disk errors into the run of a cluster.

// diskErrors are the ways in which a disk fails.
var diskErrors = []struct {
	name  string
	begin func(*Volume)
}{
	{"no space", func(v *Volume) { v.disk.full = true }},
	{"all I/O fails", func(v *Volume) {
		v.disk.ReadErrors, v.disk.WriteErrors, v.disk.FlushErrors, v.meta.MetaErrors = 1, 1, 1, 1
	}},
	{"some reads fail", func(v *Volume) { v.disk.ReadErrors = 0.5 }},
	{"some writes fail", func(v *Volume) { v.disk.WriteErrors = 0.5 }},
	{"some flushes fail", func(v *Volume) { v.disk.FlushErrors = 0.5 }},
	{"meta data fail", func(v *Volume) { v.meta.MetaErrors = 0.5 }},
}

// varyDiskErrors lets the disks of a run fail in all the ways of diskErrors. It also gives some runs "on-io-error
// pass_on".
func (s *clusterRun) varyDiskErrors(seed uint64) {
	s.errorDice = &Rand{seed ^ 0x9a55}
	if s.errorDice.Chance(0.15) {
		s.Conf.Disk.OnIOError = replication.EPPassOn
	}
}

// failDisk has a disk of a node fail while the applications work. Usually another node has the same data, and the
// errors end when the requests have been answered. Under a record the disk may be the only good one, all disks of
// the volume may fail at once as equal thin pools do, and the errors may last into the next troubles.
func (s *clusterRun) failDisk(n *Node) {
	dice := s.errorDice
	needsNoTwin := dice != nil && s.promised && s.lostVote.node == nil && !s.passesOn()
	hasCopy := (s.spare(n) || s.guarded && s.hasTwin(n)) && !slices.ContainsFunc(s.Nodes, (*Node).isGivingUpACopy)
	mayLoseCopy := s.now < s.stalledUntil // A stall may break the connection, and make the twin a resync target.
	if !needsNoTwin && (!hasCopy || mayLoseCopy) {
		return
	}
	failing, vol, how := []*Node{n}, 0, &diskErrors[0]
	if dice != nil {
		vol, how = dice.Intn(len(n.vols)), &diskErrors[dice.Intn(len(diskErrors))]
	}
	if needsNoTwin && dice.Chance(0.3) {
		s.Cover["all disks fail at once"]++
		failing = s.Nodes
	}
	s.tracef("volume %d of %d nodes: %s", vol, len(failing), how.name)
	s.Cover["disk errors: "+how.name]++
	for _, o := range failing {
		how.begin(o.vols[vol])
		if dice != nil {
			o.vols[vol].disk.forgets = o.vols[vol].loseCacheByFlush
		}
	}
	s.applications()
	if needsNoTwin && dice.Chance(0.6) {
		s.after(dice.Between(1e6, 10*Second), s.endDiskErrors)
		return
	}
	s.Until(30*Second, s.Quiet)
	s.endDiskErrors()
}

// isGivingUpACopy reports whether the node is working on a command after which some disk may no longer be UpToDate.
func (n *Node) isGivingUpACopy() bool {
	kinds := []replication.CmdKind{replication.CmdDisconnect, replication.CmdDetach, replication.CmdOutdate, replication.CmdResize}
	return n.vols[0].awaitsInvalidation || n.Core != nil && slices.ContainsFunc(kinds, n.awaits)
}

// endDiskErrors has all disks work again.
func (s *clusterRun) endDiskErrors() {
	for _, n := range s.Nodes {
		for _, v := range n.vols {
			for _, d := range v.disks() {
				d.endErrors()
			}
		}
	}
}

// passesOn reports whether a disk that fails stays in use, and becomes Inconsistent.
func (s *clusterRun) passesOn() bool { return s.Conf.Disk.OnIOError == replication.EPPassOn }

// anyDiskFails reports whether some I/O of some node may fail.
func (s *clusterRun) anyDiskFails() bool {
	fails := func(v *Volume) bool { return slices.ContainsFunc(v.disks(), (*Disk).ill) }
	return slices.ContainsFunc(s.Nodes, func(n *Node) bool { return slices.ContainsFunc(n.vols, fails) })
}

// noteResyncEnd remembers whether the last resync to a disk has left blocks out.
func (v *Volume) noteResyncEnd(cause state.Cause) {
	if cause == state.CauseTargetSynced || cause == state.CauseTargetLacksBlocks {
		v.resyncFailed = cause == state.CauseTargetLacksBlocks
	}
}

// detachAfterFailedResync detaches each disk that an error has kept from becoming good: one under pass_on, or one of a
// source whose peers do not ask again for a bad sector. Its resync is repeated when it is attached again.
func (s *clusterRun) detachAfterFailedResync() {
	for _, n := range s.Nodes {
		for _, v := range n.vols {
			if (s.passesOn() || !s.repairsBadSectors) && v.resyncFailed && n.Core != nil && v.Disk() == state.Inconsistent {
				s.Cover["detached after a failed resync"]++
				v.resyncFailed = false
				s.Try(n, replication.Command{Kind: replication.CmdDetach, Vol: int(v.num), Force: true})
			}
		}
	}
}

// verifyAfterReadErrors repeats each verify that may have taken an unreadable block for a difference, because such
// marks stay until an operator acts. If the blocks do differ, the new verify marks them again, and the run fails.
func (s *clusterRun) verifyAfterReadErrors() {
	for _, n := range s.Nodes {
		if n.Core == nil {
			continue
		}
		n.eachPeer(func(d replication.DeviceStatus, p replication.PeerDeviceStatus, o *Node) bool {
			v, theirs := n.volume(uint16(d.Vol)), o.volume(uint16(d.Vol))
			isMarked := s.unexplained(p) > 0 && p.Repl == state.Established && min(d.Disk, p.Disk) == state.UpToDate
			if isMarked && v.verifyFound && (v.digestFailed || theirs.digestFailed) {
				s.Cover["verified again after a read error"]++
				n.Command(replication.Command{Kind: replication.CmdVerify, Peer: o.ID, Vol: d.Vol, Stop: replication.VerifyFrom})
			}
			return true
		})
	}
}

// hasTwin reports whether n has a twin: another node that has all the data of n and gets the same writes. A paused node
// may give up any connection when it resumes, so there is no twin while any node is paused.
func (s *clusterRun) hasTwin(n *Node) bool {
	twin := func(o *Node) bool {
		return o != n && o.Core != nil && s.reachesAll(o) && s.whole(o) && !slices.ContainsFunc(o.vols, (*Volume).bad)
	}
	isPaused := func(o *Node) bool { return o.paused > s.now }
	return n.Core != nil && !s.resuming[n] && !slices.ContainsFunc(s.Nodes, isPaused) && slices.ContainsFunc(s.Nodes, twin)
}

// reachesAll reports whether a node is connected to all nodes that run.
func (s *clusterRun) reachesAll(n *Node) bool {
	return n.paused <= s.now && !slices.ContainsFunc(s.Nodes, func(o *Node) bool {
		return o != n && o.Core != nil && (s.linkOf(n, o).dead() || !n.replicates(o) || !o.replicates(n))
	})
}
