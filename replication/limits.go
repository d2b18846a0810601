package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file is what drbd_reconsider_queue_parameters decides: the limits of the
// disk that applications see.

// shownLimits are what our disk and the peers can do together. Those of a peer
// that was never heard of are the least that a peer of level 100 has: the limits
// of a disk in use can't follow when it joins.
func (d *Device) shownLimits() QueueLimits {
	l := d.limits
	attached := d.disk >= state.Negotiating
	if attached && l.LogicalBlock == 0 {
		l.LogicalBlock = unit.SectorSize
	}
	for _, p := range d.pds() {
		if p == nil || p.peerLim == (QueueLimits{}) {
			continue
		}
		l.LogicalBlock = max(l.LogicalBlock, p.peerLim.LogicalBlock)
		l.PhysicalBlock = max(l.PhysicalBlock, p.peerLim.PhysicalBlock)
		l.IOMin = max(l.IOMin, p.peerLim.IOMin)
		l.IOOpt = max(l.IOOpt, p.peerLim.IOOpt)
		l.MaxBIO = minBytes(l.MaxBIO, p.peerMax)
	}
	d.shownRanges(&l, attached)
	return l
}

// blockInUse is the logical block of a Primary's device: no disk with a larger one can serve it.
// 0: nobody depends on one.
func (d *Device) blockInUse() uint32 {
	if d.c.role == state.Primary && (d.size != 0 || d.disk >= state.Negotiating) {
		return max(d.block, d.shownLimits().LogicalBlock, unit.SectorSize)
	}
	if d.c.resuming {
		return d.block
	}
	return 0
}

// largestZeroes is the largest write of zeroes, in bytes: what can be sent as data
// to a peer that joins later and does not take P_ZEROES (mustFit). A disk may write
// each of them, all tags' at once, and what takes longer than timeout times ko-count
// ends the connection: DRBD's 128 MiB are too many.
const largestZeroes = wire.MaxBioSize

// shownRanges sets the limits of operations that have no data.
func (d *Device) shownRanges(l *QueueLimits, attached bool) {
	discard := uint32(wire.MaxTrimSize)
	if attached {
		discard = minBytes(discard, l.MaxDiscard)
	}
	early := d.c.cfg.AskAccess && !d.c.inUse() // a Secondary's disk is made anew for a peer that takes less
	for _, n := range d.c.connections() {
		if n != nil && (n.version != 0 || !early) {
			discard = min(discard, n.maxDiscard())
		}
	}
	block := max(l.LogicalBlock, unit.SectorSize)
	l.MaxDiscard, l.MaxZeroes = discard/block*block, largestZeroes
	l.DiscardGranularity = max(l.DiscardGranularity, block)
	if l.Discard = l.Discard && l.MaxDiscard > 0; !l.Discard {
		l.MaxDiscard = 0
	}
}

// maxDiscard is the largest discard that the peer takes, in bytes. One without
// P_TRIM takes zeroes instead; that is for when it joins a disk in use.
func (n *Connection) maxDiscard() uint32 {
	if n.version != 0 && !n.has(wire.FFTrim) {
		return 0
	}
	return n.level().MaxTrim()
}

// zeroesAsData tells that P_ZEROES is not to be had: the peer does not know it, or
// would look for a digest behind it.
func (n *Connection) zeroesAsData() bool {
	return n.net.IntegrityAlg != "" || !n.has(wire.FFWZeroes|wire.FFTrim)
}

// takes tells whether a request can be sent to the peer in one packet; else why
// not. Requests are as large as the peers allowed when the disk was started, of
// which this one may not have been.
func (n *Connection) takes(r *Request) (why string, ok bool) {
	limit := uint32(wire.MaxBioSize)
	if r.op == OpDiscard && n.has(wire.FFTrim) {
		limit = n.maxDiscard()
	}
	if r.bytes <= limit {
		return "", true
	}
	return fmt.Sprintf("The peer takes at most %d bytes of zeroes or discards at once, our device is in use with %d", limit, r.bytes), false
}

func minBytes(a, b uint32) uint32 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}
