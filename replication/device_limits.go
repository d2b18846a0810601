package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file computes the queue limits of the block device that applications see, as drbd_reconsider_queue_parameters
// does. The limits of a ublk device are fixed when it is created, so a device in use cannot adapt to a peer that joins
// later.

// shownLimits returns the limits of the block device, which our disk and all peers must be able to meet. A peer that
// has never reported its limits affects only the size of discards (shownRanges).
func (d *Device) shownLimits() QueueLimits {
	l := d.limits
	attached := d.disk >= state.Negotiating
	if attached && l.LogicalBlock == 0 {
		l.LogicalBlock = unit.SectorSize
	}
	for _, p := range d.peerDevices() {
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

// blockInUse returns the logical block size of a Primary's block device. A disk with larger blocks cannot
// serve that device. It returns 0 if no application depends on a block size.
func (d *Device) blockInUse() uint32 {
	if d.c.role == state.Primary && (d.size != 0 || d.disk >= state.Negotiating) {
		return max(d.block, d.shownLimits().LogicalBlock, unit.SectorSize)
	}
	// A new engine is taking over from a Primary's engine that has died, and applications still use the old device.
	if d.c.resuming {
		return d.block
	}
	return 0
}

// largestZeroes is the size of the largest write of zeroes that a block device announces, in bytes. The low limit costs
// little, because the kernel splits a larger range and submits all its parts at once.
const largestZeroes = wire.MaxBioSize

// shownRanges sets the limits for discards and writes of zeroes. For a peer that has never been connected, it assumes
// the largest discard of protocol level 100, the oldest that is supported.
func (d *Device) shownRanges(l *QueueLimits, attached bool) {
	discard := uint32(wire.MaxTrimSize)
	if attached {
		discard = minBytes(discard, l.MaxDiscard)
	}
	// With AskAccess a Secondary has a block device too. While that is not in use, it can still be created again with
	// lower limits, so nothing has to be assumed of unknown peers yet.
	early := d.c.cfg.AskAccess && !d.c.inUse()
	for _, n := range d.c.connections() {
		if n != nil && (n.levelIsKnown() || !early) {
			discard = min(discard, n.maxDiscard())
		}
	}
	block := max(l.LogicalBlock, unit.SectorSize)
	l.MaxDiscard, l.MaxZeroes = discard/block*block, largestZeroes
	l.DiscardGranularity = max(l.DiscardGranularity, block)
	l.Discard = l.Discard && l.MaxDiscard > 0
	if !l.Discard {
		l.MaxDiscard = 0
	}
}

// maxDiscard returns the size of the largest discard that the peer accepts, in bytes. It is 0 for a peer
// without P_TRIM. If such a peer joins a device that is in use, it is sent zeroes instead.
func (n *Connection) maxDiscard() uint32 {
	if n.levelIsKnown() && !n.has(wire.FFTrim) {
		return 0
	}
	return n.level().MaxTrim()
}

// zeroesAsData reports whether zeroes must be sent as data, because the peer does not know P_ZEROES or would
// expect a digest after it.
func (n *Connection) zeroesAsData() bool {
	return n.net.IntegrityAlg != "" || !n.has(wire.FFWZeroes|wire.FFTrim)
}

// largestRequest returns how many bytes of an operation the peer takes in one packet.
func (n *Connection) largestRequest(op Op) uint32 {
	if op == OpDiscard && n.has(wire.FFTrim) || op == OpWriteZeroes && !n.zeroesAsData() {
		return n.maxDiscard()
	}
	return wire.MaxBioSize
}

// takes reports whether a request can be sent to the peer in one packet, and if not, why. A large discard or write of
// zeroes is split when it starts, to fit the peers that are known then. This peer may have joined since, with a lower
// limit.
func (n *Connection) takes(r *Request) (why string, ok bool) {
	limit := n.largestRequest(r.op)
	if r.bytes <= limit {
		return "", true
	}
	return fmt.Sprintf("The peer takes at most %d bytes of zeroes or discards at once, our device is in use with %d", limit, r.bytes), false
}

// minBytes returns the smaller of two limits, where 0 means no limit.
func minBytes(a, b uint32) uint32 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}
