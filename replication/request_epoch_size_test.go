package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// barrierOf returns the number of the last barrier that was sent.
func (r *rig) barrierOf() uint32 {
	b := r.last(wire.PBarrier)
	if b == nil {
		r.t.Fatal("no barrier was sent")
	}
	return b.Barrier
}

// ackTo answers the last write with a block ack of a kind.
func (r *rig) ackTo(code wire.Code, sector unit.Sector) {
	for i := len(r.sent) - 1; i >= 0; i-- {
		if p := &r.sent[i].Packet; p.Code == wire.PData && p.Sector == sector {
			r.control(wire.Packet{Code: code, Sector: sector, BlockID: p.BlockID, Size: 4096, Seq: p.Seq})
			return
		}
	}
	r.t.Fatalf("no write of sector %d was sent", sector)
}

// diskless makes us a Primary without a disk that waits for data.
func (r *rig) diskless() {
	r.start(ResOpts{OnNoData: OnDSuspendIO})
	r.connect(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	r.promote()
}

// A write that the peer has refused, and that now waits for data, still counts in its epoch on the peer.
func TestNegAckedWriteCountsInItsEpoch(t *testing.T) {
	r := newRig(t)
	r.diskless()
	r.request(OpWrite, 0, 0, 4096)
	r.request(OpWrite, 1, 8, 4096)
	r.ackTo(wire.PWriteAck, 8)
	r.data(peerState(state.Secondary, state.Failed, 10))
	r.ackTo(wire.PNegAck, 0)
	if r.completed(0) || !r.completed(1) || !r.c.suspended() {
		t.Fatalf("completed %v %v, suspended %v", r.completed(0), r.completed(1), r.c.suspended())
	}
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.barrierOf(), SetSize: 2})
	if r.n().state != state.Connected {
		t.Fatalf("connection %v: %s", r.n().state, r.n().wantWhy)
	}
	if r.c.tl.n != 0 {
		t.Errorf("%d requests in the transfer log", r.c.tl.n)
	}
	r.data(peerState(state.Secondary, state.UpToDate, 10))
	r.ackTo(wire.PWriteAck, 0)
	if !r.completed(0) {
		t.Error("the write is never completed")
	}
}

// That also holds if the connection breaks before the barrier ack.
func TestNegAckedWriteAndLostConnection(t *testing.T) {
	r := newRig(t)
	r.diskless()
	r.request(OpWrite, 0, 0, 4096)
	r.data(peerState(state.Secondary, state.Failed, 10))
	r.ackTo(wire.PNegAck, 0)
	r.step(Event{Kind: EvConnDown, Down: DownNetwork})
	if r.c.tl.n != 0 || r.completed(0) {
		t.Errorf("%d requests in the transfer log, completed %v", r.c.tl.n, r.completed(0))
	}
	if free := len(r.c.reqs.free); free != len(r.c.reqs.reqs)-1 {
		t.Errorf("%d of %d requests are free", free, len(r.c.reqs.reqs))
	}
}

// A write that the peer took for superseded counts in its epoch.
func TestSupersededWriteCountsInItsEpoch(t *testing.T) {
	r := newRig(t)
	r.net.TwoPrimaries = true
	r.pair()
	r.promote()
	r.request(OpWrite, 0, 0, 4096)
	r.request(OpWrite, 1, 8, 4096)
	r.ackTo(wire.PSuperseded, 0)
	r.ackTo(wire.PWriteAck, 8)
	if !r.completed(0) || !r.completed(1) {
		t.Fatal("not completed")
	}
	r.step(Event{Kind: EvTick})
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.barrierOf(), SetSize: 2})
	if r.n().state != state.Connected || r.c.tl.n != 0 {
		t.Errorf("connection %v, %d requests in the transfer log", r.n().state, r.c.tl.n)
	}
}

// If the superblock with a new generation cannot be written, a write that waits for it fails, because no node has it.
func TestFailedGenerationIsNoSuccess(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.request(OpWrite, 0, 0, 4096)
	r.ackTo(wire.PWriteAck, 0)
	r.done = nil
	r.holdMeta = true
	r.request(OpWrite, 1, 0, 4096) // hot
	r.step(Event{Kind: EvConnDown, Down: DownNetwork})
	if r.completed(1) {
		t.Fatal("completed before the new generation is stable")
	}
	r.failMeta = true
	r.release()
	if !r.completed(1) || r.done[0].Errno == 0 {
		t.Errorf("completions %+v, disk %v", r.done, r.d().disk)
	}
}

// A request that starts in Ready, and not in Step, has its ack timer armed.
func TestAckTimerOfAQueuedRequest(t *testing.T) {
	r := newRig(t)
	r.net.Timeout, r.net.KoCount = 10, 2
	r.pair()
	r.promote()
	r.command(Command{Kind: CmdSuspendIO})
	r.request(OpWrite, 0, 0, 4096)
	r.command(Command{Kind: CmdResumeIO})
	if r.last(wire.PData) == nil || r.c.NextTimer() > r.now+2e9 {
		t.Errorf("the next timer is in %d ms", (r.c.NextTimer()-r.now)/1e6)
	}
}

// The core panics on a request that no block device with our limits would issue.
func TestRequestMustFit(t *testing.T) {
	for _, ev := range []Event{
		{Kind: EvRequest, Op: OpWriteZeroes, Bytes: wire.MaxTrimSize + 512},
		{Kind: EvRequest, Op: OpDiscard, Bytes: wire.MaxTrimSize + 512},
		{Kind: EvRequest, Op: OpWrite, Bytes: 100},
		{Kind: EvRequest, Op: OpRead},
	} {
		r := newRig(t)
		r.pair()
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("%v of %d bytes was taken", ev.Op, ev.Bytes)
				}
			}()
			r.step(ev)
		}()
	}
}

// A write that was kept while I/O was suspended, and that our disk does not have
// because it was attached later, goes there too.
func TestKeptWriteGoesToADiskAttachedSince(t *testing.T) {
	r := newRig(t)
	r.diskless()
	newer := wire.UUIDs{Current: rigUUID + 0x100, Bitmap: rigUUID}
	r.data(wire.Packet{Code: wire.PUUIDs, UUIDs: &newer}) // it wrote alone
	r.request(OpWrite, 0, 0, 4096)
	r.command(Command{Kind: CmdSuspendIO})
	r.attach()
	r.data(wire.Packet{Code: wire.PUUIDs, UUIDs: &newer})
	r.data(peerState(state.Secondary, state.UpToDate, 10))
	if r.p().repl != state.WFBitMapT {
		t.Fatalf("replication %v, disk %v", r.p().repl, r.d().disk)
	}
	r.bm.Set(0, 100, 200)
	r.bitmap()
	r.data(wire.Packet{Code: wire.PSyncUUID, UUID: 0x2222222222222220})
	r.step(Event{Kind: EvConnDown, Down: DownNetwork})
	written := 0
	r.holdDisk = func(io DiskIO) bool {
		if io.Op == OpWrite && io.Sector == 0 {
			written++
		}
		return false
	}
	newer.Bitmap = 0x2222222222222220
	r.up(newer, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	if r.p().repl != state.WFBitMapT {
		t.Fatalf("replication %v, disk %v", r.p().repl, r.d().disk)
	}
	r.bitmap()
	r.data(wire.Packet{Code: wire.PSyncUUID, UUID: 0x2222222222222220})
	r.command(Command{Kind: CmdResumeIO})
	r.ackTo(wire.PWriteAck, 0)
	if written == 0 || !r.completed(0) {
		t.Errorf("%d writes to our disk, completed %v", written, r.completed(0))
	}
}
