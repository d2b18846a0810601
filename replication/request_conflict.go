package replication

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication/internal/interval"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file handles two Primaries that write to the same place at the same time. Exactly one end of a connection has
// DRBD's flag RESOLVE_CONFLICTS, and the core has it in Connection.resolve.
//
// The node with RESOLVE_CONFLICTS decides, and its own write wins. It does not perform the peer's write, and says so
// once its own write is on its disk: with P_SUPERSEDED if its write covers the peer's completely, and with
// P_RETRY_WRITE otherwise. The other node does not perform the winning write before its own write has got that answer.
// So both nodes end with the same data.
//
// To see whether two writes were concurrent, the deciding node must know which of its own writes the peer had
// acknowledged before. A peer's write therefore waits until all acks that were sent before it have arrived, which the
// sequence numbers show.

// sawSeq notes a sequence number that the peer has sent.
func (p *PeerDevice) sawSeq(seq uint32) {
	if int32(seq-p.peerSeq) > 0 {
		p.peerSeq = seq
	}
}

// mustWaitForSeq reports whether a packet that the peer sent before the write with this sequence number is
// still missing.
func (p *PeerDevice) mustWaitForSeq(seq uint32) bool {
	return p.conn.decides() && (len(p.seqWait) > 0 || int32(seq-1-p.peerSeq) > 0)
}

// decides reports whether this node resolves the conflicts between two Primaries.
func (n *Connection) decides() bool { return n.net.TwoPrimaries && n.resolve }

// waitForSeq holds a peer's write back until the packets sent before it have arrived. Mirrors
// wait_for_and_update_peer_seq.
func (p *PeerDevice) waitForSeq(r *peerReq, seq uint32) {
	if len(p.seqWait) == 0 {
		p.seqSince = p.dev.c.now
	}
	p.seqWait = append(p.seqWait, seqWaiter{r.idx, seq})
}

// seqAdvanced admits the held writes that no longer wait for an earlier packet.
func (p *PeerDevice) seqAdvanced() {
	c := p.dev.c
	for len(p.seqWait) > 0 && int32(p.seqWait[0].seq-1-p.peerSeq) <= 0 {
		w := p.seqWait[0]
		p.seqWait = append(p.seqWait[:0], p.seqWait[1:]...)
		p.seqSince = c.now
		p.sawSeq(w.seq)
		c.admitPeerWrite(c.preqs.reqs[w.idx])
	}
}

// seqTimer drops a peer whose missing acks do not arrive. It returns the next deadline, or 0.
func (p *PeerDevice) seqTimer() int64 {
	n := p.conn
	if len(p.seqWait) == 0 || !n.usable() {
		return 0
	}
	if end := p.seqSince + int64(n.net.PingTimeo)*1e8; n.c.now < end {
		return end
	}
	n.fail(state.Timeout, state.CauseTimeout, "Timed out waiting for missing ack packets; disconnecting")
	return 0
}

// endSeqWait deals with the held writes of a lost connection. A Secondary of a cluster performs the writes, because its
// stamp has counted them and it has no write that they could conflict with. Other nodes discard the writes: in a pair
// the peer's marks cover them, and a Primary takes a stamp of its own when it loses the other Primary.
func (p *PeerDevice) endSeqWait() {
	c := p.dev.c
	for _, w := range p.seqWait {
		if r := c.preqs.reqs[w.idx]; c.isCluster() && c.role != state.Primary {
			c.startPeerReq(r)
		} else {
			c.putPeerReq(r)
		}
	}
	p.seqWait = p.seqWait[:0]
}

// admitPeerWrite starts a write of the peer, unless it conflicts with one of ours. In that case the decision waits
// until our write has ended on our disk. By then our write may have gone back to the admission queue, and no conflict
// is left. Mirrors handle_write_conflicts.
func (c *Core) admitPeerWrite(r *peerReq) {
	if r.p.conn.decides() {
		if found, _ := r.conflict(); found {
			c.when(func() bool { return r.orphan || !r.overlapsUnfinishedWrite() }, func() { c.decide(r) })
			return
		}
	}
	c.startPeerReq(r)
	r.p.dev.winnerCame(r.sector, r.end())
}

