package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// dual returns one of two Primaries. If resolve is true, it decides conflicts.
func dual(t *testing.T, resolve bool) *rig {
	r := newRig(t)
	r.net.TwoPrimaries = true
	r.pair()
	r.promote()
	r.n().resolve = resolve
	r.data(peerState(state.Primary, state.UpToDate, uint8(state.Established)))
	return r
}

// theirs is a write of the peer.
func (r *rig) theirs(sector unit.Sector, bytes uint32, id uint64, seq uint32) {
	r.data(wire.Packet{Code: wire.PData, Sector: sector, DataLen: bytes, BlockID: id, Seq: seq, Flags: wire.DPSendWriteAck})
}

// ours is a write of ours that the peer has not answered; it returns its packet.
func (r *rig) ours(tag uint16, sector unit.Sector, bytes uint32) wire.Packet {
	r.t.Helper()
	r.request(OpWrite, tag, sector, bytes)
	k := r.last(wire.PData)
	if k == nil || k.Sector != sector {
		r.t.Fatalf("no write of sector %d was sent", sector)
	}
	return *k
}

func TestDecider(t *testing.T) {
	for _, c := range []struct {
		name   string
		sector unit.Sector
		bytes  uint32
		want   wire.Code
	}{
		{"inside of ours", 16, 4096, wire.PSuperseded},
		{"the same", 8, 16384, wire.PSuperseded},
		{"across its end", 32, 8192, wire.PRetryWrite},
		{"around it", 0, 65536, wire.PRetryWrite},
		{"beside it", 40, 4096, wire.PWriteAck},
	} {
		r := dual(t, true)
		r.ours(0, 8, 16384)
		r.theirs(c.sector, c.bytes, 77, 1)
		if k := r.last(c.want); k == nil || k.BlockID != 77 || k.Sector != c.sector || k.Size != c.bytes {
			t.Errorf("%s: %+v", c.name, k)
		}
		if len(r.bufs) != 0 {
			t.Errorf("%s: a buffer is left", c.name)
		}
		r.data(wire.Packet{Code: wire.PBarrier, Barrier: 5})
		if k := r.last(wire.PBarrierAck); k == nil || k.SetSize != 1 {
			t.Errorf("%s: the epoch ends as %+v", c.name, k)
		}
	}
}

// A peer's write that has overtaken an earlier ack waits for that ack, because the peer made it after it had our write.
func TestDeciderWaitsForAcks(t *testing.T) {
	r := dual(t, true)
	k := r.ours(0, 8, 4096)
	r.theirs(8, 4096, 77, 2)
	if r.last(wire.PSuperseded) != nil || r.last(wire.PWriteAck) != nil {
		t.Fatal("answered though an ack is missing")
	}
	r.control(wire.Packet{Code: wire.PWriteAck, Sector: 8, Size: 4096, BlockID: k.BlockID, Seq: 1})
	if w := r.last(wire.PWriteAck); w == nil || w.BlockID != 77 || r.last(wire.PSuperseded) != nil {
		t.Errorf("%+v", w)
	}

	r = dual(t, true)
	r.theirs(8, 4096, 77, 2)
	r.now += int64(r.net.PingTimeo) * 1e8
	r.step(Event{Kind: EvTick})
	if r.n().state == state.Connected || len(r.bufs) != 0 {
		t.Errorf("%v, %d buffers, though the ack did not come", r.n().state, len(r.bufs))
	}
}

// After hours of load, 0 would pass for the latest sequence number. A packet that has none must not count.
func TestDeciderWaitsForAcksAfterAStateChange(t *testing.T) {
	const late = 0x9000_0000
	r := dual(t, true)
	r.p().peerSeq = late
	r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(state.SSSuccess)})
	r.ours(0, 8, 4096)
	r.theirs(8, 4096, 77, late+2)
	if len(r.p().seqWait) != 1 {
		t.Error("the peer's write does not wait for the ack that was sent before it")
	}
}

// A write of ours that the peer has acknowledged is no conflict, even if it is not on our own disk yet. The peer's
// newer write waits for it.
func TestDeciderHasItAnswered(t *testing.T) {
	r := dual(t, true)
	r.holdDisk = func(io DiskIO) bool { return io.Op == OpWrite }
	k := r.ours(0, 8, 4096)
	r.control(wire.Packet{Code: wire.PWriteAck, Sector: 8, Size: 4096, BlockID: k.BlockID, Seq: 1})
	r.theirs(8, 4096, 77, 2)
	if r.last(wire.PSuperseded) != nil || len(r.ios) != 1 {
		t.Fatalf("%d writes at the same time", len(r.ios))
	}
	r.release()
	if w := r.last(wire.PWriteAck); w == nil || w.BlockID != 77 || !r.completed(0) {
		t.Errorf("%+v", w)
	}
}

