package replication

import (
	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/transfer"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
)

// This file has the resyncs of a cluster that cannot make their target UpToDate. Their source is called an unstable
// source, which has nothing to do with stable storage. There are two kinds:
//
//   - The source is Outdated, and no better disk is in reach. The target becomes an equal, Outdated copy.
//   - The source follows a Primary that the target does not reach, which is DRBD's meaning of unstable. It gives a
//     single pass over the blocks that were marked at the start. The target stays Inconsistent and keeps its
//     generation, but the next resync from that source has only the later writes to copy.

// unstableSourceDelay is how long a disk waits for a better source before it accepts an unstable one, in ns. A node
// that returns reaches its peers one after the other, and should not lose its consistent data to the first of them.
const unstableSourceDelay = 5e9

// unstableSource is our state toward a peer that may become our unstable source.
type unstableSource struct {
	due    int64 // When unstableSourceDelay ends, or 0 if we would not accept the peer as a source.
	wanted bool  // We want a resync from the peer, or want the present one to go on.
	passed bool  // The peer has given us a single pass, and still follows a Primary that we don't reach.
}

// reviewUnstableSource decides whether we want a resync from the peer although it cannot make our disk UpToDate.
func (p *PeerDevice) reviewUnstableSource() {
	c, s := p.dev.c, &p.exchange().unstableSource
	if disk := p.dev.disk; disk != state.Inconsistent && disk != state.Outdated {
		*s = unstableSource{}
		return
	}
	mine, theirs := p.ourReport(), p.peerReport()
	s.passed = s.passed && peerreport.WrittenAlone(&theirs, &mine)
	relation, ok := p.relation()
	if !ok || !peerreport.Improves(&theirs, &mine, relation) || p.disk != theirs.Disk || c.inUse() || !p.asUnstableSource(&theirs).Accepted() {
		s.due, s.wanted = 0, false
		return
	}
	if s.due == 0 {
		due := c.now + unstableSourceDelay
		s.due = due
		c.soon(due, func() bool { return !p.established() || p.exchange().unstableSource.due != due }, c.markRulesDue)
	}
	s.wanted = c.now >= s.due
}

// asUnstableSource describes the peer, whose status report is theirs, as a source that cannot make our disk UpToDate.
func (p *PeerDevice) asUnstableSource(theirs *peerreport.Report) cluster.UnstableSource {
	d, said := p.dev, p.exchange().peerUUIDs
	isBetter := func(q *PeerDevice) bool {
		w := q.exchange()
		return q != p && (w.claimedDisk > state.Outdated || w.claimedDisk == state.Outdated && w.peerUUIDs != nil && w.peerUUIDs.DescendsFrom(theirs.Gen))
	}
	partialGeneration := d.cluster.partialGeneration
	return cluster.UnstableSource{Outdated: theirs.Disk == state.Outdated,
		IsNeededByRecord: d.disk > state.Inconsistent && d.recordCountsOnUs(),
		HasBetter:        d.anyMember(isBetter),
		UndoesResync:     d.disk == state.Inconsistent && partialGeneration != 0 && !uuid.Same(partialGeneration, theirs.Gen) && !said.DescendsFrom(partialGeneration),
		HasPassed:        d.hasHadPass(),
	}
}

// recordCountsOnUs reports whether the volume has a record by which our disk is current.
func (d *Device) recordCountsOnUs() bool { return d.recorded() && d.isCurrent(d.gens.Current()) }

// hasHadPass reports whether a connected peer has given us a single pass, and the Primary is still out of reach.
func (d *Device) hasHadPass() bool {
	return d.anyMember(func(p *PeerDevice) bool { return p.exchange().unstableSource.passed })
}

// servesAsUnstableSource reports whether the resync from the peer may go on, although it cannot make our disk
// UpToDate. It may not if the source has chosen another kind of resync than is due now.
func (p *PeerDevice) servesAsUnstableSource() bool {
	w := p.exchange()
	if !w.unstableSource.wanted {
		return false
	}
	mine := p.ourReport()
	relation, _ := p.relation()
	return peerreport.Improves(&w.heard, &mine, relation) && p.disk == w.heard.Disk && w.heard.Says(peerreport.SinglePass) == (p.disk == state.UpToDate)
}

// This part runs on the source.

// chooseKindOfOffer decides whether the resync that we are about to offer is a single pass. The kind stays
// until the target ends that resync.
func (p *PeerDevice) chooseKindOfOffer() {
	mine, theirs := p.ourReport(), p.peerReport()
	p.exchange().givesPass = theirs.Says(peerreport.AcceptsUnstableSource) && peerreport.WrittenAlone(&mine, &theirs)
	if p.exchange().givesPass {
		p.dev.cluster.passedTo |= p.conn.node()
	}
}

// noteReturnAfterPass makes us believe again what P_PEER_ACK says about the peer, once all our Primaries write to the
// peer. By then the Primaries have noticed that they had lost the peer, and they themselves count it as lacking their
// earlier writes.
func (p *PeerDevice) noteReturnAfterPass() {
	if cs := &p.dev.cluster; cs.passedTo&p.conn.node() != 0 && cs.writers&^p.peerReport().Writers == 0 {
		cs.passedTo &^= p.conn.node()
	}
}

// givesSinglePass reports whether we offer or give the peer a single pass.
func (p *PeerDevice) givesSinglePass() bool { return p.repl.IsSource() && p.exchange().givesPass }

// isUnstableSource reports whether we are the resync source of a peer that has said that it accepts an unstable source.
func (p *PeerDevice) isUnstableSource() bool {
	return p.repl.IsSource() && p.exchange().heard.Says(peerreport.AcceptsUnstableSource)
}

// markedDuringResync notes that bits were set toward the peer, which the acks of earlier requests must not
// clear.
func (p *PeerDevice) markedDuringResync(from, n unit.Sector) {
	p.rs.MarkedFor(transfer.Span{From: from, End: from + n})
}
