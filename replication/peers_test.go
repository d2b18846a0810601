package replication

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// withPeers returns a node that is connected to n peers with the same data.
func withPeers(t *testing.T, n int, set func(*rig)) *rig {
	t.Helper()
	r := newRig(t)
	r.peers = n
	if set != nil {
		set(r)
	}
	r.start(ResOpts{})
	r.attach()
	for i := range n {
		r.on = ConnIndex(i)
		r.connect(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	}
	for i, p := range r.d().peerDevices() {
		if p.repl != state.Established || p.disk != state.UpToDate {
			t.Fatalf("peer %d: %v, %v, %v", i, p.conn.state, p.repl, p.disk)
		}
	}
	id := r.command(Command{Kind: CmdPrimary})
	for i := range n {
		r.on = ConnIndex(i)
		r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(state.SSSuccess)})
	}
	if r.replies[id] != state.SSSuccess {
		t.Fatalf("primary: %v", r.replies[id])
	}
	return r
}

// ack makes peers acknowledge a write.
func (r *rig) ack(tag uint16, peers ...int) {
	for _, i := range peers {
		for k := len(r.sent) - 1; k >= 0; k-- {
			if p := &r.sent[k].Packet; int(r.sent[k].Conn) == i && p.Code == wire.PData && p.Sector == unit.Sector(tag)*64 {
				r.on = ConnIndex(i)
				r.control(wire.Packet{Code: wire.PWriteAck, Sector: p.Sector, Size: p.DataLen, BlockID: p.BlockID})
				break
			}
		}
	}
}

// write writes to the block that belongs to a tag.
func (r *rig) write(tag uint16) { r.request(OpWrite, tag, unit.Sector(tag)*64, 4096) }

// barrier makes a peer acknowledge its oldest unacknowledged barrier.
func (r *rig) barrier(peer, epoch int) {
	for _, o := range r.sent {
		if p := &o.Packet; int(o.Conn) == peer && p.Code == wire.PBarrier {
			epoch--
			if epoch < 0 {
				size := uint32(0)
				for i := r.c.tl.head; i >= 0; i = r.c.tl.at(i).next {
					if q := r.c.tl.at(i); q.epoch == p.Barrier && q.net[peer]&expBarrAck != 0 && q.net[peer]&netDone == 0 && q.isWrite() {
						size++
					}
				}
				r.on = ConnIndex(peer)
				r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: p.Barrier, SetSize: size})
				return
			}
		}
	}
	r.t.Fatalf("peer %d got no such barrier", peer)
}

// A diskless Primary's flush is answered when each peer has acknowledged its outstanding epochs, even if they differ
// between the peers.
func TestFlushOfEpochsThatDiffer(t *testing.T) {
	for _, n := range []int{2, 3, 5} {
		r := withPeers(t, n, nil)
		id := r.command(Command{Kind: CmdDetach})
		for i := range n {
			r.on = ConnIndex(i)
			r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(state.SSSuccess)})
		}
		if r.replies[id] != state.SSSuccess {
			t.Fatalf("%d peers: detach: %v", n, r.replies[id])
		}
		r.write(1)
		for i := range n {
			r.ack(1, i)
		}
		r.on = 0 // it does not get the second write
		r.data(peerState(state.Secondary, state.Diskless, uint8(state.Established)))
		r.write(2)
		for i := 1; i < n; i++ {
			r.ack(2, i)
		}
		r.request(OpFlush, 3, 0, 0)
		if r.completed(3) {
			t.Fatalf("%d peers: flushed before anybody said so", n)
		}
		r.barrier(0, 0)
		for i := 1; i < n; i++ {
			r.barrier(i, 0)
			if r.completed(3) {
				t.Fatalf("%d peers: flushed, but peer %d owes an epoch", n, i)
			}
			r.barrier(i, 1)
		}
		if !r.completed(3) {
			t.Errorf("%d peers: the flush is never answered", n)
		}
	}
}

// The cost of a barrier ack does not depend on the backlog of another peer.
func BenchmarkBarrierAck(b *testing.B) {
	for _, behind := range []int{10, 8000} {
		b.Run(fmt.Sprint(behind), func(b *testing.B) {
			c := backlog(b, behind)
			n := c.conns[1]
			for b.Loop() {
				r := c.reqs.take()
				r.dev, r.op, r.done, r.epoch = c.vols[0], OpWrite, true, 7
				r.net[0] = netOK | expBarrAck
				c.mod(r, r.dev.peers[1], toBeSentWrite)
				r.net[1] = netOK | expBarrAck
				c.tl.push(r)
				if err := c.releaseEpoch(n, 7, 1); err != nil {
					b.Fatal(err)
				}
				r.net[0] |= netDone
				c.completeIfDone(r)
			}
		})
	}
}

