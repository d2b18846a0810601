package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/interval"
	"github.com/urbd/urbd/replication/internal/syncrate"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file runs a resync: the target requests the dirty blocks and writes the answers, and the source
// clears its bits when the target has acknowledged them.

// rsRequest is the largest resync request for data, in bytes.
const rsRequest = 128 << 10

// dropStale ends a request of an earlier resync without writing its data. If the source has started the next
// resync, it gets a positive ack, so that it counts no failure. That is safe only if our bits on
// disk still say that we need the block.
func (p *PeerDevice) dropStale(r *peerReq, ack bool) {
	p.rs.sectOut -= uint64(r.sectors())
	p.rs.again = true
	bitMayBeUnstored := p.dev.c.isCluster() && p.conn.sendsStandings() && (p.rs.logged || p.rs.unsaved || p.dev.place.marksBeingSaved > 0)
	switch {
	case ack && p.repl > state.Established && !bitMayBeUnstored:
		p.sendAck(wire.PRSWriteAck, r.sector, r.bytes, r.id)
		p.tellInSync(r.sector)
	case ack:
		p.sendAck(p.conn.negAckResync(), r.sector, r.bytes, r.id)
	}
	p.rs.dropRequest(r.idx)
	p.dev.c.putPeerReq(r)
	p.more()
}

// resyncTimer makes the requests of a tick when it is due, and returns the time of the next tick. Mirrors
// resync_timer_fn and make_resync_request.
func (p *PeerDevice) resyncTimer() int64 {
	s, c := &p.rs, p.dev.c
	if !s.active || p.repl != state.SyncTarget && p.repl != state.SyncSource {
		return 0
	}
	if c.now >= s.next {
		s.speed.Mark(c.now, p.togo())
		s.automatic = p.conf.automatic()
		switch {
		case p.repl == state.SyncSource:
			p.paceTick()
		case s.automatic:
			s.credit = p.automaticTick()
		default:
			s.credit = p.control()
		}
		s.next = c.now + syncrate.Tick
	}
	if p.repl == state.SyncTarget {
		p.makeRequests()
	}
	s.progress(p)
	if !s.active || p.repl != state.SyncTarget && p.repl != state.SyncSource {
		return 0
	}
	return s.next
}

// control says how many sectors may be requested in this tick.
func (p *PeerDevice) control() int64 {
	s, k := &p.rs, &p.conf
	in := int64(s.sectIn)
	s.sectIn = 0
	room := int64(p.conn.net.MaxBuffers)*unit.SectorsPerBit - p.underWay()
	return min(room, s.pace.Next(&syncrate.Options{Rate: k.ResyncRate, PlanAhead: k.CPlanAhead, DelayTarget: k.CDelayTarget,
		FillTarget: k.CFillTarget, MaxRate: k.CMaxRate}, in, int64(s.sectOut), p.faster(in)))
}

// underWay returns how many sectors a resync or a verify has requested and not yet finished with. Answers
// that have arrived count too, because each occupies a buffer while it waits for our disk.
func (p *PeerDevice) underWay() int64 {
	n := unit.Sector(p.ov.open) * unit.SectorsPerBit
	for _, idx := range p.rs.reqs {
		n += p.dev.c.preqs.reqs[idx].sectors()
	}
	return int64(n)
}

// faster returns how many sectors to request if all earlier requests were answered within the tick, and
// otherwise 0. in is the number of sectors that arrived. The link can then deliver more, and the cautious
// controller would need minutes to find out how much. The source protects its own applications (see pace).
// If applications are at work on this node, we don't speed up.
func (p *PeerDevice) faster(in int64) int64 {
	if p.rs.sectOut > 0 || p.dev.ublkRequests > 0 {
		return 0
	}
	return 2 * in
}

// makeRequests asks for dirty blocks as long as the tick's credit lasts.
func (p *PeerDevice) makeRequests() {
	s := &p.rs
	if p.sourceMayLagUnseen() {
		return
	}
	for s.credit > 0 && p.windowOpen() && p.dev.c.CanReceive(p.conn.idx) {
		n := p.nextRequest()
		if n == 0 {
			return
		}
		s.credit -= int64(n)
	}
}

// nextRequest asks for the next run of dirty blocks and returns its length in
// sectors, 0 if there is none to ask for now.
func (p *PeerDevice) nextRequest() unit.Sector {
	s, d, c := &p.rs, p.dev, p.dev.c
	for wrapped := false; ; {
		first, end, ok := p.nextRun()
		if !ok {
			if !s.again || wrapped || len(s.reqs) > 0 {
				return 0 // The requests in flight may leave nothing to do for another pass.
			}
			s.again, s.pos, wrapped = false, 0, true
			continue
		}
		from := first.Sector()
		to := min(end.Sector(), d.size)
		if d.active.Overlaps(from, to, interval.Any) || p.contested(from, to) {
			s.again = true // Applications are writing there, so try again in the next pass.
			continue
		}
		r := c.takePeerReq(p, prRequest)
		r.op, r.sector, r.bytes, r.id = OpWrite, from, uint32((to - from).Bytes()), wire.IDSyncer
		r.askedAt = c.now
		r.take(interval.Request)
		s.reqs = append(s.reqs, r.idx)
		s.sectOut += uint64(to - from)
		p.sendRequest(r)
		return to - from
	}
}

