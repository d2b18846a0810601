package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/interval"
	"github.com/urbd/urbd/replication/internal/syncrate"
	"github.com/urbd/urbd/replication/internal/transfer"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file runs a resync: the target requests the dirty blocks and writes the answers, and the source clears its bits
// when the target has acknowledged them.
//
// The target goes through its bitmap in passes. A timer, called a tick, gives it the credit for some requests, and a
// block that had to be skipped makes it come back in another pass. A request is stale if its resync has ended, or if a
// later write has overtaken it. PeerDevice.rs has the state of the resync, and PeerDevice.traffic the requests in
// flight. resync_start.go begins a resync, and resync_end.go or resync_cluster.go ends it.

// rsRequest is the largest resync request for data, in bytes.
const rsRequest = 128 << 10

// dropStale ends a request of an earlier resync without writing its data. If the source has started the next
// resync, it gets a positive ack, so that it counts no failure. That is safe only if our bits on
// disk still say that we need the block.
func (p *PeerDevice) dropStale(r *peerReq, ack bool) {
	p.traffic.Answered(r.sectors())
	p.rs.ComeBack()
	bitMayBeUnstored := p.dev.c.isCluster() && p.conn.sendsReports() && (p.rs.HasUnstoredMarks() || p.dev.cluster.marksBeingSaved > 0)
	switch {
	case ack && p.repl > state.Established && !bitMayBeUnstored:
		p.sendAck(wire.PRSWriteAck, r.sector, r.bytes, r.id)
		p.tellInSync(r.sector)
	case ack:
		p.sendAck(p.conn.negAckResync(), r.sector, r.bytes, r.id)
	}
	p.traffic.CloseRequest(r.idx)
	p.dev.c.putPeerReq(r)
	p.continueResync()
}

// resyncTimer makes the requests of a tick when it is due, and returns the time of the next tick. Mirrors
// resync_timer_fn and make_resync_request.
func (p *PeerDevice) resyncTimer() int64 {
	s, now := p.rs, p.dev.c.now
	if !p.isResyncRunning() {
		return 0
	}
	switch {
	case now < s.NextTick():
	case p.repl == state.SyncSource:
		s.TickAsSource(now, p.weight())
		p.paceTick()
	case p.conf.automatic():
		s.TickAutomatic(now, p.weight(), p.maxRequests(), p.conf.rateLimit())
	default:
		control := p.control()
		s.TickControlled(now, p.weight(), &control)
	}
	p.continueResync()
	if !p.isResyncRunning() {
		return 0
	}
	return s.NextTick()
}

// isResyncRunning reports whether a resync is active, and not paused.
func (p *PeerDevice) isResyncRunning() bool {
	return p.rs.IsActive() && (p.repl == state.SyncTarget || p.repl == state.SyncSource)
}

// control describes a resync or a verify to DRBD's rate controller.
func (p *PeerDevice) control() transfer.Control {
	k := &p.conf
	return transfer.Control{
		Options: syncrate.Options{Rate: k.ResyncRate, PlanAhead: k.CPlanAhead, DelayTarget: k.CDelayTarget, FillTarget: k.CFillTarget, MaxRate: k.CMaxRate},
		Asked:   p.traffic.Asked(),
		Room:    int64(p.conn.net.MaxBuffers)*unit.SectorsPerBit - p.underWay(),
		IsInUse: p.dev.ublkRequests > 0,
	}
}

// underWay returns how many sectors a resync or a verify has requested and not yet finished with. Answers
// that have arrived count too, because each occupies a buffer while it waits for our disk.
func (p *PeerDevice) underWay() int64 {
	n := p.ov.Open()
	for _, idx := range p.traffic.Requests() {
		n += p.dev.c.preqs.reqs[idx].sectors()
	}
	return int64(n)
}

// makeRequests asks for dirty blocks as long as the tick's credit lasts.
func (p *PeerDevice) makeRequests() {
	if p.sourceMayLagUnseen() {
		return
	}
	for p.rs.HasCredit() && p.windowOpen() && p.dev.c.CanReceive(p.conn.idx) && p.nextRequest() {
	}
}

