package replication

import "github.com/urbd/urbd/replication/state"

// This file handles the flush requests of applications. No packet stands for a flush. To flush a peer's disk we end the
// current epoch of writes (request_epoch.go), and the peer acknowledges the epoch's barrier when those writes are
// stable.

// submitFlush makes all completed writes durable on our disk, and closes the epoch so that the peers do the
// same before they ack the barrier. If our disk is missing or is being resynced, only the peers' barrier acks
// can make the flush succeed. With two Primaries the flush waits for our disk and for the acks, because the data
// of either node may win if both crash. The same holds under protocol C.
func (c *Core) submitFlush(r *Request) {
	d := r.dev
	r.leftToPeers = d.disk < state.UpToDate
	if r.leftToPeers {
		c.submitFlushRemote(r)
		return
	}
	if !d.besidePrimary() && !c.flushWaits() {
		c.flushEpoch()
	} else if c.flushRemote(r) {
		c.startEpoch()
	}
	if !d.flushLocally(r) {
		r.local |= localOK
		c.completeIfDone(r)
	}
}

// flushLocally hands a flush to our disk if that may have writes in its cache, and reports whether it did.
func (d *Device) flushLocally(r *Request) bool {
	if d.mustFlush() && !d.cache.empty() {
		r.local |= localPending
		d.cache.flushes()
		d.localIO(r, OpFlush, false)
		return true
	}
	r.local |= localCompleted
	return false
}

// flushWaits reports whether a flush must be stable on the peers before it returns.
func (c *Core) flushWaits() bool {
	for _, n := range c.connections() {
		if n != nil && n.usable() && n.net.Protocol != ProtocolC {
			return false
		}
	}
	return !c.cfg.LocalFlush
}

// mayWriteThrough reports whether giving a write FUA would leave no work for a following flush that would
// otherwise wait for all disks.
func (d *Device) mayWriteThrough() bool {
	anyCaches := d.mustFlush()
	for _, p := range d.peerDevices() {
		if p == nil || !p.conn.usable() {
			continue
		}
		if !p.conn.acksStable() {
			return false
		}
		anyCaches = anyCaches || p.hasCached
	}
	return anyCaches && d.c.flushWaits()
}

// acksStable reports whether every answered write has had this peer's ack, and that ack says whether the
// write is stable.
func (n *Connection) acksStable() bool {
	return n.tellsStableWrites() && n.net.Protocol == ProtocolC && !n.net.TwoPrimaries
}

// besidePrimary reports whether a peer with UpToDate data is Primary too. A disk that is about to be detached counts,
// because it may still win after a crash of both nodes.
func (d *Device) besidePrimary() bool {
	for _, p := range d.peerDevices() {
		if p != nil && p.established() && p.isGoodCopy() && p.conn.role == state.Primary {
			return true
		}
	}
	return false
}

// submitFlushRemote handles a flush on a volume that has no UpToDate disk here, so only the peers can
// complete it. Our disk is flushed all the same: the last flush of its resync may have begun already, and after a
// power cut the UpToDate disk of a Primary overwrites the others.
func (c *Core) submitFlushRemote(r *Request) {
	switch {
	case c.flushRemote(r):
		// A good disk that the flush need not wait for has all writes on stable storage already.
		r.peerHasIt = r.dev.anyMember(func(p *PeerDevice) bool { return p.isGoodCopy() && !p.leaving && r.net[p.conn.idx] == 0 })
		r.dev.flushLocally(r)
		c.startEpoch()
	case r.dev.upToDatePeer() != nil: // The peer has all writes on stable storage already.
		if r.dev.flushLocally(r) {
			c.tl.push(r) // A new generation may become due meanwhile, and looks there for the requests that wait for it.
		}
		r.peerHasIt = true
		c.completeIfDone(r)
	default:
		c.noData(r)
	}
}

// flushRemote puts the flush into the transfer log, behind the writes that peers have not yet reported as
// stable. Each such peer's barrier ack for the last of those writes also answers the flush. It returns false
// if there are no such writes.
func (c *Core) flushRemote(r *Request) bool {
	waits := false
	for i, n := range c.connections() {
		if n == nil || !n.usable() || n.acksStable() && !n.session.MayCacheWrites() || !c.tl.unstable(n) {
			continue
		}
		r.net[i] = netPending | expBarrAck
		r.dev.peers[i].count(r, 0, r.net[i])
		waits = true
	}
	if waits {
		c.tl.push(r)
	}
	return waits
}

// This part tracks when a flush has nothing to do.

// diskCache is what we know about the volatile cache of a backing device. The zero value assumes that the
// cache is dirty.
type diskCache struct {
	clean    bool   // Since the last application flush began, only writes with FUA have completed.
	failed   bool   // A flush has failed since the disk was attached, so the cache may have been lost.
	flushing uint32 // How many application flushes are in progress.
}

// empty reports whether everything that the disk has completed is stable.
func (c *diskCache) empty() bool { return c.clean && c.flushing == 0 }

func (c *diskCache) dirtied() { c.clean = false }

// flushes notes that an application's flush begins.
func (c *diskCache) flushes() {
	c.clean = true
	c.flushing++
}

// done notes that a request's I/O on the disk has ended.
func (c *diskCache) done(r *Request, ok bool) {
	if r.op == OpFlush {
		c.flushing--
	}
	if !ok || r.isWrite() && !(r.op == OpWrite && r.fua) {
		c.dirtied()
	}
}
