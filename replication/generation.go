package replication

import (
	"github.com/urbd/urbd/replication/internal/lostdisk"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file is when a new data generation begins, and what waits for it.

// newCurrentUUID starts a generation of our own: from now on we have data that
// somebody has not. No write that only we have is completed before it is
// stable. Mirrors drbd_uuid_new_current.
func (d *Device) newCurrentUUID(then func()) { d.newCurrent(d.c.random(), then) }

func (d *Device) newCurrent(next uint64, then func()) { d.newCurrentFor(d.lacking(), next, then) }

// newCurrentFor starts a generation that some peers lack.
func (d *Device) newCurrentFor(lacking nodes.Set, next uint64, then func()) {
	if d.bm == nil {
		return // a generation is of a disk
	}
	d.newUUID = false
	was := d.ids.Exposed
	if d.seen == 0 {
		d.seen = was
	}
	d.ids.Begin(lacking, next, d.c.role == state.Primary)
	d.forgetAcks()
	d.c.out.Trace = append(d.c.out.Trace, Transition{Kind: StCurrentUUID, Vol: int(d.vol), Conn: -1, Why: "new current UUID"})
	d.syncHeld(func(ok bool) {
		if !ok {
			d.ids.Expose(was) // nobody saw anything of it
			d.unseen = next
		}
		if ok && then != nil {
			then()
		}
	})
}

// syncHeld has the superblock written, and no write completed before that not all have.
func (d *Device) syncHeld(then func(ok bool)) {
	d.superHold++
	d.meta.sync(func(ok bool) {
		if d.superHold--; d.superHold == 0 {
			d.seen = 0
		}
		then(ok)
		d.c.releaseHeld()
	})
}

// releaseHeld completes what waited for the superblock.
func (c *Core) releaseHeld() {
	c.tl.walk(func(r *Request) bool {
		if r.hold && r.dev.superHold == 0 {
			r.hold = false
			c.settle(r)
		}
		return true
	})
	c.kick = true
}

// forgetAcks: what a peer has does not count any more for writes that our disk may
// still fail to do, once we go on without it.
func (d *Device) forgetAcks() {
	d.c.tl.walk(func(r *Request) bool {
		if r.dev == d && !r.done {
			r.good, r.alone = false, true
		}
		return true
	})
}

// generationDue tells whether a write that a peer lacks has to wait for a new
// generation. One that was put off until I/O is resumed begins now: a write that was
// under way when I/O was suspended is answered nevertheless, and a peer that is back
// before I/O is resumed must not pass for equal.
func (d *Device) generationDue() bool {
	if d.c.cluster.is {
		return d.awaitsTurn() || d.superHold > 0
	}
	if d.newUUID && d.bm != nil && d.peerHasOurs() && d.disk >= state.UpToDate {
		d.newUUID = false
		d.newCurrentUUID(d.tellUUIDs)
	}
	return d.superHold > 0
}

// lacking are the peers that do not get what is written from now on, all nodes if there is none.
func (d *Device) lacking() nodes.Set {
	set, some := nodes.Set(0), false
	for _, p := range d.pds() {
		if p != nil {
			some = true
			if !p.established() || !p.disk.HasData() {
				set |= nodes.Of(int(p.conn.peer))
			}
		}
	}
	if !some {
		return ^nodes.Set(0)
	}
	return set
}

// peerHasOurs tells whether a peer that lacks what is written from now on has our generation, so
// that another one has to begin before.
func (d *Device) peerHasOurs() bool { return d.ids.Any(d.lacking(), d.ids.HasOurs) }

// contactLost starts a new data generation when a peer's data are out of reach, now or when I/O
// is resumed.
func (p *PeerDevice) contactLost() {
	d := p.dev
	primary := d.c.role == state.Primary && !d.c.handed
	for _, q := range d.pds() {
		primary = primary || q != nil && q.conn.role == state.Primary
	}
	lacking := d.lacking() | nodes.Of(int(p.conn.peer))
	hasOurs := d.ids.Any(lacking, d.ids.HasOurs)
	switch {
	case !primary || d.bm == nil || d.disk < state.UpToDate:
	case d.c.suspended():
		d.newUUID = d.newUUID || hasOurs
	case !hasOurs:
		d.forgetAcks()
	default:
		d.newCurrentFor(lacking, d.besideLostDisk(), d.tellUUIDs)
	}
}

// writesAlone starts a generation if the peer is a Primary without a disk: what
// it writes goes to our disk alone. One that has just connected may refuse our
// data; it is believed when it says that it is Connected.
func (p *PeerDevice) writesAlone(promoted bool) {
	d, n := p.dev, p.conn
	if n.role == state.Primary && p.disk < state.Inconsistent && d.disk == state.UpToDate && d.peerHasOurs() && n.usable() {
		next := d.besideLostDisk()
		if promoted { // it had none before, either: one that it attaches is older
			next = d.c.random()
		}
		d.newCurrent(next, func() { p.sendUUIDs(0) })
	}
}

// besideLostDisk is a new generation: the one that a Primary expects which has lost its
// disk, if that is why it begins.
func (d *Device) besideLostDisk() uint64 {
	for _, p := range d.pds() {
		if p != nil && p.established() && p.conn.role == state.Primary && p.disk < state.Inconsistent && d.c.role != state.Primary {
			return lostdisk.Peers(d.ids.Current())
		}
	}
	return d.c.random()
}

// afterLostDisk is a new generation of a node that goes on alone: if its disk was away, the
// one that counts more than what the peer began for that.
func (d *Device) afterLostDisk() uint64 {
	if d.whole != 0 && uuid.Same(d.whole, d.ids.Current()) {
		return lostdisk.Own(d.whole)
	}
	return d.c.random()
}

// promotedAlone gives a node another generation that goes on without the Primary for whose
// lost disk it had begun one: that Primary must not take what is written now for its own.
func (d *Device) promotedAlone() {
	for _, p := range d.pds() {
		if p != nil {
			p.served = false
		}
	}
	begun := func(g *uuid.Gen) bool { return uuid.Same(g.Current, lostdisk.Peers(g.Bitmap)) }
	p := d.connectedPeer()
	if d.bm == nil || p != nil && (p.disk >= state.Inconsistent || p.conn.role == state.Primary) || !d.ids.Any(d.lacking(), begun) {
		return
	}
	d.ids.SetCurrent(d.c.random(), true)
	d.syncHeld(func(bool) { d.tellUUIDs() })
}

// passedOn is the flag of a disk whose changes count for nothing, whatever its meta data
// say: applications see a peer's data, and that peer had all of the disk's when we let it go.
// Any other disk is given up by an administrator alone.
func (d *Device) passedOn() uuid.Flags {
	if d.c.inUse() && d.passed != 0 && uuid.Same(d.passed, d.ids.Current()) && !d.ids.MayExpose(d.passed) {
		return uuid.FlagDiscardMyData
	}
	return 0
}

// claimBitmap gives a volume a bitmap UUID toward a peer for bits that are set though the peer is of
// our generation, such as those of new space: if the connection breaks before they are
// synchronised, the next handshake finds them.
func (p *PeerDevice) claimBitmap() {
	if d := p.dev; d.shownDisk() >= state.Consistent && p.gen().Bitmap == 0 && !d.c.cluster.is {
		d.ids.Claim(int(p.conn.peer), d.c.random())
		d.meta.sync(nil)
	}
}

// yieldsToCrashedPrimary drops a bitmap UUID that stands for no writes of ours, and connects anew, if
// the peer is of our generation and has crashed as a Primary. Under protocol A or B it may have
// answered writes that never reached us. The bitmap UUID would make us the source, and the resync
// would undo those writes. Our bits stay, so the resync from the peer covers them too.
//
// This has to happen before we vote on the connection. In DRBD 8.4's dialect there is no such
// moment: the peer has outdated its disk by the time we hear of its crash.
func (p *PeerDevice) yieldsToCrashedPrimary() bool {
	d, n := p.dev, p.conn
	peerDisk, err := p.peerDiskOf(p.words().offer.Disk())
	said, known := d.ids.Heard(int(n.peer))
	if err != nil || !known || d.c.cluster.is || p.established() || n.net.Protocol == ProtocolC || min(d.disk, peerDisk) < state.Consistent {
		return false
	}
	peerMayHaveMore := said.Flags&uuid.FlagCrashedPrimary != 0 && said.Bitmap == 0 && uuid.Same(said.Current, d.ids.Current())
	wroteNothing := !d.c.inUse() && !d.crashed && (p.onlyNewSpace() || p.served)
	if !peerMayHaveMore || !wroteNothing || p.gen().Bitmap == 0 {
		return false
	}
	d.ids.DropBitmap(int(n.peer))
	d.meta.sync(nil)
	n.fail(state.NetworkFailure, "the peer has crashed as Primary and is to be the source: connecting anew")
	return true
}

// claimMissed is for a Primary that is to be one no longer, or without an engine, while it
// is Ahead, or the peer refused writes and its word that its disk failed is still on its way.
// What the peer has missed is marked, but of one generation with what it has: only a Primary
// begins another one when it hears of that. A disk that is being attached has other bits.
func (c *Core) claimMissed() {
	for _, d := range c.vols {
		for _, p := range d.pds() {
			if p != nil && d.disk != state.Negotiating && (p.repl == state.Ahead || p.repl == state.Established && p.weight() > 0) {
				p.claimBitmap()
				d.grewFrom = 0 // some of it may be what the peer missed
			}
		}
	}
}

// fullSyncLost keeps a full sync of the peer that did not begin for the next handshake:
// the bits that are set for it belong to a generation now.
func (p *PeerDevice) fullSyncLost() {
	if d := p.dev; d.bm != nil && !d.newUUID && p.gen().Bitmap == 0 {
		d.ids.StartSource(int(p.conn.peer), d.c.random())
		d.meta.dirty = true
	}
}
