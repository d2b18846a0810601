package replication

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication/internal/interval"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file is two Primaries that write to the same place at the same time. One
// node, that with RESOLVE_CONFLICTS, decides: its own write wins. It does not do
// the peer's, and says so when its own is on its disk: P_SUPERSEDED where nothing of
// the peer's is left, else P_RETRY_WRITE. The other node does not do the winner's
// write before its own has got that answer. So both end with the same data.
//
// Whether two writes were at the same time the decider sees only if it knows
// which of its own writes the peer had acknowledged before: writes wait until all
// acks that were sent before them are here, by their sequence numbers.

// sawSeq notes a sequence number of the peer.
func (p *PeerDevice) sawSeq(seq uint32) {
	if int32(seq-p.peerSeq) > 0 {
		p.peerSeq = seq
	}
}

// mustWaitForSeq tells whether something that the peer sent before a write is not
// here yet.
func (p *PeerDevice) mustWaitForSeq(seq uint32) bool {
	return p.conn.decides() && (len(p.seqWait) > 0 || int32(seq-1-p.peerSeq) > 0)
}

// decides tells whether this node resolves conflicts of two Primaries.
func (n *Connection) decides() bool { return n.net.TwoPrimaries && n.resolve }

// waitForSeq keeps a write until what was sent before it is here. Mirrors
// wait_for_and_update_peer_seq.
func (p *PeerDevice) waitForSeq(r *peerReq, seq uint32) {
	if len(p.seqWait) == 0 {
		p.seqSince = p.dev.c.now
	}
	p.seqWait = append(p.seqWait, seqWaiter{r.idx, seq})
}

// seqAdvanced takes the writes whose turn has come.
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

// seqTimer drops a peer whose acks do not come; it returns when it wants to look
// again.
func (p *PeerDevice) seqTimer() int64 {
	n := p.conn
	if len(p.seqWait) == 0 || !n.usable() {
		return 0
	}
	if end := p.seqSince + int64(n.net.PingTimeo)*1e8; n.c.now < end {
		return end
	}
	n.fail(state.Timeout, "Timed out waiting for missing ack packets; disconnecting")
	return 0
}

// dropSeqWait forgets the writes that wait, of a connection that has gone: the
// peer has them marked.
func (p *PeerDevice) dropSeqWait() {
	c := p.dev.c
	for _, w := range p.seqWait {
		c.putPeerReq(c.preqs.reqs[w.idx])
	}
	p.seqWait = p.seqWait[:0]
}

// admitPeerWrite does a write of the peer, unless it loses against one of ours, which is
// ended here first: then it may have gone back to the door, and no conflict is left.
// Mirrors handle_write_conflicts.
func (c *Core) admitPeerWrite(r *peerReq) {
	if r.p.conn.decides() {
		if found, _ := r.conflict(); found {
			c.when(func() bool { return r.orphan || !r.meetsLocal() }, func() { c.decide(r) })
			return
		}
	}
	c.startPeerReq(r)
	r.p.dev.winnerCame(r.sector, r.end())
}

func (c *Core) decide(r *peerReq) {
	found, covered := r.conflict()
	switch {
	case r.orphan:
		c.putPeerReq(r)
	case !found:
		c.startPeerReq(r)
	case covered && r.flags&wire.DPFUA == 0 && !c.cluster.is:
		c.turnDown(r, wire.PSuperseded)
	default: // also if ours is not as durable, or a third node may have done the two in the other order
		c.turnDown(r, wire.PRetryWrite)
	}
}

// turnDown answers a write of the peer that is not done.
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

// conflict looks for writes of ours in the range of a peer's write that the peer gets and
// has not answered: it can't have seen them. covered: one of them has all of it.
func (r *peerReq) conflict() (found, covered bool) {
	r.overlapping(func(first, last unit.Sector, own *Request) {
		if own.net[r.p.conn.idx]&netPending != 0 || own.waitsForLog(r.p) && r.p.wantsData() {
			found = true
			covered = covered || first <= r.sector && last >= r.end()
		}
	})
	return found, covered
}

// meetsLocal tells whether our disk has yet to do a write of ours in the range. Once the
// peer's is answered nobody may read older data here, the next flush has to cover ours, and
// a write that is to be tried again has to meet ours at the peer.
func (r *peerReq) meetsLocal() (meets bool) {
	r.overlapping(func(_, _ unit.Sector, own *Request) {
		meets = meets || own.waitsForLog(r.p) || own.local&localPending != 0
		for i, n := range r.p.dev.c.connections() { // and to come behind it at third nodes
			meets = meets || n != r.p.conn && own.net[i]&netPending != 0
		}
	})
	return meets
}

// waitsForLog tells whether a write has not begun, neither here nor toward a peer.
func (r *Request) waitsForLog(p *PeerDevice) bool { return r.local == 0 && r.net[p.conn.idx] == 0 }