// The other node holds the winner's write until its own is answered.
func TestLoser(t *testing.T) {
	r := dual(t, false)
	k := r.ours(0, 8, 4096)
	r.theirs(8, 4096, 77, 1)
	if r.last(wire.PWriteAck) != nil {
		t.Fatal("the winner's write was done before ours is answered")
	}
	r.control(wire.Packet{Code: wire.PSuperseded, Sector: 8, Size: 4096, BlockID: k.BlockID, Seq: 2})
	if w := r.last(wire.PWriteAck); w == nil || w.BlockID != 77 || !r.completed(0) {
		t.Errorf("%+v, completed %v", w, r.completed(0))
	}
}

// A write that is retried comes after the winner's, as a new request. The old request counts in its epoch.
func TestLoserTriesAgain(t *testing.T) {
	r := dual(t, false)
	k := r.ours(0, 8, 8192)
	r.theirs(16, 8192, 77, 1)
	r.control(wire.Packet{Code: wire.PRetryWrite, Sector: 8, Size: 8192, BlockID: k.BlockID, Seq: 2})
	if w := r.last(wire.PWriteAck); w == nil || w.BlockID != 77 || r.completed(0) {
		t.Fatalf("%+v, completed %v", w, r.completed(0))
	}
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.last(wire.PBarrier).Barrier, SetSize: 1})
	again := r.last(wire.PData)
	if again.BlockID == k.BlockID || again.Sector != 8 || again.DataLen != 8192 {
		t.Fatalf("%+v", again)
	}
	r.control(wire.Packet{Code: wire.PWriteAck, Sector: 8, Size: 8192, BlockID: again.BlockID, Seq: 4})
	if !r.completed(0) || len(r.done) != 1 {
		t.Errorf("answered %d times", len(r.done))
	}
	r.step(Event{Kind: EvTick})
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.last(wire.PBarrier).Barrier, SetSize: 1})
	if r.n().state != state.Connected || r.c.tl.n != 0 {
		t.Errorf("%v, %d requests in the transfer log", r.n().state, r.c.tl.n)
	}
	if err := r.c.CheckIdle(); err != nil {
		t.Error(err)
	}
}

// A peer that never ends an epoch with a conflict is dropped.
func TestConflictTimeout(t *testing.T) {
	r := dual(t, false)
	k := r.ours(0, 8, 4096)
	r.control(wire.Packet{Code: wire.PSuperseded, Sector: 8, Size: 4096, BlockID: k.BlockID, Seq: 1})
	for range 60 {
		r.now += 1e9
		r.step(Event{Kind: EvTick})
	}
	if r.n().state == state.Connected {
		t.Error("still connected")
	}
}

// A diskless decider refuses the peer's writes in their order, and waits for nothing afterwards.
func TestDeciderWithoutDisk(t *testing.T) {
	r := dual(t, true)
	r.command(Command{Kind: CmdDetach, Force: true})
	if r.d().disk >= state.Inconsistent {
		t.Fatalf("%v", r.d().disk)
	}
	r.theirs(8, 4096, 77, 3)
	if k := r.last(wire.PNegAck); k == nil || k.BlockID != 77 || len(r.p().seqWait) != 0 {
		t.Errorf("%+v, %d wait", k, len(r.p().seqWait))
	}
	if r.p().mustWaitForSeq(4) {
		t.Error("the next one waits for what has been refused")
	}
}

// The peer's write is answered when ours is on our disk, because older data could be read here until then. A write with
// FUA is retried, because ours may not be stable.
func TestDeciderEndsItsOwnFirst(t *testing.T) {
	for flags, want := range map[uint32]wire.Code{0: wire.PSuperseded, wire.DPFUA: wire.PRetryWrite} {
		r := dual(t, true)
		r.holdDisk = func(io DiskIO) bool { return io.Op == OpWrite }
		r.ours(0, 8, 4096)
		r.data(wire.Packet{Code: wire.PData, Sector: 8, DataLen: 4096, BlockID: 77, Seq: 1, Flags: wire.DPSendWriteAck | flags})
		if r.last(wire.PSuperseded) != nil || r.last(wire.PRetryWrite) != nil {
			t.Fatal("answered before ours is done")
		}
		r.release()
		if k := r.last(want); k == nil || k.BlockID != 77 {
			t.Errorf("flags %x: %+v", flags, k)
		}
	}
}

// A write of ours that never goes to the peer, which has no disk, is no conflict.
func TestDeciderBesideDiskless(t *testing.T) {
	r := dual(t, true)
	r.data(peerState(state.Primary, state.Diskless, uint8(state.Established)))
	r.holdDisk = func(io DiskIO) bool { return io.Op == OpWrite }
	r.request(OpWrite, 0, 8, 4096)
	r.theirs(8, 4096, 77, 1)
	r.release()
	if k := r.last(wire.PWriteAck); k == nil || k.BlockID != 77 {
		t.Errorf("%+v, %+v", k, r.last(wire.PRetryWrite))
	}
}