// decide starts a peer's write that had a conflict, or refuses it if the conflict still exists.
func (c *Core) decide(r *peerReq) {
	found, covered := r.conflict()
	switch {
	case r.orphan:
		c.putPeerReq(r)
	case !found:
		c.startPeerReq(r)
	case covered && r.flags&wire.DPFUA == 0 && !c.isCluster():
		c.turnDown(r, wire.PSuperseded)
	// The peer must also retry if its write is more durable than ours (FUA), or if a third node may have done
	// the two writes in the other order.
	default:
		c.turnDown(r, wire.PRetryWrite)
	}
}

// turnDown answers a write of the peer with the given code, without performing it.
func (c *Core) turnDown(r *peerReq, code wire.Code) {
	p, n := r.p, r.p.conn
	p.unacked--
	p.sendAck(code, r.sector, r.bytes, r.id)
	if n.in.has(r.epoch) {
		n.in.at(r.epoch).active--
	}
	c.putPeerReq(r)
	n.in.finish()
}

// conflict looks for writes of ours that overlap a peer's write, and that the peer gets but has not answered,
// so it cannot have seen them. covered is true if one of them contains the whole range.
func (r *peerReq) conflict() (found, covered bool) {
	r.overlapping(func(first, last unit.Sector, own *Request) {
		if own.net[r.p.conn.idx]&netPending != 0 || own.waitsForLog(r.p) && r.p.wantsData() {
			found = true
			covered = covered || first <= r.sector && last >= r.end()
		}
	})
	return found, covered
}

// overlapsUnfinishedWrite reports whether an overlapping write of ours has yet to be done by our disk or by a third node.
// The peer's write must not be answered before that, for three reasons: after the answer nobody may read
// older data here, the next flush has to cover our write, and the peer's retry has to find our write on its
// side.
func (r *peerReq) overlapsUnfinishedWrite() (meets bool) {
	r.overlapping(func(_, _ unit.Sector, own *Request) {
		meets = meets || own.waitsForLog(r.p) || own.local&localPending != 0
		for i, n := range r.p.dev.c.connections() { // At third nodes, too, the retry has to come after our write.
			meets = meets || n != r.p.conn && own.net[i]&netPending != 0
		}
	})
	return meets
}

// waitsForLog reports whether a write has begun neither on our disk nor toward the peer.
func (r *Request) waitsForLog(p *PeerDevice) bool { return r.local == 0 && r.net[p.conn.idx] == 0 }

// overlapping calls f for each write of ours that overlaps a peer's write.
func (r *peerReq) overlapping(f func(first, last unit.Sector, own *Request)) {
	t := &r.p.dev.active
	if t.Overlaps(r.sector, r.end(), interval.Write) { // Overlaps are rare, so this cheap test comes first.
		t.Each(r.sector, r.end(), interval.Write, func(first, last unit.Sector, owner uint32) { f(first, last, r.p.dev.c.reqs.reqs[owner]) })
	}
}

// onConflictAck handles the deciding peer's report that a write of ours has lost against one of its own.
// Mirrors got_BlockAck.
func (c *Core) onConflictAck(n *Connection, p *PeerDevice, ev *Event) error {
	k := ev.Packet
	r := c.byBlockID(k.BlockID, k.Sector)
	if r == nil || !r.isWrite() || r.dev != p.dev || !r.sentTo(n) {
		return fmt.Errorf("no write of sector %d waits for it", k.Sector)
	}
	n.session.ConflictReported(c.now, r.epoch)
	r.net[n.idx] = r.net[n.idx]&^netQueued | netSent
	if k.Code == wire.PSuperseded {
		c.mod(r, p, conflictResolved)
		return nil
	}
	if r.epoch == c.epoch.number {
		c.startEpoch() // No answer will end this epoch, and the retry may have to wait for long.
	}
	r.wasRefused, r.winnerComesIn = true, n.session
	c.mod(r, p, postponeWrite)
	c.retryPostponed(r)
	return nil
}

// retryPostponed restarts a write that the peer refused with P_RETRY_WRITE, once our disk has finished it.
// The request that was sent stays in the transfer log, because the peer counts it in its epoch.
func (c *Core) retryPostponed(r *Request) {
	if r.local&postponed == 0 || r.local&localPending != 0 {
		return
	}
	r.local &^= postponed
	again := c.successor(r)
	again.lostConflict = true
	if r.dev.disk >= state.Inconsistent && !r.dev.active.Overlaps(r.sector, r.end(), interval.PeerWrite) {
		// Only with a disk do we wait for the winner. Without one we may have refused it before this answer
		// came.
		again.wasRefused, again.winnerComesIn = r.wasRefused, r.winnerComesIn
	}
	r.dev.admission.push(c, again)
	c.mayProceed = true
	c.completeIfDone(r)
}

