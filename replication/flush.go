package replication

import "github.com/urbd/urbd/replication/state"

// submitFlush makes everything that was completed durable here, and closes the
// epoch so that the peers do the same before they report the barrier. Where our disk
// is not the one that counts, missing or being synchronised, their barrier ack is the answer.
// Of two Primaries it is part of the answer: if both crash, the data of either may win. So it
// is under protocol C.
func (c *Core) submitFlush(r *Request) {
	d := r.dev
	if r.theirs = d.disk < state.UpToDate; r.theirs {
		c.submitFlushRemote(r)
		return
	}
	if !d.besidePrimary() && !c.flushWaits() {
		c.flushEpoch()
	} else if c.flushRemote(r) {
		c.startEpoch()
	}
	if d.mustFlush() && !d.cache.empty() {
		r.local |= localPending
		d.cache.flushes()
		d.localIO(r, OpFlush, false)
		return
	}
	r.local |= localOK | localCompleted
	c.settle(r)
}

// flushWaits tells whether a flush is to be stable on the peers when it returns.
func (c *Core) flushWaits() bool {
	for _, n := range c.connections() {
		if n != nil && n.usable() && n.net.Protocol != ProtocolC {
			return false
		}
	}
	return !c.cfg.LocalFlush
}

// mayWriteThrough tells whether a write with FUA leaves nothing to do for a flush that would wait for
// all disks otherwise.
func (d *Device) mayWriteThrough() bool {
	for _, n := range d.c.connections() {
		if n != nil && n.usable() && !n.acksStable() {
			return false
		}
	}
	return d.mustFlush() && d.c.flushWaits()
}

// acksStable tells whether a write that was answered had the peer's ack, which says if it is stable.
func (n *Connection) acksStable() bool {
	return n.ours() && n.net.Protocol == ProtocolC && !n.net.TwoPrimaries
}

// besidePrimary tells whether a peer is Primary, too.
func (d *Device) besidePrimary() bool {
	p := d.upToDatePeer()
	return p != nil && p.conn.role == state.Primary
}

// submitFlushRemote is a flush of a volume without good data here: only the peers
// can say that it is done. What a resync writes is flushed at its end.
func (c *Core) submitFlushRemote(r *Request) {
	switch {
	case c.flushRemote(r):
		r.local |= localCompleted
		c.startEpoch()
	case r.dev.upToDatePeer() != nil: // everything is stable there
		r.local |= localCompleted
		r.good = true
		c.settle(r)
	default:
		c.noData(r)
	}
}

// flushRemote puts an empty flush behind the writes that peers have not reported stable:
// each of them answers it with the last of those. It returns false if there are none.
func (c *Core) flushRemote(r *Request) bool {
	waits := false
	for i, n := range c.connections() {
		if n == nil || !n.usable() || n.acksStable() && !n.out.cached || !c.tl.unstable(n) {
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