// nextRun takes the next dirty blocks to ask for.
func (p *PeerDevice) nextRun() (first, end unit.Bit, ok bool) {
	first, end, ok = p.nextPiece()
	if ok {
		return first, end, true
	}
	first = p.marks().NextSet(p.rs.pos)
	if first == p.dev.store.Bits() {
		return 0, 0, false
	}
	p.rs.pos = p.runEnd(first, false)
	return first, p.rs.pos, true
}

// runEnd returns the end of the resync request that begins with the dirty block first. The request ends with the
// run of dirty blocks, or at the next multiple of the largest request size if that comes earlier. zero is passed on
// to requestSize.
func (p *PeerDevice) runEnd(first unit.Bit, zero bool) unit.Bit {
	limit := unit.Bit(max(p.requestSize(zero), unit.BlockSize) / unit.BlockSize)
	if next := (first/limit + 1) * limit; next-first < limit {
		limit = next - first
	}
	end := first + 1
	for end < first+limit && end < p.dev.store.Bits() && p.marks().Has(end) {
		end++
	}
	return p.endBeforeKept(first, end)
}

// takeRequest finds the request of ours that a packet of the source answers.
func (p *PeerDevice) takeRequest(sector unit.Sector, bytes uint32) *peerReq {
	c := p.dev.c
	for _, idx := range p.rs.reqs {
		r := c.preqs.reqs[idx]
		if r.used && r.p == p && r.kind == prRequest && r.sector == sector && (bytes == 0 || r.bytes == bytes) {
			return r
		}
	}
	return nil
}

// dropRequest forgets a request of ours that has come to an end.
func (s *resync) dropRequest(idx uint32) {
	for i, k := range s.reqs {
		if k == idx {
			s.reqs[i] = s.reqs[len(s.reqs)-1]
			s.reqs = s.reqs[:len(s.reqs)-1]
			return
		}
	}
}

// onRSDataReply writes what the source sent. Mirrors receive_RSDataReply.
func (c *Core) onRSDataReply(n *Connection, p *PeerDevice, ev *Event) error {
	k := ev.Packet
	return c.resyncReply(p, ev, k.DataLen, OpWrite)
}

// onRSDeallocated discards a range for which the source has no data, so that a thin disk stays thin. Mirrors
// receive_rs_deallocated.
func (c *Core) onRSDeallocated(n *Connection, p *PeerDevice, ev *Event) error {
	return c.resyncReply(p, ev, ev.Packet.Size, OpDiscard)
}

func (c *Core) resyncReply(p *PeerDevice, ev *Event, bytes uint32, op Op) error {
	k, d := ev.Packet, p.dev
	r := p.takeRequest(k.Sector, bytes)
	if r == nil {
		if err := d.inDevice(k.Sector, bytes, wire.MaxTrimSize); err != nil {
			return err
		}
		return fmt.Errorf("no resync request for sector %d, %d bytes", k.Sector, bytes)
	}
	if r.stale {
		p.dropStale(r, true)
		return nil
	}
	s := &p.rs
	s.sectIn += uint64(r.sectors())
	s.sectOut -= uint64(r.sectors())
	s.noteAnswer(r.sectors(), op == OpDiscard)
	p.recvSect += uint64(r.sectors())
	if s.logged && d.place.writers == 0 { // Without a Primary the activity log no longer stands in for those bits.
		s.logged, s.unsaved = false, true
	}
	if s.unsaved { // The source clears its own bits at our ack, and our disk's cache may still lose the block.
		s.unsaved = false
		d.saveMarks()
	}
	p.noteSourcePosition()
	c.releasePeerReq(r)
	r.kind, r.op, r.buf = prRSWrite, op, ev.Buf
	r.wantAL = s.logged && d.place.writers != 0 && d.needsAL()
	ev.Buf = 0
	p.unacked++
	c.startPeerReq(r)
	return nil
}

