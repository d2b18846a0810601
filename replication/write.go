package replication

import (
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file sends a write where it has to go.

// submit sends a request where it has to go: to the local disk, to peers, or
// both. Mirrors drbd_send_and_submit.
func (c *Core) submit(r *Request) {
	if c.cluster.is && r.op != OpRead && !c.mayWrite9(r) {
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

// mayWrite9 tells whether a write or flush in a cluster may start. If not it has been dealt with.
func (c *Core) mayWrite9(r *Request) bool {
	switch d := r.dev; {
	case c.failIO || c.failsWithoutQuorum():
		r.errno = errIO
		c.finish(r)
	case d.place.closed || d.awaitsTurn() || d.recordHolds(r):
		c.backToDoor(r)
	case !d.hasData():
		c.noData(r)
	default:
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
	if !remote {
		r.epoch = c.epoch.number
	}
	c.tl.push(r)
	if local {
		r.local |= localPending
		d.localIO(r, r.op, r.fua && d.limits.VolatileCache)
		return
	}
	r.local |= localCompleted
}

// replicate queues a write, or the notice that it was not sent, for every peer.
func (c *Core) replicate(r *Request) (remote bool) {
	d := r.dev
	for _, p := range d.pds() {
		if p != nil && p.conn.usable() {
			p.maybePullAhead() // it ends the epoch, for all
		}
	}
	first := true
	for _, p := range d.pds() {
		if p == nil || !p.conn.usable() {
			continue
		}
		switch {
		case p.wantsData() && !p.withholds(r):
			if first {
				c.countInEpoch(r)
				first = false
			}
			c.mod(r, p, toBeSentWrite)
			p.sendWrite(r)
			remote = true
		case p.wantsOutOfSync() || p.withholding():
			c.mod(r, p, queueForSendOOS)
			p.sendOutOfSync(r)
		}
	}
	d.place.stamp.At++
	d.markMissed(r)
	return remote
}

// markMissed marks a write dirty toward the peers that it is not sent to. That
// is done now and not when the write ends: a bitmap that is exchanged meanwhile
// has to have it.
func (d *Device) markMissed(r *Request) {
	for i, p := range d.pds() {
		if p != nil && r.net[i]&netMask == 0 {
			p.setOutOfSync(r.sector, r.sectors())
			p.lacked(d.place.stamp.At)
		}
	}
	d.markAbsent(r.sector, r.sectors())
}

// sendWrite sends a write, behind the barrier of the epoch before its own.
// Mirrors w_send_dblock and drbd_send_dblock.
//
// One that the peer can't take ends the connection: it is then as any write that
// was sent and never answered, and the resync brings it.
func (p *PeerDevice) sendWrite(r *Request) {
	n := p.conn
	if why, ok := n.takes(r); !ok {
		n.fail(state.NetworkFailure, why)
		return
	}
	n.enter(r.epoch, true)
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

// dpFlags are the dp_flags of a write. Mirrors bio_flags_to_wire and
// drbd_send_dblock.
func (p *PeerDevice) dpFlags(r *Request) (f uint32) {
	switch r.op {
	case OpDiscard:
		f = wire.DPDiscard
	case OpWriteZeroes:
		f = wire.DPZeroes
		if r.may {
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
