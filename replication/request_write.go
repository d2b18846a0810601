package replication

import (
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file starts a request that has been admitted, and sends a write to the local disk and to the peers. A peer that
// does not get the write has it marked in the bitmap instead. The answers are handled in request_lifecycle.go.

// submit starts a request on the local disk, on peers, or on both. Mirrors drbd_send_and_submit.
func (c *Core) submit(r *Request) {
	if c.isCluster() && r.op != OpRead && !c.admitWriteInCluster(r) {
		return
	}
	switch r.op {
	case OpRead:
		c.submitRead(r)
	case OpFlush:
		c.submitFlush(r)
	default:
		c.submitWrite(r)
	}
}

// admitWriteInCluster reports whether a write or flush in a cluster may start. If it returns false, it has failed the
// request or made it wait.
func (c *Core) admitWriteInCluster(r *Request) bool {
	switch d := r.dev; {
	case c.failIO && !r.mustEndFirst() || r.failsForQuorum():
		r.errno = errIO
		c.finish(r)
	case d.cluster.awaitsFollowers || d.beginGenerationIfDue() || d.recorded() && d.consultRecord(r):
		c.requeue(r)
	case !d.hasData():
		c.noData(r)
	default:
		r.mustFail = r.lostConflict && c.noQuorum
		return true
	}
	return false
}

// submitWrite sends a write to the peers and to the local disk.
func (c *Core) submitWrite(r *Request) {
	d := r.dev
	d.nameGeneration()
	remote := c.replicate(r)
	local := d.disk >= state.Inconsistent
	if !local && !remote {
		c.noData(r)
		return
	}
	c.tl.push(r)
	if local {
		r.local |= localPending
		d.localIO(r, r.op, r.fua && d.limits.VolatileCache)
		return
	}
	r.local |= localCompleted
}

// replicate queues a write for each peer that gets writes, and a P_OUT_OF_SYNC for those that are only told
// of them. It reports whether any peer gets the write.
func (c *Core) replicate(r *Request) (remote bool) {
	d := r.dev
	for _, p := range d.peerDevices() {
		if p != nil && p.conn.usable() {
			p.maybePullAhead() // Going Ahead ends the epoch for all peers, so it comes before any send.
		}
	}
	r.epoch = c.epoch.number
	first := true
	for _, p := range d.peerDevices() {
		if p == nil || !p.conn.usable() {
			continue
		}
		switch {
		case p.wantsData() && (!p.withholding() || p.rs.IsServing(r.span())):
			if first {
				c.countInEpoch(r)
				first = false
			}
			c.mod(r, p, toBeSentWrite)
			p.sendWrite(r)
			remote = true
		case p.wantsOutOfSync() || p.withholding():
			c.mod(r, p, queueForSendOOS)
			p.traffic.Overtake(r.span())
			p.sendOutOfSync(r)
		}
	}
	d.cluster.stamp.At++
	d.markMissed(r)
	return remote
}

// markMissed marks a write dirty toward the peers that it is not sent to. This must happen now and not when
// the write ends, because a bitmap that is exchanged meanwhile has to contain the bits.
func (d *Device) markMissed(r *Request) {
	for i, p := range d.peerDevices() {
		if p != nil && r.net[i]&netMask == 0 {
			p.setOutOfSync(r.sector, r.sectors())
			p.traffic.Overtake(r.span())
			p.noteMissedWrite(d.cluster.stamp.At)
		}
	}
	d.markAbsent(r.sector, r.sectors())
}

// sendWrite sends a write, after the barrier of the previous epoch if that is due. Mirrors w_send_dblock and
// drbd_send_dblock.
//
// If the peer cannot take the write, the connection is ended. The write is then treated like any other that
// was sent and never answered, and the resync delivers it.
func (p *PeerDevice) sendWrite(r *Request) {
	n := p.conn
	if why, ok := n.takes(r); !ok {
		n.fail(state.NetworkFailure, state.CauseRequestTooLarge, why)
		return
	}
	n.enterEpoch(r.epoch, true)
	n.sendTag9(r)
	p.sentSect += uint64(r.sectors())
	o := p.sendOn(wire.Data, wire.PData)
	o.ID, o.Idle = makeID(idSent, n.idx, r.gen, r.idx), r.net[n.idx]&(expRecvAck|expWriteAck) != 0
	k := &o.Packet
	k.Sector, k.BlockID, k.Seq, k.Flags = r.sector, r.blockID(), p.nextSeq(), p.dpFlags(r)
	switch {
	case r.op == OpWrite:
		k.DataLen = r.bytes
		o.Buf = BufRef{BufTag, p.dev.vol, uint32(r.tag)}
	case r.op == OpWriteZeroes && n.zeroesAsData(), r.op == OpDiscard && !n.has(wire.FFTrim):
		k.DataLen = r.bytes
		k.Flags &^= wire.DPZeroes | wire.DPDiscard
		o.Buf = BufRef{Kind: BufZero}
	case r.op == OpWriteZeroes:
		k.Code, k.Size = wire.PZeroes, r.bytes
	default:
		k.Code, k.Size = wire.PTrim, r.bytes
	}
}

// dpFlags returns the dp_flags of a write. Mirrors bio_flags_to_wire and drbd_send_dblock.
func (p *PeerDevice) dpFlags(r *Request) (f uint32) {
	switch r.op {
	case OpDiscard:
		f = wire.DPDiscard
	case OpWriteZeroes:
		f = wire.DPZeroes
		if r.mayUnmap {
			f |= wire.DPDiscard
		}
	default:
		f = wire.DPRWSync
	}
	if p.conn.unordered() {
		f |= wire.DPUnordered
	}
	if r.fua {
		f |= wire.DPFUA
	}
	if p.repl.MaySetInSync() && !p.withholding() {
		f |= wire.DPMaySetInSync
	}
	switch s := r.net[p.conn.idx]; {
	case s&expWriteAck != 0:
		f |= wire.DPSendWriteAck
	case s&expRecvAck != 0:
		f |= wire.DPSendReceiveAck
	}
	return f
}
