package replication

import (
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file is the life of a request from its first packet to its end.

// mod applies an event to the part of a request that concerns a peer.
func (c *Core) mod(r *Request, p *PeerDevice, ev reqEvent) {
	s := &r.net[p.conn.idx]
	rule := &reqRules[ev]
	if rule.need != 0 && *s&rule.need == 0 {
		return
	}
	was := *s
	c.cfg.Seen.request(ev, was)
	*s = *s&^rule.clear | rule.set
	c.modSpecial(r, p, ev, was)
	p.count(r, was, *s)
	if was&netOK == 0 && *s&netOK != 0 && (p.disk == state.UpToDate || ev == dataReceived) {
		r.good = true
	}
	if was.onItsWay() && *s&netOK == 0 {
		r.good = false
	}
	if ev == toBeSentWrite || ev == toBeSentRead || ev == queueForSendOOS {
		return // not submitted as a whole yet
	}
	if ev == negAcked && r.op == OpRead {
		*s |= netDone
	}
	c.settle(r)
}

// modSpecial is what a table of bits can't say.
func (c *Core) modSpecial(r *Request, p *PeerDevice, ev reqEvent, was rq) {
	s := &r.net[p.conn.idx]
	switch ev {
	case toBeSentWrite:
		*s |= p.expectedAck(r)
	case handedOverToNetwork:
		if was&netPending != 0 && r.isWrite() && *s&(expRecvAck|expWriteAck) == 0 {
			*s = *s&^netPending | netOK // protocol A: TCP has it, that is enough
		}
	case postponeWrite:
		r.local |= postponed
	case negAcked:
		p.refused(r)
		p.missed(r)
	case connectionLostWhilePending:
		if was&netDone != 0 {
			*s = was // it was done before
			return
		}
		p.missed(r)
	case barrierAcked:
		if was&netPending != 0 {
			*s = *s&^netPending | netOK // an empty flush, which waited for just this
		}
	}
}

// expectedAck says which ack a write waits for: by protocol, or a write ack
// where the data may not be anywhere else.
func (p *PeerDevice) expectedAck(r *Request) rq {
	switch {
	case p.conn.net.Protocol == ProtocolC || p.repl.MaySetInSync() || r.dev.disk < state.UpToDate:
		return expWriteAck
	case p.conn.net.Protocol == ProtocolB:
		return expRecvAck
	}
	return 0
}

// missed marks a write dirty that the peer, or our own disk, does not have.
func (p *PeerDevice) missed(r *Request) {
	p.missedFolded(r)
	if d := p.dev; d.c.cluster.is && r.isWrite() {
		p.lacked(d.place.stamp.At)
		// It was answered, and the peer may have lost it. If no generation may begin, as after
		// secondary --force, our disk goes first within this one, like a crashed Primary's.
		if r.done && !d.awaitsTurn() && d.newUUID && p.conn.net.Protocol != ProtocolC && d.disk == state.UpToDate {
			d.crashed = true
		}
	}
	switch {
	case !r.isWrite():
	case p.conn.usable() && p.wantsOutOfSync():
		p.sendOutOfSync(r) // kept while I/O was suspended; our bitmap may be on its way already
	default:
		p.setOutOfSync(r.sector, r.sectors())
	}
}

// count keeps the figures of status and the ack timeout.
func (p *PeerDevice) count(r *Request, was, is rq) {
	switch {
	case was&netPending == 0 && is&netPending != 0:
		p.pending++
		p.conn.waitAck()
	case was&netPending != 0 && is&netPending == 0:
		p.pending--
		p.conn.gotAck()
		if is.inFlight() && is&ackedStable == 0 {
			p.conn.out.mayCache(r.epoch)
		}
	}
	switch {
	case !was.inFlight() && is.inFlight():
		p.inFlight += r.sectors()
		p.conn.oldest.owes(r)
	case was.inFlight() && !is.inFlight():
		p.inFlight -= r.sectors()
		p.conn.oldest.spares(r)
	}
}

// forgetNet makes a request one that went to no peer: it starts anew.
func (r *Request) forgetNet() {
	for i, p := range r.dev.pds() {
		if p != nil && r.net[i] != 0 {
			p.count(r, r.net[i]&^netPending, 0)
		}
	}
	r.net = [MaxPeers]rq{}
}

// settle completes a request to ublk as soon as it may, and ends its life when
// nothing of it is left. Mirrors drbd_req_complete and drbd_req_destroy.
func (c *Core) settle(r *Request) {
	if !r.done && !c.maySettle(r) {
		return
	}
	if !r.done {
		if !c.complete(r) {
			return
		}
	}
	for i := range c.connections() {
		if r.net[i]&netMask != 0 && r.net[i]&netDone == 0 {
			return
		}
	}
	c.destroy(r)
}

// maySettle tells whether the answer to ublk is known.
func (c *Core) maySettle(r *Request) bool {
	if r.local&localPending != 0 && r.local&localAborted == 0 || r.local&postponed != 0 {
		return false
	}
	for i := range c.connections() {
		if r.net[i]&(netQueued|netPending|completionSusp) != 0 || r.local&localOK == 0 && r.net[i].onItsWay() {
			return false
		}
	}
	return true
}

// complete answers ublk. It returns false if the request was started again, or
// has to wait for the superblock.
func (c *Core) complete(r *Request) bool {
	if c.failIO && r.frozen || c.failsWithoutQuorum() && r.op != OpRead { // the others may go on without it
		if r.errno = errIO; c.owed(r) {
			c.nextEpoch()
		}
		c.answer(r)
		return true
	}
	d, all := r.dev, r.local&localOK != 0
	mine := all && d.disk == state.UpToDate
	ok := mine || r.good
	all = all && !r.lacked
	for i := range c.connections() {
		if r.net[i]&netMask != 0 && r.net[i]&netOK == 0 {
			all = false
		}
	}
	if r.op == OpRead {
		ok = ok || r.local&localOK != 0 // of what is clean in a disk that is being synchronised
	}
	if !ok && r.op == OpRead {
		return c.retryRead(r)
	}
	if c.cluster.is && r.op != OpRead && (!ok || !all && d.newUUID && !d.goesOn()) {
		if ok = false; !c.failIO && (c.suspended() || d.place.closed) {
			c.backToDoor(r) // it is sent again, to those who are there then
			return false
		}
	}
	if !ok && c.mayStartAnew(r) {
		return false
	}
	if ok && !all && r.op != OpRead && d.generationDue() {
		r.hold = true
		return false
	}
	if !ok {
		r.errno = errIO
	}
	d.strayed = d.strayed || ok && r.isWrite() && !mine
	if r.isWrite() {
		c.clearSynced(r)
		if r.epoch == c.epoch.number && c.epochPerAnswer() {
			c.nextEpoch()
		}
	}
	c.answer(r)
	return true
}

// mayStartAnew has a write or flush that nobody could do wait for data, or,
// after it was kept while I/O was suspended, start again. It returns false if
// the request has failed.
func (c *Core) mayStartAnew(r *Request) bool {
	d := r.dev
	switch {
	case c.failIO:
		return false
	case c.waitsForData() && !d.hasData():
		c.noData(r)
	case r.frozen && d.hasData():
		c.backToDoor(r)
	case r.op == OpFlush && d.disk < state.UpToDate && d.upToDatePeer() != nil:
		c.backToDoor(r) // our disk failed to do it; the peer's counts now
	case r.theirs && d.disk == state.UpToDate:
		c.backToDoor(r) // they are gone; a resync has ended, and ours counts now
	default:
		return false
	}
	return true
}

// answer lists the completion for ublk.
func (c *Core) answer(r *Request) {
	r.done = true
	r.dev.upper--
	r.dev.pace.answered(c, r)
	c.kick = c.kick || len(c.waiters) > 0
	c.endInterval(r)
	buf := BufRef{}
	if r.buf != 0 {
		buf = BufRef{BufPeer, r.dev.vol, uint32(r.buf)}
		c.out.Free = append(c.out.Free, r.buf)
		r.buf = 0
	}
	if r.errno != 0 {
		buf = BufRef{}
	}
	c.out.Complete = append(c.out.Complete, Completion{r.dev.vol, r.tag, r.errno, buf})
}

// finish answers a request that never started.
func (c *Core) finish(r *Request) {
	if r.ahead {
		r.markUnrepeated()
	}
	c.answer(r)
	c.release(r)
	c.reqs.put(r)
}

// destroy ends the life of a request: its extents are let go. What a peer did
// not get was marked when that was known. Mirrors drbd_req_destroy.
func (c *Core) destroy(r *Request) {
	c.release(r)
	c.reqs.put(r)
}

// clearSynced clears the bits of a write that was part of a resync on all
// sides, as the peer did. No other write of the range can be under way yet.
func (c *Core) clearSynced(r *Request) {
	if r.local&localOK == 0 {
		return
	}
	for i, p := range r.dev.pds() {
		if p != nil && r.net[i]&(netOK|netSIS) == netOK|netSIS {
			p.setInSync(r.sector, r.sectors())
			p.rs.progress(p)
		}
	}
}

// endInterval lets others write to the range of a request. It is over when the
// request is completed, long before the peers have it on stable storage.
func (c *Core) endInterval(r *Request) {
	if r.active {
		r.active = false
		r.dev.active.Remove(r.iv)
		c.kick = true
	}
}

// release gives back what a request holds.
func (c *Core) release(r *Request) {
	c.endInterval(r)
	c.endFolded(r)
	c.endAL(r)
	if r.inTL {
		c.tl.remove(r)
		c.kick = c.kick || len(c.waiters) > 0
	}
}

// endAL lets the extents of a request go.
func (c *Core) endAL(r *Request) {
	if r.inAL {
		r.inAL = false
		if d := r.dev; d.al != nil {
			d.al.End(unit.ExtentOf(r.sector), unit.ExtentOf(r.end()-1))
		}
		c.kick = true
	}
}

// backToDoor lets a request wait and start anew: the retry of drbd_req.c. A write
// that a peer has counted in an epoch stays in the transfer log until that is
// reported, and another request takes its tag.
func (c *Core) backToDoor(r *Request) {
	d := r.dev
	if c.owed(r) && c.reqs.left() > 0 {
		r.keepNoMore()
		r = c.successor(r)
		if c.cluster.is {
			c.nextEpoch() // no answer may ever end it
		}
	}
	c.release(r)
	r.forgetNet()
	r.local, r.hold, r.frozen, r.good, r.alone, r.tries = 0, false, false, false, false, 0
	d.door.push(c, r)
	c.kick = true
}

// successor takes over the tag of a request that stays in the transfer log only
// because a peer counts it in its epoch.
func (c *Core) successor(r *Request) *Request {
	again := c.reqs.take()
	again.dev, again.tag, again.op, again.fua, again.may = r.dev, r.tag, r.op, r.fua, r.may
	again.sector, again.bytes, again.start = r.sector, r.bytes, r.start
	r.done = true
	c.endInterval(r)
	return again
}

// owed tells whether a peer that is there owes a barrier ack for a write.
func (c *Core) owed(r *Request) bool {
	if !r.inTL || !r.isWrite() {
		return false
	}
	for i, n := range c.connections() {
		if n != nil && n.usable() && r.sentTo(n) && r.net[i]&expBarrAck != 0 && r.net[i]&netDone == 0 {
			return true
		}
	}
	return false
}