// nextRequest asks for the next run of dirty blocks. It returns false if there is none to ask for now.
func (p *PeerDevice) nextRequest() bool {
	s, d, c := p.rs, p.dev, p.dev.c
	for wrapped := false; ; {
		run, found := s.Seek(p.marks().NextSet, d.store.Bits())
		if !found {
			// The requests in flight may leave nothing to do for another pass.
			if wrapped || len(p.traffic.Requests()) > 0 || !s.BeginPass(c.now) {
				return false
			}
			wrapped = true
			continue
		}
		end := min(p.runEnd(run.First, run.IsZero), run.Limit)
		s.Pass(end)
		from, to := run.First.Sector(), min(end.Sector(), d.size)
		if d.active.Overlaps(from, to, interval.Any) || p.hasPendingWrite(from, to) {
			s.ComeBack() // Applications are writing there, so try again in the next pass.
			continue
		}
		r := c.takePeerReq(p, prRequest)
		r.op, r.sector, r.bytes, r.id = OpWrite, from, uint32((to - from).Bytes()), wire.IDSyncer
		r.lifetime, r.askedAt = &s.Lifetime, c.now
		r.take(interval.Request)
		p.traffic.OpenRequest(r.idx, to-from)
		s.Asked(to - from)
		p.sendRequest(r)
		return true
	}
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
	for _, idx := range p.traffic.Requests() {
		r := c.preqs.reqs[idx]
		if r.used && r.p == p && r.kind == prRequest && r.sector == sector && (bytes == 0 || r.bytes == bytes) {
			return r
		}
	}
	return nil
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

// resyncReply begins to write the source's answer to a request of ours. op is OpWrite for data, and OpDiscard for a
// range of zeroes.
func (c *Core) resyncReply(p *PeerDevice, ev *Event, bytes uint32, op Op) error {
	k, d := ev.Packet, p.dev
	r := p.takeRequest(k.Sector, bytes)
	if r == nil {
		if err := d.inDevice(k.Sector, bytes, wire.MaxTrimSize); err != nil {
			return err
		}
		return fmt.Errorf("no resync request for sector %d, %d bytes", k.Sector, bytes)
	}
	if r.isStale() {
		p.dropStale(r, true)
		return nil
	}
	p.traffic.Answered(r.sectors())
	p.rs.GotBlocks(r.sectors(), op == OpDiscard)
	p.recvSect += uint64(r.sectors())
	mustSave, mustLog := p.rs.CoverMarks(d.cluster.writers != 0)
	if mustSave {
		d.saveMarks()
	}
	p.noteSourcePosition()
	if r.buf != 0 { // The buffer has our own copy, which the source did not accept.
		c.out.Free = append(c.out.Free, r.buf)
	}
	c.releasePeerReq(r)
	r.kind, r.op, r.buf = prRSWrite, op, ev.Buf
	r.crashDirty = r.crashDirtyOfAnswer()
	r.wantAL = mustLog && d.needsAL()
	ev.Buf = 0
	p.unacked++
	c.startPeerReq(r)
	return nil
}

// resyncWritten acknowledges a block that the source sent. Mirrors e_end_resync_block.
//
// The source clears its bit at this ack, before our disk has made the block stable. So a crash must still find the
// block marked (invariant DirtyBits): either our own bit is stored, or our activity log has the block, or the source
// keeps its bit. resyncReply has seen to that, also for the bits that were set after our bitmap was written. Those are
// for a write that our disk has failed, for one that came while the source still offered the resync, and for a withheld
// write of a source that has been demoted since. Between urbd nodes of a cluster, dropStale obeys the same rule.
func (c *Core) resyncWritten(r *peerReq, ok bool) {
	p := r.p
	p.traffic.CloseRequest(r.idx)
	if r.orphan {
		c.putPeerReq(r)
		return
	}
	p.unacked--
	if ok {
		p.dev.store.BlockResynced()
		p.requestEnded(r)
		p.rs.BlockWritten()
		if r.isStale() {
			p.rs.ComeBack()
		} else {
			p.setInSync(r.sector, r.sectors())
		}
		p.sendAck(wire.PRSWriteAck, r.sector, r.bytes, r.id)
	} else {
		p.rs.Fail(r.span())
		p.sendAck(p.conn.negAckResync(), r.sector, r.bytes, r.id)
	}
	c.putPeerReq(r)
	p.continueResync()
}

// continueResync continues the resync after a request has ended. It makes new requests if the tick's credit allows,
// and ends the resync if nothing is left.
func (p *PeerDevice) continueResync() {
	if p.rs.IsActive() && p.repl == state.SyncTarget {
		p.makeRequests()
	}
	p.resyncProgress()
}

// beginServing notes a request of the target.
func (p *PeerDevice) beginServing(r transfer.Span) {
	p.traffic.BeginServing()
	p.rs.TargetAsked()
	if p.givesSinglePass() {
		p.rs.Watch(r)
	}
	p.rs.Serve(r, p.weight())
	p.reviewWithholding()
}

// resyncAcked takes the target's ack for a block that we sent.
func (p *PeerDevice) resyncAcked(sector unit.Sector, bytes uint32, ok bool) {
	n := unit.SectorsOf(uint64(bytes))
	if p.traffic.Serving() > 0 {
		p.traffic.EndServing()
		p.dev.pace.acked(p.dev)
	}
	if overtaken := p.traffic.TakeAck(sector); !ok {
		p.rs.TargetRefused(transfer.Span{From: sector, End: sector + n})
	} else if !overtaken {
		p.takeEqualRange(sector, n)
	}
	p.rs.Served(sector)
	p.reviewWithholding()
	p.resyncProgress()
}

// takeEqualRange clears the bits of a range that the target reports as equal to ours. Blocks that our disk failed
// to write stay marked, because what we read from them may be older than a write that the target has got
// meanwhile.
func (p *PeerDevice) takeEqualRange(sector, n unit.Sector) {
	mayBeStale := p.rs.TakeAck(transfer.Span{From: sector, End: sector + n})
	if p.repl.IsTarget() {
		return // The ack belongs to an earlier resync. By now our bits name the blocks that we need ourselves.
	}
	if p.dev.c.isCluster() && (mayBeStale || !p.repl.Syncing()) {
		return // The target's bits show what it lacks. Ours are cleared when the disks are known to be equal.
	}
	p.setInSync(sector, n)
	if from, end := max(sector, p.rs.Lacks().From), min(sector+n, p.rs.Lacks().End); from < end {
		p.setOutOfSync(from, end-from)
	}
	p.tellInSync(sector)
}

// onNegRSDReply takes the source's refusal of a resync request. P_NEG_RS_DREPLY is final, and after
// P_RS_CANCEL the block is requested again.
func (c *Core) onNegRSDReply(n *Connection, p *PeerDevice, ev *Event) error {
	k := ev.Packet
	if r := p.verifyReq(k.Sector, k.Size, prOVRequest); r != nil {
		p.verifyRefused(r)
		return nil
	}
	if k.BlockID == idOfVerify || k.BlockID == idOfStrongVerify {
		return nil // That verify has ended.
	}
	r := p.takeRequest(k.Sector, 0)
	if r == nil {
		if p.ov.IsActive() || !p.repl.Syncing() || p.repl.IsSource() {
			return nil // The refusal belongs to a verify, or to a resync that has ended.
		}
		return fmt.Errorf("no resync request for sector %d", k.Sector)
	}
	p.rs.Refused()
	if r.isStale() {
		p.dropStale(r, false)
		return nil
	}
	if k.Code == wire.PNegRSDReply {
		p.rs.Fail(r.span())
	} else {
		p.rs.ComeBack()
	}
	p.traffic.Answered(r.sectors())
	p.traffic.CloseRequest(r.idx)
	c.putPeerReq(r)
	p.continueResync()
	return nil
}

// onIsInSync takes the source's answer that its block has the checksum that we sent. Mirrors got_IsInSync.
func (c *Core) onIsInSync(n *Connection, p *PeerDevice, ev *Event) error {
	k := ev.Packet
	r := p.takeRequest(k.Sector, k.Size)
	if r == nil {
		return fmt.Errorf("no resync request for sector %d", k.Sector)
	}
	if r.isStale() || r.rewritten {
		p.dropStale(r, false)
		return nil
	}
	p.dev.store.BlockResynced() // The block that we have read may be in our disk's cache only.
	p.endFindings(r.sector, r.end())
	p.setInSync(r.sector, r.sectors())
	p.tellInSync(r.sector)
	p.requestEnded(r)
	p.rs.FoundEqual(r.span())
	p.traffic.Answered(r.sectors())
	p.rs.Arrived(r.sectors())
	p.traffic.CloseRequest(r.idx)
	c.putPeerReq(r)
	p.continueResync()
	return nil
}
