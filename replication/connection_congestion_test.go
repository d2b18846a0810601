package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// aheadRig is a Primary that has pulled ahead after one write of 64 KiB.
func aheadRig(t *testing.T) *rig {
	r := newRig(t)
	r.net.Protocol, r.net.OnCongestion, r.net.CongFill = ProtocolA, OCPullAhead, 128
	r.pair()
	r.promote()
	r.request(OpWrite, 0, 0, 64<<10)
	r.request(OpWrite, 1, 128, 64<<10)
	if r.p().repl != state.Ahead || r.p().disk != state.Consistent {
		t.Fatalf("%v, %v", r.p().repl, r.p().disk)
	}
	return r
}

// The packets are those of the captured session: data, barrier, P_STATE, then P_OUT_OF_SYNC for the writes that the
// peer does not get, and P_SYNC_UUID after a second.
func TestAhead(t *testing.T) {
	r := aheadRig(t)
	var got []wire.Code
	for i := range r.sent {
		switch c := r.sent[i].Packet.Code; c {
		case wire.PData, wire.PBarrier, wire.POutOfSync:
			got = append(got, c)
		case wire.PState:
			if r.sent[i].Packet.State.Conn() == uint8(state.Ahead) {
				got = append(got, c)
			}
		}
	}
	want := []wire.Code{wire.PData, wire.PBarrier, wire.PState, wire.POutOfSync}
	if len(got) != len(want) {
		t.Fatalf("sent %v, want %v", got, want)
	}
	for i := range want {
		if got[i] != want[i] {
			t.Fatalf("sent %v, want %v", got, want)
		}
	}
	if k := r.last(wire.POutOfSync); k.Sector != 128 || k.Size != 64<<10 || !r.completed(1) {
		t.Errorf("%+v, completed %v", k, r.completed(1))
	}
	r.data(wire.Packet{Code: wire.PRSDataRequest, Sector: 0, Size: 4096, BlockID: wire.IDSyncer})
	if k := r.last(wire.PRSCancel); k == nil {
		t.Error("a resync request is served while Ahead")
	}
	r.now += 5e9
	r.step(Event{Kind: EvTick})
	if r.p().repl != state.Ahead {
		t.Fatalf("%v though the write is in flight", r.p().repl)
	}
	k := r.last(wire.PBarrier)
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: k.Barrier, SetSize: 1})
	r.step(Event{Kind: EvTick})
	r.now += aheadPause
	r.step(Event{Kind: EvTick})
	if k := r.last(wire.PSyncUUID); r.p().repl != state.SyncSource || k == nil || r.p().disk != state.Inconsistent {
		t.Fatalf("%v, %v, %+v", r.p().repl, r.p().disk, k)
	}
}

// A lost connection while Ahead leaves a new generation and the dirty bits.
func TestAheadLost(t *testing.T) {
	r := aheadRig(t)
	was := r.gen().Current
	r.step(Event{Kind: EvConnDown, Down: DownNetwork})
	if g := r.gen(); g.Current == was || g.Bitmap == 0 || r.p().weight() != 32 {
		t.Errorf("%+v, %d bits", g, r.p().weight())
	}
}

// The peer of a node that is Ahead becomes Behind and Outdated. P_OUT_OF_SYNC sets its bits, and P_SYNC_UUID makes it
// the target.
func TestBehind(t *testing.T) {
	r := newRig(t)
	r.net.Protocol = ProtocolA
	r.pair()
	r.data(peerState(state.Primary, state.UpToDate, uint8(state.Ahead)))
	if r.p().repl != state.Behind || r.d().disk != state.Outdated {
		t.Fatalf("%v, %v", r.p().repl, r.d().disk)
	}
	r.data(wire.Packet{Code: wire.POutOfSync, Sector: 128, Size: 64 << 10})
	r.data(wire.Packet{Code: wire.PSyncUUID, UUID: 0x2222222222222220})
	if r.p().repl != state.SyncTarget || r.d().disk != state.Inconsistent || r.p().weight() != 16 {
		t.Fatalf("%v, %v, %d bits", r.p().repl, r.d().disk, r.p().weight())
	}
	r.data(peerState(state.Primary, state.UpToDate, uint8(state.Ahead)))
	if r.p().repl != state.Behind || r.d().disk != state.Inconsistent {
		t.Fatalf("again: %v, %v", r.p().repl, r.d().disk)
	}
}

// answering returns a resync source that has sent the first of some blocks, and has on-congestion pull-ahead.
func answering(t *testing.T, blocks unit.Bit) *rig {
	r := newRig(t)
	r.net.Protocol, r.net.OnCongestion, r.net.CongFill = ProtocolA, OCPullAhead, 8
	r.source(blocks)
	r.promote()
	r.data(wire.Packet{Code: wire.PRSDataRequest, Sector: 0, Size: 4096, BlockID: wire.IDSyncer})
	return r
}

