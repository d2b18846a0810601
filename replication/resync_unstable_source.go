package replication

import (
	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/standing"
	"github.com/urbd/urbd/replication/internal/transfer"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
)

// This file has the resyncs of a cluster that cannot make their target UpToDate. Their source is called an unstable
// source, and there are two kinds:
//
//   - The source is Outdated, and no better disk is in reach. The target becomes an equal, Outdated copy.
//   - The source follows a Primary that the target does not reach, which is DRBD's meaning of unstable. It gives a
//     single pass over the blocks that were marked at the start. The target stays Inconsistent and keeps its
//     generation, but the next resync from that source has only the later writes to copy.

// unstableSourceDelay is how long a disk waits for a better source before it accepts an unstable one, in ns. A node
// that returns reaches its peers one after the other, and should not lose its consistent data to the first of them.
const stopgapPatience = 5e9

// unstableSource is our state toward a peer that may become our unstable source.
type stopgap struct {
	due    int64 // When unstableSourceDelay ends, or 0 if we would not accept the peer as a source.
	wanted bool  // We want a resync from the peer, or want the present one to go on.
	passed bool  // The peer has given us a single pass, and still follows a Primary that we don't reach.
}

// reviewStopgap decides whether we want a resync from the peer although it cannot make our disk UpToDate.
func (p *PeerDevice) reviewStopgap() {
	c, s := p.dev.c, &p.exchange().stopgap
	if disk := p.dev.disk; disk != state.Inconsistent && disk != state.Outdated {
		*s = stopgap{}
		return
	}
	mine, theirs := p.ourStanding(), p.peerStanding()
	s.passed = s.passed && standing.WrittenAlone(&theirs, &mine)
	kin, ok := p.kin()
	if !ok || !standing.Improves(&theirs, &mine, kin) || p.disk != theirs.Disk || c.inUse() || !p.asStopgap(&theirs).Accepted() {
		s.due, s.wanted = 0, false
		return
	}
	if s.due == 0 {
		due := c.now + stopgapPatience
		s.due = due
		c.soon(due, func() bool { return !p.established() || p.exchange().stopgap.due != due }, c.markRulesDue)
	}
	s.wanted = c.now >= s.due
}

// asStopgap describes the peer, whose status report is theirs, as a source that cannot make our disk UpToDate.
func (p *PeerDevice) asStopgap(theirs *standing.Standing) cluster.Stopgap {
	d, said := p.dev, p.exchange().said
	isBetter := func(q *PeerDevice) bool {
		w := q.exchange()
		return q != p && (w.claimedDisk > state.Outdated || w.claimedDisk == state.Outdated && w.said != nil && w.said.Stems(theirs.Gen))
	}
	partOf := d.place.partOf
	return cluster.Stopgap{Outdated: theirs.Disk == state.Outdated,
		KeepsPromise: d.disk > state.Inconsistent && d.recordCountsOnUs(),
		HasBetter:    d.anyMember(isBetter),
		UndoesResync: d.disk == state.Inconsistent && partOf != 0 && !uuid.Same(partOf, theirs.Gen) && !said.Stems(partOf),
		HasPassed:    d.hasHadPass(),
	}
}

// recordCountsOnUs reports whether the volume has a record by which our disk is current.
func (d *Device) recordCountsOnUs() bool { return d.recorded() && d.isCurrent(d.lineage.Current()) }

// hasHadPass reports whether a connected peer has given us a single pass, and the Primary is still out of reach.
func (d *Device) hasHadPass() bool {
	return d.anyMember(func(p *PeerDevice) bool { return p.exchange().stopgap.passed })
}

// servesAsStopgap reports whether the resync from the peer may go on, although it cannot make our disk
// UpToDate. It may not if the source has chosen another kind of resync than is due now.
func (p *PeerDevice) servesAsStopgap() bool {
	w := p.exchange()
	if !w.stopgap.wanted {
		return false
	}
	mine := p.ourStanding()
	kin, _ := p.kin()
	return standing.Improves(&w.heard, &mine, kin) && p.disk == w.heard.Disk && w.heard.Says(standing.SinglePass) == (p.disk == state.UpToDate)
}

// This part runs on the source.

// chooseKindOfOffer decides whether the resync that we are about to offer is a single pass. The kind stays
// until the target ends that resync.
func (p *PeerDevice) chooseKindOfOffer() {
	mine, theirs := p.ourStanding(), p.peerStanding()
	p.exchange().givesPass = theirs.Says(standing.MakesDo) && standing.WrittenAlone(&mine, &theirs)
	if p.exchange().givesPass {
		p.dev.place.passedTo |= p.conn.node()
	}
}

// noteReturnAfterPass makes us believe again what P_PEER_ACK says about the peer, once all our Primaries write to the
// peer. By then the Primaries have noticed that they had lost the peer, and they themselves count it as lacking their
// earlier writes.
func (p *PeerDevice) noteReturnAfterPass() {
	if pl := &p.dev.place; pl.passedTo&p.conn.node() != 0 && pl.writers&^p.peerStanding().Writers == 0 {
		pl.passedTo &^= p.conn.node()
	}
}

// givesSinglePass reports whether we offer or give the peer a single pass.
func (p *PeerDevice) givesSinglePass() bool { return p.repl.IsSource() && p.exchange().givesPass }

// isUnstableSource reports whether we are the resync source of a peer that has said that it accepts an unstable source.
func (p *PeerDevice) givesStopgap() bool {
	return p.repl.IsSource() && p.exchange().heard.Says(standing.MakesDo)
}

// markedDuringResync notes that bits were set toward the peer, which the acks of earlier requests must not
// clear.
func (p *PeerDevice) markedDuringResync(from, n unit.Sector) {
	p.rs.MarkedFor(transfer.Span{From: from, End: from + n})
}
