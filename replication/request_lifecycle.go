package replication

import (
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file follows a request from its first packet to its end: it applies the peers' answers, decides when and how
// ublk is answered, and frees the request.
//
// A request has a set of state bits for our disk and one for each peer (request.go). It is completed, or answered, when
// its result is known. A write stays in the transfer log after that, until each peer has reported it stable or is known
// to lack it. If a peer lacks a write, the answer may first have to wait for a new data generation.

// mod applies an event to the state that a request has toward one peer, and completes or frees the request
// if that is now possible. Mirrors __req_mod.
func (c *Core) mod(r *Request, p *PeerDevice, ev reqEvent) {
	s := &r.net[p.conn.idx]
	rule := &reqRules[ev]
	if rule.need != 0 && *s&rule.need == 0 {
		return
	}
	was := *s
	c.cfg.Coverage.request(ev, was)
	*s = *s&^rule.clear | rule.set
	c.modSpecial(r, p, ev, was)
	p.count(r, was, *s)
	if was&netOK == 0 && *s&netOK != 0 && (p.isGoodCopy() || ev == dataReceived) {
		r.peerHasIt = true
	}
	if was.onItsWay() && *s&netOK == 0 {
		r.peerHasIt = false
	}
	if ev == toBeSentWrite || ev == toBeSentRead || ev == queueForSendOOS {
		return // The request may not have been submitted to all peers and the disk yet.
	}
	if ev == negAcked && r.op == OpRead {
		*s |= netDone
	}
	if r.wasRefused {
		c.mayProceed = true // Its retry may wait for this packet to leave the send queue.
	}
	c.completeIfDone(r)
}

// modSpecial makes the changes that the table reqRules cannot express.
func (c *Core) modSpecial(r *Request, p *PeerDevice, ev reqEvent, was rq) {
	s := &r.net[p.conn.idx]
	switch ev {
	case toBeSentWrite:
		*s |= p.expectedAck(r)
	case handedOverToNetwork:
		if was&netPending != 0 && r.isWrite() && *s&(expRecvAck|expWriteAck) == 0 {
			*s = *s&^netPending | netOK // Under protocol A it is enough that TCP has the write.
		}
	case postponeWrite:
		r.local |= postponed
	case negAcked:
		if r.op != OpRead { // A disk that waits for new space refuses reads, and still has every write.
			p.dev.keepGrowingCopies(^p.conn.node())
		}
		p.refused(r)
		p.missed(r)
	case connectionLostWhilePending:
		if was&netDone != 0 {
			*s = was // The peer had finished with the request before.
			return
		}
		p.missed(r)
	case barrierAcked:
		if was&netPending != 0 {
			*s = *s&^netPending | netOK // This is an empty flush, which waited only for the barrier.
		}
	}
}

// expectedAck returns the ack that a write waits for. The protocol decides, except that a write ack is
// needed during a resync, and whenever our own disk is not UpToDate.
func (p *PeerDevice) expectedAck(r *Request) rq {
	switch {
	case p.conn.net.Protocol == ProtocolC || p.repl.MaySetInSync() || r.dev.disk < state.UpToDate:
		return expWriteAck
	case p.conn.net.Protocol == ProtocolB:
		return expRecvAck
	}
	return 0
}

// missed marks a write dirty toward a peer that does not have it, or may not have it.
func (p *PeerDevice) missed(r *Request) {
	p.missedFolded(r)
	if r.isWrite() && r.active {
		p.traffic.Overtake(r.span())
		p.rs.TargetMissedWrite()
	}
	if d := p.dev; d.c.isCluster() && r.isWrite() {
		p.noteMissedWrite(d.cluster.stamp.At)
		// If the write was already answered, the peer may have lost an answered write. Normally a new
		// generation records that. If none may begin, as after secondary --force, our disk has to win within
		// this generation, like that of a crashed Primary.
		if r.done && !d.beginGenerationIfDue() && d.gens.IsDue() && p.conn.net.Protocol != ProtocolC && d.disk == state.UpToDate {
			d.crashed = true
		}
	}
	switch {
	case !r.isWrite():
	case p.conn.usable() && p.wantsOutOfSync():
		p.sendOutOfSync(r) // The write was kept while I/O was suspended, and our bitmap may have been sent.
	default:
		p.setOutOfSync(r.sector, r.sectors())
	}
}

// count updates the counters of status and the ack timeout after a request's state toward the peer has
// changed from was to is.
func (p *PeerDevice) count(r *Request, was, is rq) {
	switch {
	case was&netPending == 0 && is&netPending != 0:
		p.pending++
		p.conn.waitAck()
	case was&netPending != 0 && is&netPending == 0:
		p.pending--
		p.finished++
		p.conn.gotAck()
		if is.inFlight() && is&ackedStable == 0 {
			p.conn.session.WriteDone(r.epoch)
			p.hasCached = true
		}
	}
	switch {
	case !was.inFlight() && is.inFlight():
		p.inFlight += r.sectors()
		p.conn.oldest.addWrite(r)
	case was.inFlight() && !is.inFlight():
		p.inFlight -= r.sectors()
		p.conn.oldest.removeWrite(r)
	}
}

// forgetNet resets the request's state toward all peers, so that it can start again.
func (r *Request) forgetNet() {
	for i, p := range r.dev.peerDevices() {
		if p != nil && r.net[i] != 0 {
			p.count(r, r.net[i]&^netPending, 0)
		}
	}
	r.net = [MaxPeers]rq{}
}

// completeIfDone completes a request to ublk if its result is known, and frees it if all peers have finished with it
// too. Mirrors drbd_req_complete and drbd_req_destroy.
func (c *Core) completeIfDone(r *Request) {
	if !r.done && !c.resultIsKnown(r) {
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

// resultIsKnown reports whether the result of a request is known, so that ublk can be answered.
func (c *Core) resultIsKnown(r *Request) bool {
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

// complete decides the result of a request and answers ublk. It returns false if the request was started
// again, or has to wait for a new generation or for the superblock.
func (c *Core) complete(r *Request) bool {
	// The other nodes may go on without this write, so it must not succeed.
	if r.mustFail || c.failIO && r.frozen || c.failsWithoutQuorum() && r.op != OpRead {
		r.errno = errIO
		if c.owesBarrierAck(r) {
			c.nextEpoch()
		}
		c.answer(r)
		return true
	}
	// ok says that an UpToDate disk has done the request, ours (mine) or a peer's. all says that our disk and every
	// peer that it was sent to have done it.
	d, doneHere := r.dev, r.local&localOK != 0 && !r.leftToPeers
	mine := doneHere && d.disk == state.UpToDate
	ok := mine || r.peerHasIt
	all := doneHere && !r.lacked
	for i := range c.connections() {
		if r.net[i]&netMask != 0 && r.net[i]&netOK == 0 {
			all = false
		}
	}
	if r.op == OpRead {
		ok = ok || r.local&localOK != 0 // A disk that is being synchronised serves reads of its clean blocks.
	}
	if !ok && r.op == OpRead {
		return c.retryRead(r)
	}
	// In a cluster, a write also fails if it needs a new generation that we may not begin.
	if c.isCluster() && r.op != OpRead && (!ok || !all && d.gens.IsDue() && !d.mayGoOnAlone()) {
		ok = false
		if !c.failIO && (c.suspended() || d.cluster.awaitsFollowers) {
			c.requeue(r) // The write is sent again later, to the peers that are there then.
			return false
		}
	}
	// The peer of a pair must first have stored that our lost disk is behind; see generation_left_behind.go.
	if ok && !doneHere && r.op != OpRead && d.lacksLeftBehindAck() {
		ok = false
		if d.leftBehindAckMayCome() {
			d.holdForLeftBehindAck(r)
			return false
		}
	}
	if !ok && c.tryStartAnew(r) {
		return false
	}
	if ok && !all && r.op != OpRead && d.beginGenerationForLackedWrite() {
		r.hold = true
		return false
	}
	if ok && !all && r.isWrite() && c.isCluster() && r.isLackedByGoodDisk() {
		ok = false
		if !c.failIO {
			c.requeue(r)
			return false
		}
	}
	if !ok || r.op == OpFlush && !d.confirmFlush(r) {
		r.errno = errIO
	}
	if ok && r.isWrite() && !mine && !r.isOnLostDisk() {
		d.gens.DiskMissedWrite()
	}
	if r.isWrite() {
		if ok && !r.peerHasIt {
			d.noteWriteWithoutPeer(r)
		}
		c.clearSynced(r)
		c.endEpochAtAnswer(r)
	}
	c.answer(r)
	return true
}

// isOnLostDisk reports whether our disk had done the write before we gave the disk up. A Negotiating disk gets no
// writes, so a write that it has done must date from before it was detached.
//
// Such a write does not count as completed without our disk. We would otherwise refuse that disk at its next attach,
// although it may be the only consistent one, for example while a resize has made the others Inconsistent (guarantee
// Convergence).
func (r *Request) isOnLostDisk() bool { return r.local&localOK != 0 && r.dev.disk <= state.Negotiating }

// isLackedByGoodDisk reports whether a disk is UpToDate although it has not done the write. The write must then be
// repeated before it is answered, because the new generation has not left that disk behind (rule NewGeneration). This
// happens if two Primaries lose each other and meet again while the write waits for that generation.
func (r *Request) isLackedByGoodDisk() bool {
	lacks := func(p *PeerDevice) bool {
		return p.disk == state.UpToDate && (r.net[p.conn.idx]&netOK == 0 || p.mayHaveUndone(r))
	}
	return r.dev.disk == state.UpToDate && r.local&localOK == 0 || r.dev.anyMember(lacks)
}

// tryStartAnew gives a write or flush that no disk could do another chance. The request waits for data, or
// starts again if a disk can do it now. The result is false if the request has failed.
func (c *Core) tryStartAnew(r *Request) bool {
	d := r.dev
	switch {
	case c.failIO:
		return false
	case c.waitsForData() && !d.hasData():
		return c.awaitData(r)
	case r.frozen && d.hasData():
		c.requeue(r)
	case r.alone && c.isCluster() && d.hasData():
		c.requeue(r) // We have gone over to data that lack the request, although no disk has refused it.
	case r.op == OpFlush && d.disk < state.UpToDate && d.upToDatePeer() != nil:
		c.requeue(r) // Our disk failed the flush, so the peer's disk counts now.
	case r.leftToPeers && d.disk == state.UpToDate:
		c.requeue(r) // The peers that were to flush are gone, but a resync has made our disk good.
	default:
		return false
	}
	return true
}

// answer lists the request's completion for ublk.
func (c *Core) answer(r *Request) {
	r.done = true
	r.dev.predictor.answered(r, c.now)
	c.mayProceed = c.mayProceed || len(c.waiters) > 0
	c.endInterval(r)
	if r.inTurn && r.dev.endPiece(r) {
		return
	}
	r.dev.ublkRequests--
	r.dev.pace.answered(c, r)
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

// finish answers and frees a request that never started.
func (c *Core) finish(r *Request) {
	if r.lostConflict {
		r.markUnrepeated()
	}
	c.answer(r)
	c.release(r)
	c.reqs.put(r)
}

// destroy releases a request's extents and frees it. The blocks that a peer did not get were marked earlier,
// as soon as that was known. Mirrors drbd_req_destroy.
func (c *Core) destroy(r *Request) {
	c.release(r)
	c.reqs.put(r)
}

// clearSynced clears the bits of a write that both our disk and the peer of a resync have done. The peer has
// cleared its own bits already. This is safe because no other write to the range can have started yet. If the write
// is older than our last offer, its ack may belong to an earlier resync, and to another disk.
func (c *Core) clearSynced(r *Request) {
	if r.local&localOK == 0 {
		return
	}
	for i, p := range r.dev.peerDevices() {
		if p != nil && r.net[i]&(netOK|netSIS) == netOK|netSIS && p.rs.IsAfterOffer(r.start) {
			p.setInSync(r.sector, r.sectors())
			p.resyncProgress()
		}
	}
}

// endInterval lets other requests write to this request's range. That is allowed as soon as the request is
// completed, long before the peers have it on stable storage.
func (c *Core) endInterval(r *Request) {
	if r.active {
		r.active = false
		r.dev.active.Remove(r.iv)
		c.mayProceed = true
	}
}

// release gives back a request's range, its extents and its place in the transfer log.
func (c *Core) release(r *Request) {
	c.endInterval(r)
	c.endFolded(r)
	c.endAL(r)
	if r.inTL {
		c.tl.remove(r)
		c.mayProceed = c.mayProceed || len(c.waiters) > 0
	}
}

// endAL releases a request's extents in the activity log.
func (c *Core) endAL(r *Request) {
	if r.inAL {
		r.inAL = false
		r.dev.store.EndWrite(unit.ExtentOf(r.sector), unit.ExtentOf(r.end()-1))
		c.mayProceed = true
	}
}

// requeue returns a request to the admission queue, from where it starts again. If a peer has counted the write in an
// epoch, the write stays in the transfer log until the peer has acknowledged that epoch, and a new request takes over
// its tag. Mirrors the retry of drbd_req.c.
//
// In a cluster the write is marked toward each peer whose connection is just ending, unless that peer has reported it
// stable. The second attempt may never happen, and the disks would then differ without a bit (invariant DirtyBits).
func (c *Core) requeue(r *Request) {
	d := r.dev
	if c.owesBarrierAck(r) && c.reqs.left() > 0 {
		r.keepNoMore()
		r = c.successor(r)
		if c.isCluster() {
			c.nextEpoch() // The epoch must end now, because no answer to a write may ever come to end it.
		}
	}
	for i, p := range d.peerDevices() {
		if p != nil && c.isCluster() && r.net[i].inFlight() && !p.conn.usable() {
			p.missed(r) // The connection is ending, and connectionLost will no longer find the write in the transfer log.
		}
	}
	c.release(r)
	r.forgetNet()
	r.local, r.hold, r.frozen, r.peerHasIt, r.alone, r.tries = 0, false, false, false, false, 0
	d.admission.push(c, r)
	c.mayProceed = true
}

// successor returns a new request that takes over the tag of r. The request r stays in the transfer log only
// because a peer counts it in its epoch.
func (c *Core) successor(r *Request) *Request {
	again := c.reqs.take()
	again.dev, again.tag, again.op, again.fua, again.mayUnmap = r.dev, r.tag, r.op, r.fua, r.mayUnmap
	again.sector, again.bytes, again.start = r.sector, r.bytes, r.start
	again.rest, again.inTurn = r.rest, r.inTurn
	r.done = true
	c.endInterval(r)
	return again
}

// owesBarrierAck reports whether a connected peer still owes a barrier ack for the write r.
func (c *Core) owesBarrierAck(r *Request) bool {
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
