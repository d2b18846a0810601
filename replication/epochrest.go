package replication

// A barrier for which nobody waits rests until the next write, which takes it
// along, and so does its ack until the next write ack: one write at a time costs
// one packet each way, not two. DRBD's worker sends the barrier when it has
// nothing else to do.
//
// What is late is only when the peer reports stable what was answered long
// before: the request stays in the transfer log, its extents in the activity log.

// epochRest is how long they rest at most, in ns; flushRest after a flush: the peer is
// to have stable soon what is stable here, if its disk has a cache and ours has none.
const (
	epochRest = 2e6
	flushRest = 5e5
)

// closeEpochs sends the barriers that are due: nothing more is to be sent of an
// epoch that is not the current one.
func (c *Core) closeEpochs() {
	if c.epoch.until != 0 && c.now >= c.epoch.until {
		c.nextEpoch()
	}
	c.wake(c.epoch.until)
	rest := !c.hurries()
	c.epoch.urgent = false
	for _, n := range c.connections() {
		if n == nil || !n.out.seenWrite || n.out.number == c.epoch.number || !n.usable() {
			continue
		}
		if rest && n.out.writes > 0 && !n.net.TwoPrimaries && n.rests() {
			continue
		}
		n.barrier()
		n.out.number = c.epoch.number
	}
}

// rests tells whether the barrier of a connection may wait, and for how long.
func (n *Connection) rests() bool {
	c := n.c
	if n.out.until == 0 {
		n.out.until = c.now + epochRest
	}
	if c.now >= n.out.until {
		return false
	}
	c.wake(n.out.until)
	return true
}

// flushEpoch is startEpoch for a flush of applications, which does not wait for the
// peers.
func (c *Core) flushEpoch() {
	c.nextEpoch()
	end := c.now + flushRest
	for _, n := range c.connections() {
		if n != nil && n.oldest.some {
			n.out.hasty, n.out.hastyAt = true, n.out.number
		}
		if n != nil && n.out.writes > 0 && n.out.number != c.epoch.number {
			if n.out.until == 0 || n.out.until > end {
				n.out.until = end
			}
		}
	}
}

// epochLife is how long an epoch that is not folded is open where only a flush ends it, in ns. Its writes
// keep their places in the transfer log; a kernel's next writes wait while its disk flushes.
const epochLife = 1e8

// epochPerAnswer tells whether an epoch ends as soon as a write of it is answered, which is
// DRBD's rule: what applications write then may depend on it. But a disk with a volatile cache
// promises an order at a flush alone, and under protocol C a peer has a write on its disk
// before anything that depends on it is sent. So there an epoch ends with a flush, and that
// returns when the peers have it on stable storage, too.
func (c *Core) epochPerAnswer() bool {
	if c.cfg.LocalFlush {
		return true
	}
	for _, n := range c.connections() {
		if n != nil && n.usable() && (n.net.Protocol != ProtocolC || n.net.TwoPrimaries) {
			return true
		}
	}
	return false
}

// unordered tells whether the peer may do the next write before earlier epochs are stable: it has done
// each flush that applications were told of.
func (n *Connection) unordered() bool { return n.c.epoch.until != 0 && !n.out.hasty && n.ours() }

// endAnswered ends the epoch whose writes have what others wait for: extents of the activity
// log, places in the transfer log.
func (c *Core) endAnswered() {
	if !c.epochPerAnswer() {
		c.startEpoch()
	}
}

// hurries tells whether something waits for barrier acks, or may: a flush, an
// administrator, writes for which there is no room. Where our disks have a volatile
// cache so have those of the peer, as a rule, and its next write waits for a flush
// that had better begin early.
func (c *Core) hurries() bool {
	if c.epoch.urgent || len(c.waiters) > 0 || c.suspended() {
		return true
	}
	for _, d := range c.vols {
		if !d.door.empty() || d.mustFlush() && c.epochPerAnswer() {
			return true
		}
	}
	return false
}

// finishSoon finishes what the peer's barrier closed: at once, or together with the
// writes that came behind it.
func (q *recvEpochs) finishSoon() {
	if q.conn.net.Protocol != ProtocolC || q.anyFlush() {
		q.finish() // later writes wait for it
		return
	}
	if q.due == 0 {
		q.due = q.conn.c.now + epochRest
	}
}

// timer finishes epochs that have rested, or that no write is to take along; it
// returns when it wants to look again.
func (q *recvEpochs) timer() int64 {
	if q.due != 0 && (q.conn.c.now >= q.due || !q.writing()) {
		q.finish()
	}
	return q.due
}

// writing tells whether a write of the open epoch is under way.
func (q *recvEpochs) writing() bool { return q.at(q.open()).active > 0 }
