package replication

import (
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file groups our own writes into epochs, and ends each epoch with a barrier (P_BARRIER). A peer answers the
// barrier when all writes of the epoch are on stable storage, and only then do they leave the transfer log. So a
// barrier both orders writes and does the work of a flush on the peer. receiver_epoch.go has the epochs that we
// receive.

// startEpoch closes the current epoch if it has writes, and has its barrier sent at once, so that the peers
// soon report it as stable. Mirrors start_new_tl_epoch.
func (c *Core) startEpoch() {
	c.epoch.urgent = true
	c.nextEpoch()
}

// nextEpoch closes the current epoch if it has writes. Its barrier may be delayed.
func (c *Core) nextEpoch() {
	if c.epoch.writes == 0 {
		return
	}
	c.epoch.writes, c.epoch.until = 0, 0
	c.epoch.number++
}

// countInEpoch adds a write to the current epoch, and closes the epoch if it is full.
func (c *Core) countInEpoch(r *Request) {
	r.epoch = c.epoch.number
	c.tag9(r)
	c.owePeerAck(r)
	c.epoch.writes++
	if c.epoch.writes == 1 && !c.epochPerAnswer() {
		c.epoch.began, c.epoch.until, c.epoch.unfolded = c.now, c.now+epochLifetime, 0
	}
	limit := uint32(requestsKept / 2)
	for _, n := range c.connections() {
		if n != nil {
			limit = min(limit, max(n.net.MaxEpochSize, 1))
		}
	}
	if c.epoch.writes >= limit {
		c.startEpoch()
	}
}

// enterEpoch notes that the next packet belongs to the given epoch, and first sends the barrier of the epoch before.
func (n *Connection) enterEpoch(number uint32, isWrite bool) {
	if b := n.session.Enter(number, isWrite); b.IsDue {
		n.sendBarrier(b.Epoch)
	}
}

func (n *Connection) sendBarrier(epoch uint32) {
	p := n.send(wire.Data)
	p.Packet = wire.Packet{Code: wire.PBarrier, Barrier: swap32(epoch)}
}

// swap32 reverses the bytes of a barrier's number. A kernel on a little-endian machine sends the number in
// that order, and the peer treats it as opaque.
func swap32(v uint32) uint32 {
	return v>>24 | v>>8&0xff00 | v<<8&0xff0000 | v<<24
}

// This part decides when an epoch ends and when its barrier is sent.
//
// A barrier that nobody waits for is delayed until the next write and travels with it. Its ack likewise
// travels with the next write ack. So one write at a time costs one packet in each direction, not two.
// (DRBD's worker sends the barrier whenever it has nothing else to do.) The only effect of the delay is that
// the peer is later in reporting as stable a write that was answered long before. Until then the request
// stays in the transfer log, and its extents stay in the activity log.

// barrierDelay is the longest delay of a barrier or its ack, in ns. flushBarrierDelay is the shorter limit after a
// flush: what is stable here should soon be stable on the peer too, even if its disk has a cache and ours has none.
const (
	barrierDelay      = 2e6
	flushBarrierDelay = 5e5
)

// closeEpochs sends the barriers that are due. An epoch other than the current one has no writes left to
// send, so it may be closed.
func (c *Core) closeEpochs() {
	if c.epoch.until != 0 && c.now >= c.epoch.until {
		c.nextEpoch()
	}
	c.wake(c.epoch.until)
	rest := !c.barriersAreUrgent()
	c.epoch.urgent = false
	for _, n := range c.connections() {
		if n == nil || !n.session.Lags(c.epoch.number) || !n.usable() {
			continue
		}
		if rest && n.session.OwesBarrier(c.epoch.number) && !n.net.TwoPrimaries {
			if until := n.session.DelayBarrier(c.now + barrierDelay); c.now < until {
				c.wake(until)
				continue
			}
		}
		if b := n.session.CatchUp(c.epoch.number); b.IsDue {
			n.sendBarrier(b.Epoch)
		}
	}
}

// flushEpoch closes the current epoch for an application's flush that does not wait for the peers.
func (c *Core) flushEpoch() {
	c.nextEpoch()
	end := c.now + flushBarrierDelay
	for _, n := range c.connections() {
		if n != nil && n.oldest.some {
			n.session.FlushAnswered()
		}
		if n != nil && n.session.OwesBarrier(c.epoch.number) {
			n.session.HurryBarrier(end)
		}
	}
}

// epochLifetime is how long an epoch stays open, in ns, if only a flush would end it and it is not folded
// (request_log_fold.go). Its writes keep their places in the transfer log that long. The time is not shorter because a
// kernel peer holds back the next writes while its disk flushes.
const epochLifetime = 1e8

// endEpochAtAnswer ends the epoch of a write that is being answered, if the application may count on the peers doing
// its next writes only after this one. An epoch without a timer also ends, because nothing else would end it.
func (c *Core) endEpochAtAnswer(r *Request) {
	if r.epoch == c.epoch.number && (c.epoch.until == 0 || c.epochPerAnswer() || r.fua && !c.flushWaits()) {
		c.nextEpoch()
	}
}

// epochPerAnswer reports whether an epoch ends as soon as one of its writes is answered. That is DRBD's rule,
// because an application's later writes may depend on the answered one.
//
// With one Primary the rule is seldom needed, because a disk with a volatile cache promises an order only at a flush
// and at FUA. Under protocol C the peer has done a write before anything that depends on it is sent. There an epoch
// ends with a flush instead, and the flush returns when the peers have the epoch on stable storage too. Under A and B it
// also ends with the answer to a write with FUA, and the peer begins no epoch before the last one is stable.
func (c *Core) epochPerAnswer() bool {
	if c.cfg.LocalFlush {
		return true
	}
	for _, n := range c.connections() {
		if n == nil || !n.usable() {
			continue
		}
		if n.net.TwoPrimaries || n.net.Protocol != ProtocolC && (!n.ordersOverlappingWrites() || c.hasDiskWithoutCache()) {
			return true
		}
	}
	return false
}

// hasDiskWithoutCache reports whether one of our disks makes each write stable at once. An administrator who knows that
// may have turned off the flushes of a file system, which then counts on the order of all answered writes.
func (c *Core) hasDiskWithoutCache() bool {
	for _, d := range c.vols {
		if d.disk >= state.Inconsistent && !d.caches() {
			return true
		}
	}
	return false
}

// unordered reports whether the peer may do the next write before earlier epochs are stable. It may if it has
// done every write and every flush that we have answered to applications.
func (n *Connection) unordered() bool {
	return n.c.epoch.until != 0 && n.net.Protocol == ProtocolC && !n.session.OwesFlush() && n.takesUnorderedWrites()
}

// endEpochForRoom ends the current epoch because its writes hold something that other requests wait for: extents
// of the activity log, or places in the transfer log.
func (c *Core) endEpochForRoom() {
	if !c.epochPerAnswer() {
		c.startEpoch()
	}
}

// barriersAreUrgent reports whether barriers must be sent without delay, because something waits or may wait for their
// acks: a flush, an administrator's command, or writes for which there is no room. It is also true if every
// answer ends an epoch and our disk has a volatile cache. The peer's disk then usually has one too, and its
// next write waits for a flush that should begin early.
func (c *Core) barriersAreUrgent() bool {
	if c.epoch.urgent || len(c.waiters) > 0 || c.suspended() {
		return true
	}
	for _, d := range c.vols {
		if !d.admission.empty() || d.mustFlush() && c.epochPerAnswer() {
			return true
		}
	}
	return false
}

// finishSoon finishes the epoch that the peer's barrier has closed, either at once or together with the
// writes that follow the barrier.
func (q *recvEpochs) finishSoon() {
	if q.conn.net.Protocol != ProtocolC || q.anyFlush() {
		q.finish() // Later writes wait for this epoch.
		return
	}
	if q.due == 0 {
		q.due = q.conn.c.now + barrierDelay
	}
}

// timer finishes the delayed epochs when their time is up, or when no write is in progress whose ack their
// barrier ack could travel with. It returns the next deadline, or 0.
func (q *recvEpochs) timer() int64 {
	if q.due != 0 && (q.conn.c.now >= q.due || !q.writing()) {
		q.finish()
	}
	return q.due
}

// writing reports whether a write of the open epoch is in progress.
func (q *recvEpochs) writing() bool { return q.at(q.open()).active > 0 }