// bufferIsQueued reports whether an earlier attempt of this write still waits in the send queue of a third node. That
// packet refers to the tag's buffer, so the tag must not be answered yet.
func (r *Request) bufferIsQueued() (isQueued bool) {
	r.dev.c.tl.walk(func(old *Request) bool {
		isQueued = old.dev == r.dev && old.tag == r.tag && old.wasRefused &&
			slices.ContainsFunc(old.net[:], func(s rq) bool { return s&netQueued != 0 })
		return !isQueued
	})
	return isQueued
}

// awaitsWinner reports whether r has lost a conflict to a peer's write that is still on its way to us. If r were
// retried before that write arrives, r would lose again.
//
// The wait ends with the connection over which r was refused, because the winning write will never come then.
func (r *Request) awaitsWinner() bool {
	return r.winnerComesIn != nil && !r.winnerComesIn.HasEnded()
}

// winnerCame notes that a peer's write to the range has arrived. Our writes that lost to it may be retried
// after it.
func (d *Device) winnerCame(from, end unit.Sector) {
	for i := d.admission.head; i >= 0; i = d.c.reqs.reqs[i].link {
		if r := d.c.reqs.reqs[i]; r.winnerComesIn != nil && r.sector < end && from < r.end() {
			r.winnerComesIn, d.c.mayProceed = nil, true
		}
	}
}

// hasUnrepeatedWrite reports whether our disk has a write in the range that no peer has, because the write lost a conflict
// and waits for its retry. A verify would report a difference that is about to disappear.
func (d *Device) hasUnrepeatedWrite(from, end unit.Sector) (found bool) {
	for i := d.admission.head; i >= 0; i = d.c.reqs.reqs[i].link {
		r := d.c.reqs.reqs[i]
		found = found || r.lostConflict && r.sector < end && from < r.end()
	}
	return found
}

// mustEndFirst reports whether a write that lost a conflict is admitted although a hand-over or a demotion holds all
// other requests. Our disk has the write and the peer's has not. Only the activity log covers that difference, and the
// log does not count any more when the command has ended.
func (r *Request) mustEndFirst() bool {
	c := r.dev.c
	return r.lostConflict && c.demoting && !c.suspended()
}

// failsForQuorum reports whether a request must not begin because there is no quorum. A write that lost a
// conflict has begun already: some disks have it and others have not. So it is repeated like any write
// that is under way, and fails at its end.
//
// Without that repetition, which a forced demotion does not stop either, disks with equal stamps would differ without a
// bit (invariants DirtyBits and StampOrder). The write fails even if quorum is back by then, because no generation has
// begun for it (invariant CompleteGeneration).
func (r *Request) failsForQuorum() bool { return r.dev.c.failsWithoutQuorum() && !r.lostConflict }

// markUnrepeated sets the bits of a write that lost a conflict and fails before it was tried again.
func (r *Request) markUnrepeated() {
	d := r.dev
	if p := d.onlyPeer(); p != nil && !d.c.isCluster() && d.attached() {
		p.setOutOfSync(r.sector, r.sectors())
		d.countAsCrashed()
	}
}

// repeatsWrite reports whether a write that lost a conflict still waits to be tried again.
func (c *Core) repeatsWrite() bool {
	return slices.ContainsFunc(c.vols, func(d *Device) bool { return d.hasUnrepeatedWrite(0, d.size) })
}

// conflictTimer drops a peer that does not report an epoch with a conflict as stable, which DRBD 8.4 forgets
// to do. It returns the next deadline, or 0.
func (n *Connection) conflictTimer() int64 {
	if n.net.Timeout == 0 {
		return 0
	}
	end := n.session.ConflictSince() + int64(n.net.Timeout)*1e8*int64(max(n.net.KoCount, 1))
	if n.c.now < end {
		return end
	}
	n.fail(state.Timeout, state.CauseTimeout, "The peer does not finish an epoch with concurrent writes")
	return 0
}