// A retry waits for the write that it lost against, which may arrive later than the refusal.
func TestLoserAwaitsWinner(t *testing.T) {
	for diskless, want := range map[bool]wire.Code{false: wire.PWriteAck, true: wire.PNegAck} {
		r := dual(t, false)
		k := r.ours(0, 8, 8192)
		r.control(wire.Packet{Code: wire.PRetryWrite, Sector: 8, Size: 8192, BlockID: k.BlockID, Seq: 1})
		if again := r.last(wire.PData); again.BlockID != k.BlockID {
			t.Fatal("tried again at once")
		}
		if diskless {
			r.command(Command{Kind: CmdDetach, Force: true})
		}
		r.theirs(0, 8192, 77, 2)
		if w := r.last(want); w == nil || w.BlockID != 77 {
			t.Fatalf("the winner's write: %+v", w)
		}
		if again := r.last(wire.PData); again.BlockID == k.BlockID || again.Sector != 8 || r.completed(0) {
			t.Errorf("diskless %v: %+v, completed %v", diskless, again, r.completed(0))
		}
	}
}

// A retry does not wait for a winning write that our failed disk has refused earlier.
func TestLoserHasRefusedWinner(t *testing.T) {
	r := dual(t, false)
	k := r.ours(0, 8, 8192)
	r.command(Command{Kind: CmdDetach, Force: true})
	r.theirs(0, 8192, 77, 1)
	if w := r.last(wire.PNegAck); w == nil || w.BlockID != 77 {
		t.Fatalf("the winner's write: %+v", w)
	}
	r.control(wire.Packet{Code: wire.PRetryWrite, Sector: 8, Size: 8192, BlockID: k.BlockID, Seq: 2})
	if again := r.last(wire.PData); again.BlockID == k.BlockID || again.Sector != 8 {
		t.Errorf("not tried again: %d in the admission queue", r.d().admission.n)
	}
}

// If the connection breaks while the winner's write waits for ours, ours is answered and the other is dropped, because
// it would overwrite the newer data.
func TestLoserLosesWinner(t *testing.T) {
	r := dual(t, false)
	r.ours(0, 8, 4096)
	r.theirs(8, 8192, 77, 1)
	written := false
	r.holdDisk = func(io DiskIO) bool { written = written || io.Op == OpWrite; return false }
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	r.step(Event{Kind: EvTick})
	if !r.completed(0) || written || r.n().orphans != 0 || len(r.bufs) != 0 {
		t.Errorf("ours is answered: %v, theirs written: %v, %d orphans, %d buffers", r.completed(0), written, r.n().orphans, len(r.bufs))
	}
}

// A verify does not report a difference for a write that our disk has and that waits for its retry.
func TestVerifyBesideConflict(t *testing.T) {
	r := newRig(t)
	r.net.TwoPrimaries, r.net.VerifyAlg = true, "crc32c"
	r.pair()
	r.promote()
	r.data(peerState(state.Primary, state.UpToDate, uint8(state.Established)))
	k := r.ours(0, 8, 8192)
	r.data(wire.Packet{Code: wire.PStateChgReq, Mask: wire.StateConn, Value: wire.StateWord(0).WithConn(uint8(state.VerifyS))})
	r.data(wire.Packet{Code: wire.POVRequest, Sector: 8, Size: 4096, BlockID: wire.IDSyncer})
	r.control(wire.Packet{Code: wire.PRetryWrite, Sector: 8, Size: 8192, BlockID: k.BlockID, Seq: 1})
	if r.last(wire.POVReply) != nil || r.last(wire.PNegRSDReply) == nil {
		t.Errorf("%v: digest %+v, refusal %+v", r.p().repl, r.last(wire.POVReply), r.last(wire.PNegRSDReply))
	}
}

// A retry waits while a send queue still refers to the buffer of its first attempt.
func TestLoserAwaitsQueuedSend(t *testing.T) {
	r := dual(t, false)
	k := r.ours(0, 8, 8192)
	old := r.c.byBlockID(k.BlockID, 8)
	r.control(wire.Packet{Code: wire.PRetryWrite, Sector: 8, Size: 8192, BlockID: k.BlockID, Seq: 1})
	old.net[0] |= netQueued // This stands for a slow third node.
	r.theirs(0, 8192, 77, 2)
	if r.last(wire.PData).BlockID != k.BlockID || r.completed(0) {
		t.Fatal("the retry began while the first attempt was queued")
	}
	r.step(Event{Kind: EvSent, ID: makeID(idSent, 0, old.gen, old.idx)})
	if r.last(wire.PData).BlockID == k.BlockID {
		t.Fatal("the write was not tried again")
	}
}
