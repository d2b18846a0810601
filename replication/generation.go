package replication

import (
	"github.com/urbd/urbd/replication/internal/lostdisk"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file decides when a new data generation begins, and holds back the requests that have to wait for it. A
// generation is a version of a volume's data, named by DRBD's current UUID. A node begins one before it answers a write
// that a peer with the present generation does not get, so that the next handshake shows which disk is newer. The old
// UUID stays as the bitmap UUID toward that peer, and names the generation from which the dirty bits count.
//
// Most of this file is for a pair, which is two nodes under DRBD's rules. A cluster uses generation_due.go and
// generation_begin.go. Device.gens holds the UUIDs.

// newCurrentUUID begins a generation of our own, because from now on we have data that some node lacks. A
// write that only we have is not completed before the new UUID is stable. Mirrors drbd_uuid_new_current.
func (d *Device) newCurrentUUID(then func()) { d.newCurrent(d.c.random(), then) }

// newCurrent is like newCurrentUUID, with next as the new UUID.
func (d *Device) newCurrent(next uint64, then func()) { d.newCurrentFor(d.lacking(), next, then) }

// newCurrentFor begins the generation next, which the nodes in lacking do not get. then, if not nil, is
// called once the generation is stable.
func (d *Device) newCurrentFor(lacking nodes.Set, next uint64, then func()) {
	if !d.store.IsOpen() {
		return // Only a disk can have a generation.
	}
	before := d.gens.BeginAlone(lacking, next, d.c.role == state.Primary)
	d.forgetAcks()
	d.keepParentWithoutEntry()
	d.c.out.Trace = append(d.c.out.Trace, Transition{Kind: StCurrentUUID, Vol: int(d.vol), Conn: -1, Why: "new current UUID"})
	d.syncHeld(func(ok bool) {
		if !ok {
			d.gens.StoringFailed(before, next)
		}
		if ok && then != nil {
			then()
		}
	})
}

// syncHeld writes the superblock. Until that is done, no write is completed that some replica lacks.
func (d *Device) syncHeld(then func(ok bool)) {
	d.gens.BeginStoring()
	d.syncAndRelease(then)
}

// syncAndRelease writes the superblock for which Tracker.BeginStoring has held the writes.
func (d *Device) syncAndRelease(then func(ok bool)) {
	d.store.Sync(func(ok bool) {
		d.gens.EndStoring()
		then(ok)
		d.c.releaseHeld()
	})
}

// releaseHeld completes the requests that were waiting for the superblock.
func (c *Core) releaseHeld() {
	c.tl.walk(func(r *Request) bool {
		if r.hold && !r.dev.gens.HoldsWrites() {
			r.hold = false
			c.completeIfDone(r)
		}
		return true
	})
	c.mayProceed = true
}

// forgetAcks stops counting the peers' acks for unanswered requests, because we go on without those peers'
// data. Such a write now succeeds only if our own disk does it.
func (d *Device) forgetAcks() {
	d.c.tl.walk(func(r *Request) bool {
		if r.dev == d && !r.done {
			r.peerHasIt, r.alone = false, true
		}
		return true
	})
}

// beginPostponedGeneration begins the generation of a pair that was postponed while I/O is suspended. That becomes
// necessary when a write that was in flight at the suspension is answered without the peer. The peer may return before
// I/O is resumed, and its disk must not look equal to ours then.
func (d *Device) beginPostponedGeneration() {
	if d.gens.IsDue() && d.store.IsOpen() && d.peerHasOurs() && d.disk >= state.UpToDate {
		d.newCurrentUUID(d.tellUUIDs)
	}
}

// beginGenerationIfLeftBehind begins a postponed generation if the peer is connected, and has lost its disk before that
// disk did all our writes. Under protocol A they may have been answered long ago. Nothing is resent to a disk that is
// attached again, so it must not look equal.
func (p *PeerDevice) beginGenerationIfLeftBehind() {
	if d := p.dev; d.gens.IsDue() && !d.c.isCluster() && p.established() && !p.disk.HasData() && p.weight() > 0 {
		d.beginPostponedGeneration()
	}
}

// noteWriteWithoutPeer is called when a write succeeds that no good disk of a peer has.
func (d *Device) noteWriteWithoutPeer(r *Request) {
	if p := d.onlyPeer(); !d.c.isCluster() && (p == nil || r.net[p.conn.idx]&netOK == 0) {
		d.gens.PeerMissedWrite()
	}
}

// lacking returns the peers that do not get what is written from now on. If no peer is configured, it returns
// all nodes.
func (d *Device) lacking() nodes.Set {
	set, some := nodes.Set(0), false
	for _, p := range d.peerDevices() {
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

// peerHasOurs reports whether a peer that will miss our next writes has our generation. If so, a new
// generation has to begin before those writes.
func (d *Device) peerHasOurs() bool { return d.gens.Any(d.lacking(), d.gens.HasOurs) }

// contactLost begins a new generation because the peer's data are out of reach. While I/O is suspended, it
// only notes that one is due.
func (p *PeerDevice) contactLost() {
	d := p.dev
	primary := d.c.role == state.Primary && !d.c.hasHandedOver
	for _, q := range d.peerDevices() {
		primary = primary || q != nil && q.conn.role == state.Primary
	}
	lacking := d.lacking() | nodes.Of(int(p.conn.peer))
	hasOurs := d.gens.Any(lacking, d.gens.HasOurs)
	switch {
	case !primary || !d.store.IsOpen() || d.disk < state.UpToDate:
	case d.c.suspended():
		if hasOurs {
			d.gens.PeerLostWhileSuspended()
		}
		if p.established() && !p.disk.HasData() {
			p.markUnanswered() // The disk may be back before its refusals arrive.
		}
		p.beginGenerationIfLeftBehind()
	case !hasOurs:
		d.forgetAcks()
	default:
		d.newCurrentFor(lacking, d.uuidForPeersLostDisk(), d.tellUUIDs)
	}
}

// beginGenerationForDisklessPrimary begins a generation if the peer is a Primary without a disk, whose writes therefore
// reach only our disk. A peer that has just connected may still refuse our data, so the caller waits until it says that
// it is Connected.
func (p *PeerDevice) beginGenerationForDisklessPrimary(promoted bool) {
	d, n := p.dev, p.conn
	if n.role == state.Primary && p.disk < state.Inconsistent && d.disk == state.UpToDate && d.peerHasOurs() && n.usable() {
		next := d.uuidForPeersLostDisk()
		if promoted { // The peer had no disk before its promotion either.
			next = d.c.random()
			if n.knowsDrawnGenerations() {
				next = lostdisk.Drawn(d.gens.Current(), next)
			}
		}
		d.newCurrent(next, func() { p.sendUUIDs(0) })
	}
}

// uuidForPeersLostDisk returns the UUID for a new generation. If we begin it because a Primary has lost its disk,
// it is the UUID that this Primary expects. Otherwise it is random.
func (d *Device) uuidForPeersLostDisk() uint64 {
	for _, p := range d.peerDevices() {
		if p != nil && p.established() && p.conn.role == state.Primary && p.disk < state.Inconsistent && d.c.role != state.Primary {
			return lostdisk.Peers(d.gens.Current())
		}
	}
	return d.c.random()
}

// uuidAfterOwnLostDisk returns the UUID for a new generation of a node that goes on alone. If our disk was detached and
// has missed no write, that UUID wins against the generation which the peer began when we lost the disk. Otherwise it
// is random.
func (d *Device) uuidAfterOwnLostDisk() uint64 {
	if next, ok := d.gens.AfterReturn(); ok {
		return next
	}
	return d.c.random()
}

// promotedAlone is called after our promotion in a pair. When the peer was a Primary that lost its disk, we have begun
// a generation with a UUID that the peer recognises as holding only its own writes. If we now go on without that peer,
// this function gives us another current UUID, so that the peer does not mistake our new writes for its own.
func (d *Device) promotedAlone() {
	for _, p := range d.peerDevices() {
		if p != nil {
			p.untouchedSinceResync = false
		}
	}
	begun := func(g *uuid.Gen) bool { return lostdisk.IsPeers(g.Current, g.Bitmap) }
	p := d.connectedPeer()
	if !d.store.IsOpen() || p != nil && (p.disk >= state.Inconsistent || p.conn.role == state.Primary) || !d.gens.Any(d.lacking(), begun) {
		return
	}
	d.gens.Adopt(d.c.random(), true)
	d.syncHeld(func(bool) { d.tellUUIDs() })
}

// discardFlag returns the flag discard-my-data if the changes on the disk that we attach do not count, whatever its
// meta data say. That is so if applications see a peer's data, and that peer had all of the disk's data when we gave
// the disk up. Only an administrator may discard the data of any other disk.
//
// The flag lets the receiver's data win even if they are older than ours. So only a peer that has the data which
// applications see gets it.
func (p *PeerDevice) discardFlag() uuid.Flags {
	d := p.dev
	if p.disk != state.UpToDate {
		return 0
	}
	if d.c.inUse() && d.gens.IsHandedOnAndPassed() {
		return uuid.FlagDiscardMyData
	}
	return 0
}

// claimBitmap gives the volume a bitmap UUID toward a peer of our own generation that has dirty bits, such as those of
// new space. That makes us the source in the next handshake, if the connection breaks before the bits are resynced.
func (p *PeerDevice) claimBitmap() { p.claimBitmapFrom(state.Consistent) }

// claimBitmapFrom is claimBitmap for a disk that has at least the given state.
func (p *PeerDevice) claimBitmapFrom(least state.Disk) {
	if d := p.dev; d.shownDisk() >= least && p.gen().Bitmap == 0 && !d.c.isCluster() {
		d.gens.Claim(int(p.conn.peer), d.c.random())
		d.store.Sync(nil)
	}
}

// claimMissed gives a bitmap UUID to each peer that has missed writes but still has our generation. A Primary
// calls it before it is demoted or its engine ends. The peer may have missed writes because we are Ahead, or
// because it refused them and the news of its failed disk is still on its way. Only a Primary would begin a
// new generation on that news. A disk that is being attached is left out, because its bits have another
// origin.
func (c *Core) claimMissed() {
	for _, d := range c.vols {
		for _, p := range d.peerDevices() {
			if p != nil && d.disk != state.Negotiating && (p.repl == state.Ahead || p.repl == state.Established && p.weight() > 0) {
				p.claimBitmap()
				d.grewFrom = 0 // The bits may now stand for missed writes, and not only for new space.
			}
		}
	}
}

// fullSyncLost preserves a full sync of the peer that never began, by giving its bits a bitmap UUID. The next
// handshake then finds them.
func (p *PeerDevice) fullSyncLost() {
	if d := p.dev; d.store.IsOpen() && !d.gens.IsDue() && p.gen().Bitmap == 0 {
		d.gens.StartSource(int(p.conn.peer), d.c.random())
		d.store.GenerationsChanged()
	}
}
