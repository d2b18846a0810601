package replication

import (
	"math/bits"
	"slices"

	"github.com/urbd/urbd/replication/internal/transfer"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file decides whether equal stamps prove two disks equal while there are two Primaries (rule DualPrimaryData).
// Each node counts the writes of the two in an order of its own, so equal counts can hide a write that one disk lacks.
// We therefore list the writes that a peer has missed within our generation, until their Primary has repeated them. A
// write that has lost a conflict is always repeated.
//
// A stamp names the data of a disk by that count. A write loses a conflict if the other Primary writes to the same
// place at the same time (request_conflict.go).

// maxUnrepeated limits the list of writes that a peer has missed. If the peer misses more, it counts as lacking a
// write until it gets a resync, or a new generation leaves it behind.
const maxUnrepeated = 1024

// noteUnrepeated adds a third node's write that the peer has missed. It must be called before the write is marked.
func (p *PeerDevice) noteUnrepeated(w *gotWrite) {
	if !p.dirtyInSameGeneration {
		p.unrepeated = p.unrepeated[:0] // The disks have been equal since, or the generations tell them apart.
	}
	switch {
	case !p.hasOurGeneration() || bits.OnesCount64(uint64(p.dev.cluster.writers)) < 2:
	case len(p.unrepeated) < maxUnrepeated:
		p.unrepeated = append(p.unrepeated, transfer.Span{From: w.from, End: w.from + w.n})
	default:
		p.unrepeated[0] = transfer.Span{} // No write has this range.
	}
}

// hasOurGeneration reports whether the peer is in our generation, so that the generations cannot show that it has
// missed a write. Usually we keep no bitmap UUID toward such a peer. Beside two Primaries we may still keep one,
// because the peer can follow one of them into a generation before the other says who has its write.
func (p *PeerDevice) hasOurGeneration() bool {
	return p.gen().Bitmap == 0 || p.followsBesideTwoPrimaries() && uuid.Same(p.peerReport().Gen, p.dev.gens.Current())
}

// followsBesideTwoPrimaries reports whether two Primaries write to us, and the peer has a good disk. One of them may
// take that disk into a new generation, although it lacks a write of the other.
func (p *PeerDevice) followsBesideTwoPrimaries() bool {
	if !p.established() || !p.conn.sendsReports() || p.disk != state.UpToDate {
		return false
	}
	mine := p.ourReport()
	return mine.HasTwoWriters()
}

// noteLeftBehind forgets which writes a peer has missed once its older generation shows that it needs a resync.
func (p *PeerDevice) noteLeftBehind() {
	if !p.dirtyInSameGeneration || !p.conn.sendsReports() || p.disk == state.UpToDate || p.gen().Bitmap == 0 {
		return
	}
	if relation, ok := p.relation(); ok && relation == uuid9.Newer {
		p.dirtyInSameGeneration = false
	}
}

// noteRepeated takes a range off the list, because the peer has a later write to it.
func (p *PeerDevice) noteRepeated(w *gotWrite) {
	if i := slices.Index(p.unrepeated, transfer.Span{From: w.from, End: w.from + w.n}); i >= 0 {
		p.unrepeated = slices.Delete(p.unrepeated, i, i+1)
		p.dev.c.markRulesDue()
	}
}

// mayLackWrite reports whether the peer has missed a write of our generation that it is not known to have got
// since. A Primary does not list its own writes, so it takes any bit of the present generation for a missed write.
func (p *PeerDevice) mayLackWrite() bool {
	return p.dirtyInSameGeneration && (p.dev.cluster.leads || len(p.unrepeated) > 0)
}

// hasWriteThatPeerLacks reports whether our disk has a write that some peer may lack, although the generations do not
// show that. Any bit toward an UpToDate peer counts as such a write, unless a verify has set it.
//
// A write that has failed is never repeated. When one of two Primaries is demoted, all followers take the count of the
// other one, and would look equal. So our disk then needs a stamp of its own, as if that Primary had been lost.
func (d *Device) hasWriteThatPeerLacks() bool {
	return d.disk == state.UpToDate && slices.ContainsFunc(d.peerDevices(), func(p *PeerDevice) bool {
		return p != nil && p.weight() > 0 && (p.mayLackWrite() || p.disk == state.UpToDate && !p.ov.HasMarked())
	})
}

// mayLackCountedWrite reports whether the remaining Primary may have counted a write that our disk lacks. Such a write
// was still on its way to the other disks when ours joined them as equal. A Primary with a good disk has a bit for it,
// and takes a new stamp itself.
func (d *Device) mayLackCountedWrite() bool {
	return d.cluster.joinedBesideTwo && d.disk > state.Inconsistent && d.directLeader() == nil
}