// overlapping calls f for each write of ours in the range of a peer's write.
func (r *peerReq) overlapping(f func(first, last unit.Sector, own *Request)) {
	t := &r.p.dev.active
	if t.Overlaps(r.sector, r.end(), interval.Write) { // it happens seldom
		t.Each(r.sector, r.end(), interval.Write, func(first, last unit.Sector, owner uint32) { f(first, last, r.p.dev.c.reqs.reqs[owner]) })
	}
}

// onConflictAck is the deciding peer's word that a write of ours lost against one
// of its own. Mirrors got_BlockAck.
func (c *Core) onConflictAck(n *Connection, p *PeerDevice, ev *Event) error {
	k := ev.Packet
	r := c.byBlockID(k.BlockID, k.Sector)
	if r == nil || !r.isWrite() || r.dev != p.dev || !r.sentTo(n) {
		return fmt.Errorf("no write of sector %d waits for it", k.Sector)
	}
	if n.conflictAt == 0 {
		n.conflictAt, n.conflictEpoch = c.now, r.epoch
	}
	r.net[n.idx] = r.net[n.idx]&^netQueued | netSent
	if k.Code == wire.PSuperseded {
		c.mod(r, p, conflictResolved)
		return nil
	}
	r.behind = n.session
	c.mod(r, p, postponeWrite)
	c.retryPostponed(r)
	return nil
}

// retryPostponed starts a write anew that the peer did not do, once our disk has
// ended it. What was sent stays in the transfer log: the peer counts it in its
// epoch.
func (c *Core) retryPostponed(r *Request) {
	if r.local&postponed == 0 || r.local&localPending != 0 {
		return
	}
	r.local &^= postponed
	again := c.successor(r)
	again.ahead = true
	if r.dev.disk >= state.Inconsistent && !r.dev.active.Overlaps(r.sector, r.end(), interval.PeerWrite) {
		again.behind = r.behind // without a disk we may have refused it before this answer came
	}
	r.dev.door.push(c, again)
	c.kick = true
	c.settle(r)
}

// awaitsWinner tells whether the write to which this one lost is still on its way to us: to
// try again before it is here would be to lose again.
func (r *Request) awaitsWinner() bool {
	if r.behind == 0 {
		return false
	}
	for _, n := range r.dev.c.connections() {
		if n != nil && n.usable() && n.session == r.behind {
			return true
		}
	}
	return false
}

// winnerCame lets those try again, after it, that lost against a write of the peer.
func (d *Device) winnerCame(from, end unit.Sector) {
	for i := d.door.head; i >= 0; i = d.c.reqs.reqs[i].link {
		if r := d.c.reqs.reqs[i]; r.behind != 0 && r.sector < end && from < r.end() {
			r.behind, d.c.kick = 0, true
		}
	}
}

// ahead tells whether our disk has a write in a range that no peer has: it lost, and waits
// to be tried again. A verify would find a difference that is none for long.
func (d *Device) ahead(from, end unit.Sector) (found bool) {
	for i := d.door.head; i >= 0; i = d.c.reqs.reqs[i].link {
		r := d.c.reqs.reqs[i]
		found = found || r.ahead && r.sector < end && from < r.end()
	}
	return found
}

// mustEndFirst reports whether a write that lost a conflict passes the door although a hand-over or
// a demotion has closed it. Our disk has the write and the peer's has not. Only the activity log
// covers that difference, and the log does not count any more when the command has ended.
func (r *Request) mustEndFirst() bool {
	c := r.dev.c
	return r.ahead && c.demoting && !c.cluster.is && !c.suspended()
}

// markUnrepeated sets the bits of a write that lost a conflict and fails before it was tried again.
func (r *Request) markUnrepeated() {
	d := r.dev
	if p := d.onlyPeer(); p != nil && !d.c.cluster.is && d.attached() {
		p.setOutOfSync(r.sector, r.sectors())
		d.countAsCrashed()
	}
}

// repeatsWrite reports whether a pair's write that lost a conflict still waits to be tried again.
func (c *Core) repeatsWrite() bool {
	return !c.cluster.is && slices.ContainsFunc(c.vols, func(d *Device) bool { return d.ahead(0, d.size) })
}

// conflictTimer drops a peer that does not report an epoch stable in which there
// was a conflict: 8.4 forgets to. It returns when it wants to look again.
func (n *Connection) conflictTimer() int64 {
	if n.conflictAt == 0 || !n.usable() || n.net.Timeout == 0 {
		return 0
	}
	end := n.conflictAt + int64(n.net.Timeout)*1e8*int64(max(n.net.KoCount, 1))
	if n.c.now < end {
		return end
	}
	n.conflictAt = 0
	n.fail(state.Timeout, "The peer does not finish an epoch with concurrent writes")
	return 0
}