// backlog is a core with two peers, the first of which owes so many barrier acks.
func backlog(b *testing.B, behind int) *Core {
	c := New(Config{Name: "r0", Seed: 7, Depth: 4096})
	net := DefaultNetConf()
	c.Step(&Event{Kind: EvCommand, Cmd: &Command{Kind: CmdNewVolume}})
	for i := range 2 {
		c.Step(&Event{Kind: EvCommand, Cmd: &Command{Kind: CmdNewPeer, Peer: uint8(rigPeer + i), Net: &net}})
	}
	for range behind {
		r := c.reqs.take()
		r.dev, r.op, r.done = c.vols[0], OpWrite, true
		c.mod(r, r.dev.peers[0], toBeSentWrite)
		r.net[0] = netOK | expBarrAck
		c.tl.push(r)
	}
	return c
}

// I/O that fencing has suspended resumes when each peer is back or fenced, and not before. A write that was in flight
// to all of them is answered then.
func TestWriteKeptForSeveral(t *testing.T) {
	for _, n := range []int{2, 3, 5} {
		r := withPeers(t, n, func(r *rig) { r.net.Fencing = FPStonith })
		r.write(1)
		for i := range n {
			r.step(Event{Kind: EvConnDown, Conn: ConnIndex(i), Down: DownNetwork, Why: "test"})
		}
		if r.called("fence-peer") != n || r.completed(1) {
			t.Fatalf("%d peers: %d fenced, completed %v", n, r.called("fence-peer"), r.completed(1))
		}
		r.on = 0
		r.up(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
		r.ack(1, 0)
		fenced := 1
		for _, h := range r.handlers {
			if h.Name != "fence-peer" || h.Conn == 0 {
				continue
			}
			if r.completed(1) || r.c.susp != SuspFencing {
				t.Fatalf("%d peers: after %d: completed %v, suspended %v", n, fenced, r.completed(1), r.c.susp)
			}
			r.step(Event{Kind: EvHandlerDone, ID: h.ID, Errno: fenceOutdated})
			fenced++
		}
		if !r.completed(1) || r.errnoOf(1) != 0 || r.c.susp != 0 {
			t.Errorf("%d peers: the write is pending for ever: suspended %v", n, r.c.susp)
		}
	}
}

// Each lost peer lacks all later writes. A new generation begins for each, and the superblock has its bitmap UUID.
func TestGenerationPerPeer(t *testing.T) {
	for _, n := range []int{2, 3, 5} {
		r := withPeers(t, n, nil)
		var since []uint64
		for i := range n {
			was := r.d().gens.Current()
			r.step(Event{Kind: EvConnDown, Conn: ConnIndex(i), Down: DownNetwork, Why: "test"})
			r.write(uint16(i))
			for k := i + 1; k < n; k++ {
				r.ack(uint16(i), k)
			}
			if !r.completed(uint16(i)) || r.errnoOf(uint16(i)) != 0 {
				t.Fatalf("%d peers: write %d: completed %v", n, i, r.completed(uint16(i)))
			}
			if r.d().gens.Current() == was {
				t.Fatalf("%d peers: no new generation when peer %d went", n, i)
			}
			since = append(since, was)
			for k, p := range r.d().peerDevices() {
				want := uint64(0)
				if k <= i {
					want = since[k]
				}
				if got := r.d().store.Peer(int(p.conn.peer)).BitmapUUID; got != want || p.gen().Bitmap != want {
					t.Errorf("%d peers, %d gone: peer %d lacks what came after %x, want %x", n, i+1, k, got, want)
				}
			}
		}
		for i := range n { // each comes back with what it had, and gets what it lacks
			r.on = ConnIndex(i)
			r.command(Command{Kind: CmdConnect, Peer: uint8(rigPeer + i)})
			r.up(wire.UUIDs{Current: since[i]}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
			p := r.d().peerDevices()[i]
			if p.repl != state.WFBitMapS {
				t.Errorf("%d peers: peer %d is back: %v", n, i, p.repl)
			}
			for tag := i; tag < n; tag++ {
				if !r.bm.Test(p.slot, unit.BitOf(unit.Sector(tag)*64)) {
					t.Errorf("%d peers: peer %d is not to get write %d", n, i, tag)
				}
			}
		}
	}
}