// resyncWritten acknowledges a block that the source sent. Mirrors
// e_end_resync_block.
func (c *Core) resyncWritten(r *peerReq, ok bool) {
	p := r.p
	p.rs.dropRequest(r.idx)
	if r.orphan {
		c.putPeerReq(r)
		return
	}
	p.unacked--
	if ok {
		p.dev.store.BlockResynced()
		p.requestEnded(r)
		p.rs.written++
		if r.stale {
			p.rs.again = true
		} else {
			p.setInSync(r.sector, r.sectors())
		}
		p.sendAck(wire.PRSWriteAck, r.sector, r.bytes, r.id)
	} else {
		p.rs.failed += uint64(unit.BitsFor(r.end()) - unit.BitOf(r.sector))
		p.sendAck(p.conn.negAckResync(), r.sector, r.bytes, r.id)
	}
	c.putPeerReq(r)
	p.more()
}

// more continues the resync after a request has ended. It makes new requests if the tick's credit allows,
// and ends the resync if nothing is left.
func (p *PeerDevice) more() {
	if p.rs.active && p.repl == state.SyncTarget {
		p.makeRequests()
	}
	p.rs.progress(p)
}

// resyncAcked takes the target's ack for a block that we sent.
func (p *PeerDevice) resyncAcked(sector unit.Sector, bytes uint32, ok bool) {
	n := unit.SectorsOf(uint64(bytes))
	if p.rs.inFlight > 0 {
		p.rs.inFlight--
		p.dev.pace.acked(p.dev)
	}
	if overtaken := p.rs.answers.take(sector); ok && !overtaken {
		p.takeEqualRange(sector, n)
	} else if !ok && !p.rs.leftovers {
		p.rs.failed += uint64(unit.BitsFor(sector+n) - unit.BitOf(sector))
	}
	p.doneServing(sector)
	p.rs.progress(p)
}

// takeEqualRange clears the bits of a range that the target reports as equal to ours. Blocks that our disk failed
// to write stay marked, because what we read from them may be older than a write that the target has got
// meanwhile.
func (p *PeerDevice) takeEqualRange(sector, n unit.Sector) {
	unchanged := p.rs.takeUnchanged(sector, sector+n)
	if p.repl.IsTarget() {
		return // The news is from an earlier resync. By now our bits name the blocks that we need ourselves.
	}
	if p.dev.c.isCluster() && (p.rs.marked && !unchanged || !p.repl.Syncing()) {
		return // The target's bits show what it lacks. Ours are cleared when the disks are known to be equal.
	}
	p.setInSync(sector, n)
	if from, end := max(sector, p.rs.lacks.from), min(sector+n, p.rs.lacks.end); from < end {
		p.setOutOfSync(from, end-from)
	}
	p.tellInSync(sector)
}

// onNegRSDReply takes the source's refusal of a resync request. P_NEG_RS_DREPLY is final, and after
// P_RS_CANCEL the block is requested again.
func (c *Core) onNegRSDReply(n *Connection, p *PeerDevice, ev *Event) error {
	k := ev.Packet
	if r := p.verifyReq(k.Sector, prOVRequest); r != nil {
		p.verifyRefused(r)
		return nil
	}
	if k.BlockID == idOfVerify {
		return nil // That verify has ended.
	}
	r := p.takeRequest(k.Sector, 0)
	if r == nil {
		if p.ov.active || !p.repl.Syncing() || p.repl.IsSource() {
			return nil // The refusal belongs to a verify, or to a resync that has ended.
		}
		return fmt.Errorf("no resync request for sector %d", k.Sector)
	}
	p.awaitTick()
	if r.stale {
		p.dropStale(r, false)
		return nil
	}
	if k.Code == wire.PNegRSDReply {
		p.rs.failed += uint64(unit.BitsFor(r.end()) - unit.BitOf(r.sector))
	} else {
		p.rs.again = true
	}
	p.rs.sectOut -= uint64(r.sectors())
	p.rs.dropRequest(r.idx)
	c.putPeerReq(r)
	p.more()
	return nil
}

// onIsInSync takes the source's answer that its block has the checksum that we sent. Mirrors got_IsInSync.
func (c *Core) onIsInSync(n *Connection, p *PeerDevice, ev *Event) error {
	k := ev.Packet
	r := p.takeRequest(k.Sector, k.Size)
	if r == nil {
		return fmt.Errorf("no resync request for sector %d", k.Sector)
	}
	if r.stale || r.rewritten {
		p.dropStale(r, false)
		return nil
	}
	p.dev.store.BlockResynced() // The block that we have read may be in our disk's cache only.
	p.endFindings(r.sector, r.end())
	p.setInSync(r.sector, r.sectors())
	p.tellInSync(r.sector)
	p.requestEnded(r)
	p.rs.same += uint64(unit.BitsFor(r.end()) - unit.BitOf(r.sector))
	p.rs.sectOut -= uint64(r.sectors())
	p.rs.sectIn += uint64(r.sectors())
	p.rs.dropRequest(r.idx)
	c.putPeerReq(r)
	p.more()
	return nil
}
