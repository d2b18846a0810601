package replication

import (
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// chunksInFlight is how many packets of a bitmap are sent ahead of TCP.
const chunksInFlight = 16

// startBitmap begins the exchange of bitmaps if we just became the source; a
// target waits. Mirrors what entering C_WF_BITMAP_S does.
func (p *PeerDevice) startBitmap() {
	if p.repl == state.WFBitMapS {
		if p.talk != nil {
			p.talk.unsent = false
		}
		p.markUnanswered()
		p.sendBitmap(nil)
	}
}

// markUnanswered sets the bits of writes of which the peer has not said that they are on its
// disk. One that got a disk over a standing connection may have refused them before, and
// what we hear of that comes too late for the bitmap. drbd_queue_bitmap_io waits until there
// are none.
func (p *PeerDevice) markUnanswered() {
	p.dev.c.tl.walk(func(r *Request) bool {
		if s := r.net[p.conn.idx]; r.dev == p.dev && r.isWrite() && (s&netPending != 0 || s.onItsWay()) {
			p.setOutOfSync(r.sector, r.sectors())
		}
		return true
	})
}

// sendBitmap sends the whole bitmap; then is called when the last packet was
// handed to the shell. Mirrors drbd_send_bitmap.
func (p *PeerDevice) sendBitmap(then func()) {
	d, l := p.dev, p.conn.level()
	p.send = bitmapSender{active: true, codec: wire.NewBitmapSender(d.bits(), p.conn.net.UseRLE, l),
		mem: make([]byte, chunksInFlight*wire.MaxPacket), then: then}
	p.pumpBitmap()
}

// pumpBitmap lists as many packets as may be in flight.
func (p *PeerDevice) pumpBitmap() {
	n, s := p.conn, &p.send
	for i := 0; s.active && n.chunks < chunksInFlight; i++ {
		mem := s.mem[i*wire.MaxPacket:][:0:wire.MaxPacket]
		var k wire.Packet
		if !s.codec.Next(&k, slotBits{p.dev.bm, p.slot}, mem[:0:n.level().BitmapChunk()]) {
			then := s.then
			*s = bitmapSender{}
			n.c.unsettle()
			if then != nil {
				then()
			}
			return
		}
		n.chunks++
		o := p.sendOn(wire.Data, k.Code)
		o.Packet.Bytes = k.Bytes
		o.ID = makeID(idChunk, n.idx, 0, 0)
	}
}

// chunkSent goes on with a bitmap when TCP took what was sent of it.
func (c *Core) chunkSent(conn ConnIndex) {
	n := c.conns[conn]
	if n == nil || n.chunks == 0 {
		return
	}
	if n.chunks--; n.chunks > 0 {
		return // the buffers of a batch are used again when all of it is gone
	}
	n.pds(func(p *PeerDevice) {
		if p.send.active && n.usable() && p.dev.bm != nil {
			p.pumpBitmap()
		}
	})
}

// onBitmap takes a packet of the peer's bitmap. Mirrors receive_bitmap.
func (c *Core) onBitmap(n *Connection, p *PeerDevice, ev *Event) error {
	d := p.dev
	if d.bm == nil || p.slot < 0 {
		return nil
	}
	if !p.recv.active {
		p.recv = bitmapReceiver{active: true, codec: wire.NewBitmapReceiver(d.bits(), n.level())}
	}
	done, err := p.recv.codec.Take(ev.Packet, slotBits{d.bm, p.slot})
	if err != nil {
		return err
	}
	if !done {
		return nil
	}
	p.recv = bitmapReceiver{}
	if c.cluster.is {
		p.gotBitmap9()
		return nil
	}
	switch p.repl {
	case state.WFBitMapT:
		if n.nine() {
			p.sendBitmap(p.startTarget9)
			break
		}
		p.sendBitmap(func() {
			c.request("bitmaps merged", func(s *resource.State) { p.of(s).Move(state.WFSyncUUID) })
		})
	case state.WFBitMapS:
		p.startSource()
	}
	return nil
}

// gotBitmap9 takes a whole bitmap: the answer to our offer, or one of the peer's.
func (p *PeerDevice) gotBitmap9() {
	switch w, peers := p.words(), state.Repl(p.lastConn); {
	case p.repl == state.WFBitMapS && peers == state.WFBitMapS:
		w.crossed = true
	case p.repl == state.WFBitMapS:
		p.startSource()
	case p.conn.ours() && peers != state.WFBitMapS: // of a resync that a lost disk has ended
	default:
		w.offered = true
		if !p.conn.ours() {
			w.course = courseTake
		}
	}
	p.dev.c.unsettle()
}
