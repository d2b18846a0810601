package replication

import (
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file is what we want of kernel nodes in a cluster. What they want is in kernel9.go.

// awaitsKernel tells whether a kernel is about to synchronise us.
func (d *Device) awaitsKernel() bool {
	for p := range d.members() {
		if w := p.words(); w.course == courseTake && !w.stale && w.claim > state.Outdated && (d.leaders() == 0 || p.leads() || d.directLeader() == nil) {
			return true
		}
	}
	return false
}

// askKernel has a kernel compare that has not offered what we lack.
func (p *PeerDevice) askKernel() {
	if w := p.words(); !p.conn.ours() && w.course != courseTake {
		w.course, w.stale = courseTake, false
		p.sendState()
		p.sendUUIDs(uuid.Flags(wire.UUIDFlagResync | wire.UUIDFlagDisklessPrimary))
	}
}

// forceKernels follows a forced promotion, at which they compare.
func (d *Device) forceKernels() {
	for p := range d.members() {
		if w := p.words(); !p.conn.ours() && w.claim >= state.Inconsistent {
			w.course = courseGive
			p.sendUUIDs(flagIf(w.claim > state.Inconsistent || d.c.role != state.Primary, uuid.Flags(wire.UUIDFlagResync)))
			p.sendState()
		}
	}
}

// pingKernels asks them whether they are there.
func (d *Device) pingKernels() {
	for p := range d.members() {
		if w := p.words(); !p.conn.ours() {
			w.pinged = true
			p.conn.afterPing(func() {
				w.pinged = false
				d.c.unsettle()
			})
		}
	}
}

// tellInSync follows the ack of a resync's block, which may have been the last of its extent. Kernels
// keep the bits of that extent toward third nodes until the source says who has the same there, and a
// kernel source says so when its target reports the extent.
func (p *PeerDevice) tellInSync(at unit.Sector) {
	if p.dev.c.cluster.is && p.repl.Syncing() && at < p.dev.size {
		p.tellExtent(unit.ExtentOf(at))
	}
}

// lastExtents bounds what tellRest sends at once. A bit that stays costs a block in the next resync.
const lastExtents = 16

// tellRest is for a target of ours that is known to have all: the end of a resync overtakes its last acks.
func (p *PeerDevice) tellRest() {
	bm, w := p.dev.bm, p.words()
	for i, at := 0, unit.Bit(0); w.gave && i < lastExtents && p.weight() > 0; i++ {
		at, _ = bm.FindNext(p.slot, at)
		e := unit.ExtentOf(at.Sector())
		bm.Clear(p.slot, at, min(unit.BitOf((e+1).Sector()), bm.Bits()))
		p.tellExtent(e)
	}
	w.gave = false
}

// tellExtent sends P_PEERS_IN_SYNC, if the peer has all of an extent.
func (p *PeerDevice) tellExtent(e unit.Extent) {
	d, from := p.dev, e.Sector()
	n := min(unit.SectorsOf(unit.ExtentSize), d.size-from)
	if !p.clean(from, n) {
		return
	}
	same := p.conn.node()
	// Bits that our own writes cause come behind this, by P_PEER_ACK. Another Primary's could come before.
	vouch := !p.repl.IsTarget() && d.disk == state.UpToDate && (d.place.writers|d.leaders())&^d.c.self() == 0
	for q := range d.members() {
		if vouch && q.countedHere() && q.clean(from, n) {
			same |= q.conn.node()
		}
	}
	for q := range d.members() {
		if same&q.conn.node() != 0 && !q.conn.ours() && q.conn.usable() {
			k := &q.sendOn(wire.Control, wire.PPeersInSync).Packet
			k.Sector, k.Size, k.Nodes = from, uint32(n.Bytes()), uint64(same)
		}
	}
}

// clean tells whether we count for the peer, and have no bit in a range.
func (p *PeerDevice) clean(from, n unit.Sector) bool {
	first, end := unit.Outward(from, n)
	return p.slot >= 0 && p.dev.bm != nil && p.dev.bm.Count(p.slot, first, end) == 0
}

// countedHere tells whether our bits are all in which the peer's disk differs.
func (p *PeerDevice) countedHere() bool {
	if p.repl != state.Established {
		return p.repl == state.SyncSource || p.repl == state.PausedSyncS
	}
	return p.disk == state.UpToDate && !p.doubts && p.words().course == courseNone && uuid.Same(p.theirs().Gen, p.dev.ids.Current())
}
