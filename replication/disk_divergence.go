package replication

import (
	"github.com/urbd/urbd/replication/internal/divergence"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
)

// This file finds out whether the target of our resync has a copy of a block that is as right as ours. Package
// divergence says why it may. Both nodes have to agree: the source that the two disks were alike when they diverged,
// and each that its own block is unchanged since.

// likeness is what we have made of a peer's disk when we first saw it.
type likeness uint8

const (
	notCompared likeness = iota
	wasAlike             // It had every answered write that our disk had at its divergence.
	wasUnlike
)

// divergeAtAttach begins the divergence of a disk that has just been attached.
func (d *Device) divergeAtAttach() {
	d.divergence.End()
	if d.store.Flags()&md.Consistent != 0 {
		d.diverge(^d.c.self(), 0)
		d.divergence.IsOfAttach = true
	}
}

func (d *Device) diverge(from, writer nodes.Set) {
	d.divergence.Begin(from, divergence.Moment{Generation: plainGen(d.gens.Current()), HasCache: d.cacheTrusted, Writer: writer})
}

// followDivergence follows a change of the states of our disk and the peer's.
func (p *PeerDevice) followDivergence(m *peerDeviceChange) {
	d := p.dev
	wasInSync := m.was.Repl == state.Established && m.was.Disk == state.UpToDate && m.wasDisk == state.UpToDate
	switch {
	case m.disk <= state.Failed && m.disk != state.Attaching, m.wasDisk == state.Inconsistent && m.disk > state.Inconsistent:
		d.divergence.End()
	case wasInSync && m.is.Repl < state.Established && m.disk > state.Inconsistent:
		p.divergeAtLoss(m.wasConn.Role == state.Primary)
	}
	switch {
	case m.is.Repl < state.Established || !m.is.Disk.HasData() || m.disk <= state.Negotiating:
		p.likeness = notCompared
	case p.likeness == notCompared:
		p.likeness = p.compareAtDivergence()
	}
}

// divergeAtLoss begins the divergence from a peer that was in sync.
//
// The peer may lack some of our own writes, which may be answered all the same. Such a write is in the transfer log
// until the peer has reported it stable, so all writes in that log count as changes. A write that the peer has refused
// may have left only a bit, and two Primaries may each have writes that the other lacks. A Primary begins no divergence
// in those two cases.
func (p *PeerDevice) divergeAtLoss(wasPrimary bool) {
	d, peer := p.dev, p.conn.node()
	if d.c.inUse() && (wasPrimary || p.weight() > 0) {
		return
	}
	d.diverge(peer, peer.If(wasPrimary && d.replicas().primaries&^peer == 0))
	d.divergence.LostAsPrimary |= peer.If(d.c.inUse())
	change := func(from, n unit.Sector) { d.divergence.Change(unit.Outward(from, n)) }
	d.c.tl.walk(func(r *Request) bool {
		if r.dev == d && r.isWrite() {
			change(r.sector, r.sectors())
		}
		if r.dev == d && r.folded != nil {
			r.folded.blocks.Each(change)
		}
		return true
	})
}

// compareAtDivergence evaluates a disk that has just come into reach. A disk that may have lost its cache lacks writes
// which were not flushed. That is harmless only if we know those writes, or if their applications have died: with our
// cache too, or with the peer's.
func (p *PeerDevice) compareAtDivergence() likeness {
	ours := p.dev.divergence.Moment
	said, isHeard := p.dev.gens.Heard(int(p.conn.peer))
	lacksWrites := p.cacheIsSuspect && ours.HasCache && (ours.Writer|p.dev.divergence.LostAsPrimary)&p.conn.node() == 0
	// Our bits count from an older generation if the peer has got the name of ours without its data, as at the start of
	// a resync.
	wasBehind := p.gen().Bitmap != 0 && plainGen(p.gen().Bitmap) != ours.Generation
	if isHeard && p.dev.divergence.IsKnown() && plainGen(said.Current) == ours.Generation && said.Flags&uuid.FlagInconsistent == 0 && !lacksWrites && !wasBehind {
		return wasAlike
	}
	return wasUnlike
}

// mayBeAlike reports whether the peer's copy of a block may be as right as ours, although the disks are not in sync.
func (p *PeerDevice) mayBeAlike(bit unit.Bit) bool {
	d := p.dev
	return p.likeness != wasUnlike && p.answersAfterAllDisks() && !d.divergence.HasMetWriter && d.divergence.IsUnchanged(p.conn.node(), bit)
}

func (p *PeerDevice) answersAfterAllDisks() bool {
	return p.conn.net.Protocol == ProtocolC && !p.dev.c.cfg.LocalFlush
}

// isUnchangedSinceDivergence is the target's part of that, for the range of a request.
func (r *peerReq) isUnchangedSinceDivergence() bool {
	p := r.p
	first, end := unit.Outward(r.sector, r.sectors())
	for first < end && p.dev.divergence.IsUnchanged(p.conn.node(), first) {
		first++
	}
	return first == end && !p.dev.c.cfg.LocalFlush
}

// noteWritesSinceDivergence runs in Ready, and sees every write that our disk is about to get.
func (d *Device) noteWritesSinceDivergence() {
	d.divergence.HasCache = d.divergence.HasCache || d.c.resuming
	writers := d.replicas().primaries&^d.c.self() | d.cluster.writers&^d.divergence.Writer
	if d.divergence.IsKnown() && !d.divergence.HasMetWriter {
		d.divergence.HasMetWriter = writers&^d.laterWriters(writers) != 0
	}
	for i := range d.c.out.Disk {
		if io := &d.c.out.Disk[i]; io.Vol == d.vol && io.Op != OpRead && io.Op != OpFlush {
			d.noteUseSinceDivergence(io.Sector, unit.SectorsOf(uint64(io.Bytes)))
		}
	}
}

// laterWriters returns the nodes that can have become Primary only after the divergence, so that we have seen all that
// they have written and read. Beside a third disk there are none, because they may have read from that one.
func (d *Device) laterWriters(writers nodes.Set) nodes.Set {
	otherDisks := 0
	for _, p := range d.peerDevices() {
		switch {
		case p == nil:
		case !p.client():
			otherDisks++
		case p.established() && p.conn.role == state.Secondary:
			d.divergence.Secondaries |= p.conn.node() &^ writers
		}
	}
	return d.divergence.Secondaries.If(otherDisks == 1)
}

// noteUseSinceDivergence follows a write, or a read of an application. Only that ends the divergence from a disk in sync,
// because two disks that have just met may look so until one of them offers its resync.
func (d *Device) noteUseSinceDivergence(from, n unit.Sector) {
	d.divergence.Join(^d.disksApart())
	d.divergence.Change(unit.Outward(from, n))
}

// disksApart returns the other disks that are not in sync with ours.
func (d *Device) disksApart() (apart nodes.Set) {
	for _, p := range d.peerDevices() {
		if p != nil && !p.client() {
			apart |= p.conn.node().If(!p.isInSync() || p.weight() > 0)
		}
	}
	return apart
}

// onServedUnverified keeps a block from changing after somebody has seen it. An Inconsistent disk shows nobody its
// blocks: it reads one only to offer it to its source.
func (c *Core) onServedUnverified(ev *Event) {
	if d := c.device(ev.Vol); d != nil && d.disk != state.Inconsistent {
		first, end := unit.Outward(ev.Sector, unit.SectorsOf(uint64(ev.Bytes)))
		d.divergence.Change(first, end)
		d.markUnverifiedCrashDirty(first, end)
	}
}