// A source pulls ahead only when its resync answers have arrived. A later answer would mark a block as in sync that was
// written meanwhile.
func TestAheadFromSource(t *testing.T) {
	r := answering(t, 64)
	far := unit.Sector(1000 * 8)
	r.request(OpWrite, 0, far, 4096)
	r.request(OpWrite, 1, far+8, 4096)
	if r.p().repl != state.SyncSource {
		t.Fatalf("%v with an answer on its way", r.p().repl)
	}
	r.data(wire.Packet{Code: wire.PRSDataRequest, Sector: 8, Size: 4096, BlockID: wire.IDSyncer})
	if r.last(wire.PRSCancel) == nil {
		t.Error("another request is served")
	}
	r.control(wire.Packet{Code: wire.PRSWriteAck, Sector: 0, Size: 4096, BlockID: wire.IDSyncer, Seq: 1})
	r.request(OpWrite, 2, far+16, 4096)
	if r.p().repl != state.Ahead {
		t.Fatalf("%v", r.p().repl)
	}
}

// That also holds if an application's write has ended the resync before its last answer has arrived.
func TestAheadAfterSource(t *testing.T) {
	r := answering(t, 1)
	r.request(OpWrite, 0, 0, 4096)
	r.ackTo(wire.PRSWriteAck, 0)
	if r.p().repl != state.Established || r.p().weight() != 0 {
		t.Fatalf("%v with %d bits", r.p().repl, r.p().weight())
	}
	r.request(OpWrite, 1, 0, 4096)
	if r.p().repl != state.Established {
		t.Fatalf("%v with an answer on its way", r.p().repl)
	}
	r.control(wire.Packet{Code: wire.PRSWriteAck, Sector: 0, Size: 4096, BlockID: wire.IDSyncer, Seq: 2})
	r.request(OpWrite, 2, 0, 4096)
	if r.p().repl != state.Ahead {
		t.Fatalf("%v", r.p().repl)
	}
}

// The writes that a peer has missed are resynced even if the writer has been demoted before the connection breaks.
func TestAheadAndDemoted(t *testing.T) {
	r := aheadRig(t)
	k := r.last(wire.PBarrier)
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: k.Barrier, SetSize: 1})
	id := r.command(Command{Kind: CmdSecondary})
	if r.replies[id] != state.SSSuccess || r.p().repl != state.Ahead {
		t.Fatalf("%v, %v", r.replies[id], r.p().repl)
	}
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	r.up(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.Outdated, 8))
	if r.p().repl != state.WFBitMapS {
		t.Errorf("%v with %d bits", r.p().repl, r.p().weight())
	}
}

// That also holds for writes that the peer has refused. Its failed disk is reported on the other stream, when no node
// is Primary any more.
func TestNegAckedAndDemoted(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.request(OpWrite, 0, 0, 4096)
	r.ackTo(wire.PNegAck, 0)
	id := r.command(Command{Kind: CmdSecondary})
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.barrierOf(), SetSize: 1})
	if r.replies[id] != state.SSSuccess || !r.completed(0) {
		t.Fatalf("%v, completed %v", r.replies[id], r.completed(0))
	}
	r.data(peerState(state.Secondary, state.Diskless, 10))
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	r.up(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	if r.p().repl != state.WFBitMapS {
		t.Errorf("%v with %d bits", r.p().repl, r.p().weight())
	}
}

// We are Ahead when the peer is lost, and I/O is suspended. When the peer is back, the postponed generation begins, and
// the peer gets what it has missed.
func TestAheadAndSuspended(t *testing.T) {
	r := aheadRig(t)
	r.n().net.Fencing = FPStonith
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.last(wire.PBarrier).Barrier, SetSize: 1})
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	if !r.c.suspended() || r.c.tl.n != 0 {
		t.Fatalf("suspended %v, %d requests in the transfer log", r.c.suspended(), r.c.tl.n)
	}
	for range 2 {
		r.up(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.Outdated, 8))
	}
	if r.p().repl != state.WFBitMapS {
		t.Errorf("%v with %d bits", r.p().repl, r.p().weight())
	}
}

// A node that is Behind lacks writes. Neither node counts it as UpToDate when the other disk fails.
func TestDiskLostWhileAhead(t *testing.T) {
	for missed, want := range map[uint32]state.Disk{0: state.UpToDate, 64 << 10: state.Inconsistent} {
		r := newRig(t)
		r.net.Protocol = ProtocolA
		r.pair()
		r.data(peerState(state.Primary, state.UpToDate, uint8(state.Ahead)))
		if missed > 0 {
			r.data(wire.Packet{Code: wire.POutOfSync, Sector: 128, Size: missed})
		}
		r.data(peerState(state.Primary, state.Failed, uint8(state.Established)))
		if r.d().disk != want || r.p().repl != state.Established {
			t.Errorf("Behind by %d bytes: %v, %v", missed, r.d().disk, r.p().repl)
		}
	}
	r := aheadRig(t)
	r.command(Command{Kind: CmdDetach, Force: true})
	if r.d().disk != state.Diskless || r.p().disk != state.Inconsistent {
		t.Errorf("Ahead: our disk %v, the peer's %v", r.d().disk, r.p().disk)
	}
}
