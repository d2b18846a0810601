package sim

import (
	"cmp"
	"maps"
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file checks a cluster beyond what the oracle does: a volume has one writer at a time, and a new
// Primary has every answered write.
//
// The checks of a cluster tolerate the following. byitself.go has what the operator may do during a repair.
//
//   - The two Primaries of a migration are exempt from the checks for one writer. A flush on one of them has to make only
//     its own node's writes stable.
//   - A write without FUA may be missing on a disk that has dropped its cache, until its daemon gets the error of the
//     failed flush. The comparisons of disks leave such a disk out.
//   - Under protocol C a lost cache explains the loss of only the unflushed writes to the sectors that were in it.
//     After another node's power cut, a Primary with a good disk has to go on reading even those, until its role or the
//     state of that disk changes.
//   - Under protocol A or B, answered writes may be lost when a Primary loses the disk that it reads from, when a node
//     dies, and when a node is promoted while another is away.
//   - A node that has lost its vote (docs/internals/protocol.md) may be promoted without the record, but only if it has
//     every answered write, and no other running disk is better than Outdated. That is not asked of it if the other voters
//     are no majority.
//   - The operator ends a record by "primary --force" in two cases (force.go): a vote is lost that the majority needs, or
//     the only disk of a generation was given up before a write was answered in it. The forced node must have every
//     answered write. The run is then checked by DRBD's promise until the next repair, and a run with migrations ends
//     early.
//   - While the only Primary fails all requests, as it does after a forced demotion that was refused, no repair is demanded,
//     because the writes of repairs fail too. The scrub of the whole cluster and the proof of the checksums are then left out
//     (corruption.go and checksumrun.go). The second is left out in the runs of pairs too.
//   - If an error has kept a resync from ending, under pass_on or beside peers that do not ask again for a bad sector, the
//     operator detaches the target's disk and attaches it again.
//   - Runs without a record may meet two known faults (docs/internals/cluster.md): a stale read, and among kernels a vote
//     for old data. They recognise each by its cause (knownfault.go), and print how often they met it.

// answer checks a request that succeeded, before the oracle sees it.
func (s *clusterRun) answer(v *Volume, op *operation, data []uint64) {
	if op.Errno == 0 && op.op == replication.OpFlush {
		op.ousted = s.ousted[v]
		if op.ousted == 0 {
			s.flushedIn[v.num] = v.shown()
		}
	}
	if op.Errno != 0 || op.op == replication.OpFlush {
		return
	}
	ousted := s.ousted[v] != 0
	if s.isPromised(v) && ousted && op.begin > s.ousted[v] {
		s.failf("node %d had a %v answered that began after another node was promoted\n%s", v.n.ID, op.op, s.Dump())
	}
	if s.guarded && !s.isPromised(v) && s.goesOnWithOldData(v, op) && s.kernelVotesAgain(v) {
		panic(faultKernelVote)
	}
	if !op.isWrite() {
		op.unsure = ousted && op.begin > s.ousted[v]
		s.countStaleRead(op, data)
		return
	}
	if ousted && op.begin > s.ousted[v] {
		s.failf("node %d had a write answered after another partition had one\n%s", v.n.ID, s.Dump())
	}
	s.checkGoodDisksHave(v, op)
	for _, o := range s.inUse() {
		isPrimary := !o.rising() || s.resuming[o] || o.Core.Primary()
		switch theirs := o.vols[v.num]; {
		case o == v.n || !isPrimary || s.ousted[theirs] != 0:
		case s.arePartners(o, v.n):
			if s.promised && s.goesOnAlone(v.n, op) {
				s.ousted[theirs] = s.oracle.clock
			}
		case !s.migrating && op.begin > s.rose[o] && s.mayOvertake(v.n, o):
			s.ousted[theirs] = op.begin
		}
	}
	before := s.ancestry.truth[v.num]
	s.ancestry.answered(v, op)
	if s.ancestry.truth[v.num] != before {
		s.voted[v.num] = s.votersOf(v)
	}
}

// mayOvertake reports whether the Primary n may go on in place of the Primary o. Normally the Primary that was promoted
// later goes on. Under quorum without a record, the earlier Primary may get quorum back if the later Primary has not
// answered a write yet.
func (s *clusterRun) mayOvertake(n, o *Node) bool {
	return s.rose[o] <= s.rose[n] || s.guarded && !s.promised
}

// checkGoodDisksHave checks a write, discard or write of zeroes that is being answered under protocol C. All its sectors
// must be on every disk that both its own node and the Primary take for UpToDate. Without this check, a missing write
// would show only if a later resync happened to run in the wrong direction, which is rare. A write without FUA may be
// missing on a disk that has dropped its cache, as long as the error has not reached that disk's daemon.
func (s *clusterRun) checkGoodDisksHave(v *Volume, op *operation) {
	if s.Conf.Net.Protocol != replication.ProtocolC {
		return
	}
	for _, o := range s.Nodes {
		theirs := o.vols[v.num]
		if o.Core == nil || !theirs.attached || !op.fua && theirs.hasUnreportedCacheLoss() {
			continue
		}
		sector, isMissing := s.oracle.missingSector(op, theirs.disk.now.data)
		if isMissing && theirs.Disk() == state.UpToDate && (o == v.n || v.countsOn(o) && o.replicates(v.n)) {
			s.failf("node %d answers a %v to sector %d that the UpToDate disk of node %d lacks\n%s", v.n.ID, op.op, sector, o.ID, s.Dump())
		}
	}
}

// countsOn tells whether a volume takes the disk of a peer for UpToDate.
func (v *Volume) countsOn(o *Node) bool {
	return !v.n.eachPeer(func(d replication.DeviceStatus, p replication.PeerDeviceStatus, peer *Node) bool {
		return peer != o || uint16(d.Vol) != v.num || p.Disk != state.UpToDate
	})
}

// countStaleRead counts a read of old data on a Primary that others have replaced.
func (s *clusterRun) countStaleRead(op *operation, data []uint64) {
	for i := 0; op.unsure && i < op.n512; i++ {
		if !s.oracle.mayRead(op, op.sector+unit.Sector(i), data[i]) {
			s.Cover[faultStaleRead.String()]++
			return
		}
	}
}

// transition records and checks a change of state that the core of node n reports.
func (s *clusterRun) transition(n *Node, t *replication.Transition) {
	s.aim.note(n)
	n.endLostCacheDuty(t)
	s.noteApart(n)
	s.noteUnequalSizes(t)
	s.checkGivenUp(n, t)
	s.checkRedundancy(n, t)
	s.checkDifferencesAfter(n, t)
	switch {
	case t.Kind == replication.StRole && state.Role(t.To) == state.Primary && s.resuming[n]:
		s.noteReturn(n)
	case t.Kind == replication.StRole && state.Role(t.To) == state.Primary:
		s.rose[n], s.roseAt[n] = s.oracle.clock, s.now
		for _, v := range n.vols {
			delete(s.ousted, v)
		}
		s.noteWhetherRecorded(n)
		s.checkPromotionWithoutRecord(n)
		s.notePartner(n)
		s.onlyPrimary(n)
		s.oustOthers(n)
		if s.Conf.Net.Protocol != replication.ProtocolC && slices.ContainsFunc(s.Nodes, func(o *Node) bool { return o != n && !n.replicates(o) }) {
			s.oracle.powerCut() // The previous Primary may have the only copy of answered writes.
		}
	case t.Kind == replication.StSize && s.usesOwnSize:
		s.checkRoomEverywhere(n)
	case t.Kind == replication.StOutrun:
		s.giveWay(n, t.Conn < 0)
	case s.garble != nil: // Garbled packets are meant to break connections.
	case t.Kind == replication.StTimedOut, t.Kind == replication.StConn && (state.Conn(t.To) == state.ProtocolError || t.Cause == state.CauseBitmapsStall):
		s.failf("node %d: %s\n%s", n.ID, t.Why, s.Dump()) // A successful retry would hide the defect.
	case t.Kind == replication.StConn && s.promised && isRefusal(t) && !s.mayBeRefusedForSize(t.Cause):
		s.failf("node %d gives up a connection, although a replaced Primary gives way by itself: %s\n%s", n.ID, t.Why, s.Dump())
	case t.Kind == replication.StRecord && replication.Promise(t.To) != replication.PromiseRecord &&
		(t.Cause == state.CauseRecordEnded || t.Cause == state.CauseRecordForced) && s.isPromised(n.volume(uint16(t.Vol))):
		s.recordEnded(n, t)
	case t.Kind == replication.StDisk:
		n.volume(uint16(t.Vol)).awaitsInvalidation = false
	case t.Kind == replication.StOutOfSync:
		n.volume(uint16(t.Vol)).verifyFound = true
	case t.Kind == replication.StSyncDone:
		n.volume(uint16(t.Vol)).noteResyncEnd(t.Cause)
	case t.Kind == replication.StCurrentUUID:
		s.ancestry.begun(n.volume(uint16(t.Vol)))
		s.noteGenerationWithoutRecord(n.volume(uint16(t.Vol)))
	}
	if s.Conf.Net.Protocol != replication.ProtocolC && n.losesCopy(t) {
		s.oracle.powerCut() // The lost disk may have had the only copy of answered writes.
	}
}

// losesCopy reports whether n is Primary and loses a good disk in the transition t. A peer's disk counts only while n
// has no good disk of its own.
func (n *Node) losesCopy(t *replication.Transition) bool {
	isPeers := t.Kind == replication.StPeerDisk && n.volume(uint16(t.Vol)).Disk() != state.UpToDate
	return (t.Kind == replication.StDisk || isPeers) && state.Disk(t.From) == state.UpToDate && n.Core.Primary()
}

// oustOthers notes that the promotion of a node has replaced all other Primaries, if there is a record.
func (s *clusterRun) oustOthers(n *Node) {
	for _, o := range s.inUse() {
		// Of two promotions that overlap, either may have had its record first.
		if !s.isPromised(n.vols[0]) || o == n || !o.Core.Primary() && !s.resuming[o] || s.roseAt[o] >= n.promotedAt || s.arePartners(n, o) {
			continue
		}
		delete(s.partners, o)
		for _, v := range o.vols {
			if s.isPromised(v) {
				s.ousted[v] = cmp.Or(s.ousted[v], s.oracle.clock)
			}
		}
	}
}

// recordEnded checks the end of a record. In a guarded run a record ends only by the operator's primary --force. The
// oracle goes on demanding every answered write.
func (s *clusterRun) recordEnded(n *Node, t *replication.Transition) {
	s.promised, s.awaitsRecord = false, true
	s.endDiskErrors() // failDisk relied on the record. Without a record, disks that fail together need an operator.
	s.Cover[t.Why]++
	switch {
	case n != s.forced || t.Cause != state.CauseRecordForced:
		s.failf("node %d: %s\n%s", n.ID, t.Why, s.Dump())
	case s.mayMigrateUnderRecord():
		panic(twoPrimariesWithoutRecord)
	}
	s.forgetUnprovenOusters()
}

// forgetUnprovenOusters is called when a record ends, because the cluster may have forgotten a promotion together with
// the votes. From now on a Primary counts as replaced only if a write that began after its replacement was answered.
func (s *clusterRun) forgetUnprovenOusters() {
	maps.DeleteFunc(s.ousted, func(v *Volume, since uint64) bool { return s.ancestry.at[v.num] <= since })
}

// onlyPrimary checks that the newly promoted node n shares no connected peer with another Primary. The two Primaries of
// a migration are exempt.
func (s *clusterRun) onlyPrimary(n *Node) {
	joined := func(a, b *Node) bool {
		return a != b && a.Core != nil && b.Core != nil && !s.linkOf(a, b).dead() && a.replicates(b) && b.replicates(a)
	}
	// Under allow-two-primaries no transaction keeps a replaced Primary out. The replaced Primary leaves when it hears
	// of its successor.
	isLeaving := func(o *Node) bool {
		d, _ := o.vols[0].status()
		return s.Conf.Net.TwoPrimaries && s.promised && d.NoQuorum
	}
	for _, o := range s.inUse() {
		if o != n && (!s.migrating || s.promised) && !s.arePartners(n, o) && o.open() && !isLeaving(o) && slices.ContainsFunc(s.Nodes, func(x *Node) bool { return joined(n, x) && joined(x, o) }) {
			s.failf("nodes %d and %d are Primary in one cluster\n%s", n.ID, o.ID, s.Dump())
		}
	}
}

// replicates reports whether n knows the role of o, which is the case while n is connected to o.
func (n *Node) replicates(o *Node) bool {
	return slices.ContainsFunc(n.Core.Status().Conns, func(c replication.ConnStatus) bool { return c.Peer == o.ID && c.Role != state.RoleUnknown })
}

// isRefusal reports whether a connection ends for good because two Primaries have met.
func isRefusal(t *replication.Transition) bool {
	causes := []state.Cause{state.CausePeerRefuses, state.CauseTwoPrimaries, state.CauseLeftBehind, state.CausePeerLacksData, state.CausePrimaryIsTarget}
	return slices.Contains(causes, t.Cause) && !state.Conn(t.To).Lost()
}
