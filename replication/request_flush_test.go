package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// primaryTarget makes a Primary that lacks its first blocks.
func (r *rig) primaryTarget() {
	r.start(ResOpts{})
	r.attach()
	r.bm.Set(0, 0, 8)
	r.connect(wire.UUIDs{Current: rigUUID + 0x100, Bitmap: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	r.bitmap()
	r.data(wire.Packet{Code: wire.PSyncUUID, UUID: 0x2222222222222220})
	r.promote()
	if r.p().repl != state.SyncTarget {
		r.t.Fatal(r.p().repl)
	}
}

// The flush of a Primary that is a resync target waits for the source's flush, because the source's data count after a
// power cut.
func TestFlushOfSyncTarget(t *testing.T) {
	r := newRig(t)
	r.primaryTarget()
	r.request(OpWrite, 0, 4096, 4096)
	r.ackWrite()
	r.request(OpFlush, 1, 0, 0)
	if !r.completed(0) || r.completed(1) {
		t.Fatalf("write done %v, flush done %v before the source has flushed", r.completed(0), r.completed(1))
	}
	b := r.last(wire.PBarrier)
	if b == nil {
		t.Fatal("the source is not asked to flush")
	}
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: b.Barrier, SetSize: 1})
	if r.errnoOf(1) != 0 {
		t.Error("the flush failed")
	}
}

// The source is lost before it has flushed. If the resync has ended meanwhile, our disk does the flush, once. Otherwise
// no disk can.
func TestFlushOutlivesResync(t *testing.T) {
	for _, row := range []struct {
		ended         bool
		disk, flushed int32 // errno of our disk's flush, and of the application's
	}{{true, 0, 0}, {true, errIO, errIO}, {false, 0, errIO}} {
		r := newRig(t)
		r.volatile, r.disk.OnIOError = true, EPPassOn
		r.primaryTarget()
		r.request(OpWrite, 0, 4096, 4096)
		r.ackWrite()
		r.request(OpFlush, 1, 0, 0)
		r.ticks()
		if row.ended {
			ask := r.last(wire.PRSDataRequest)
			r.data(wire.Packet{Code: wire.PRSDataReply, Sector: ask.Sector, BlockID: wire.IDSyncer, DataLen: ask.Size})
		}
		if r.completed(1) || (r.d().disk == state.UpToDate) != row.ended {
			t.Fatalf("%+v: flush done %v, disk %v", row, r.completed(1), r.d().disk)
		}
		r.holdDisk = func(io DiskIO) bool { return io.Op == OpFlush && row.ended }
		r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
		if row.ended && (r.completed(1) || len(r.ios) == 0) {
			t.Fatalf("%+v: flush done %v, and %d of our disk are under way", row, r.completed(1), len(r.ios))
		}
		held := r.ios
		r.ios, r.holdDisk = nil, nil
		for _, io := range held {
			r.endDisk(io, row.disk)
		}
		r.release()
		if got := r.errnoOf(1); got != row.flushed {
			t.Errorf("%+v: errno %d", row, got)
		}
	}
}

// With two Primaries a flush waits for both disks, because the data of either may count after both nodes have lost
// power. Without the other Primary, our disk is enough.
func TestFlushBesidePrimary(t *testing.T) {
	for _, lost := range []bool{false, true} {
		r := dual(t, true)
		r.request(OpWrite, 0, 0, 4096)
		r.ackWrite()
		r.request(OpFlush, 1, 0, 0)
		if !r.completed(0) || r.completed(1) {
			t.Fatalf("write done %v, flush done %v before the peer has flushed", r.completed(0), r.completed(1))
		}
		if lost {
			r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
		} else {
			r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.barrierOf(), SetSize: 1})
		}
		if !r.completed(1) || r.errnoOf(1) != 0 {
			t.Errorf("lost %v: the flush is done %v, errno %d", lost, r.completed(1), r.errnoOf(1))
		}
	}
}

// If our disk fails during a flush, that flush proves nothing. The peer's data count from then on, and it may not have
// flushed yet.
func TestFlushOfFailedDisk(t *testing.T) {
	r := newRig(t)
	r.volatile = true
	r.pair()
	r.promote()
	r.request(OpWrite, 0, 0, 4096)
	r.ackWrite()
	r.holdDisk = func(io DiskIO) bool { return true }
	r.request(OpFlush, 1, 0, 0)
	first := r.barrierOf()
	r.request(OpWrite, 2, 64, 4096)
	r.ackWrite()
	r.endDisk(r.ios[1], errIO)
	r.endDisk(r.ios[0], 0)
	r.ios = nil
	r.release()
	if r.d().disk != state.Diskless || !r.completed(2) || r.completed(1) {
		t.Fatalf("%v, write done %v, flush done %v before the peer has flushed", r.d().disk, r.completed(2), r.completed(1))
	}
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: first, SetSize: 1})
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.barrierOf(), SetSize: 1})
	if r.errnoOf(1) != 0 {
		t.Error("the flush failed")
	}
}
