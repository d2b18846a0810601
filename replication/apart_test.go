package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// apart returns a Primary in sync whose meta data are external. All slots of its activity log hold unused extents.
func apart(t *testing.T) *rig {
	r := newRig(t)
	r.volatile, r.metaApart = true, true
	r.pair()
	r.promote()
	for i := range uint16(7) {
		r.request(OpWrite, i, unit.Extent(i).Sector(), 4096)
		ack := *r.last(wire.PData)
		r.control(wire.Packet{Code: wire.PWriteAck, Sector: ack.Sector, BlockID: ack.BlockID, Size: ack.DataLen})
		r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.last(wire.PBarrier).Barrier, SetSize: 1})
		if !r.completed(i) {
			t.Fatalf("write %d was not answered", i)
		}
	}
	r.done = nil
	return r
}

// A flush of external meta data does not reach the cache of the data device. So that device is flushed before an extent
// leaves the activity log.
func TestEvictionFlushesDataApart(t *testing.T) {
	r := apart(t)
	r.holdMeta = true
	r.holdDisk = func(io DiskIO) bool { return true }
	r.request(OpWrite, 7, unit.Extent(8).Sector(), 4096)
	if len(r.ios) != 1 || r.ios[0].Op != OpFlush || len(r.metas) != 0 {
		t.Fatalf("an extent was evicted with %v and %d meta-data writes", r.ios, len(r.metas))
	}
	flush := r.ios[0]
	r.ios = nil
	r.endDisk(flush, 0)
	r.step(Event{Kind: EvTick})
	if len(r.metas) != 1 || !r.metas[0].Durable || len(r.ios) != 0 {
		t.Fatalf("after the flush: %d meta-data writes, I/O %v", len(r.metas), r.ios)
	}
}

// If that flush fails, the transaction is not written.
func TestFailedFlushEvictsNothing(t *testing.T) {
	r := apart(t)
	r.holdDisk = func(io DiskIO) bool { return io.Op == OpFlush }
	r.request(OpWrite, 7, unit.Extent(8).Sector(), 4096)
	flush := r.ios[0]
	r.ios, r.holdMeta = nil, true
	r.endDisk(flush, errIO)
	r.step(Event{Kind: EvTick})
	for _, m := range r.metas {
		if m.Off >= r.d().store.Layout().AL && m.Off < r.d().store.Layout().AL+r.d().store.Layout().ALBytes {
			t.Fatal("the activity log forgot an extent that could not be flushed")
		}
	}
}

// A demotion also flushes the data device, because it retires the activity log.
func TestDemotionFlushesDataApart(t *testing.T) {
	r := apart(t)
	r.holdMeta = true
	r.holdDisk = func(io DiskIO) bool { return true }
	r.command(Command{Kind: CmdSecondary})
	for len(r.metas) > 0 && len(r.ios) == 0 { // what is written without clearing the flag
		m := r.metas[0]
		r.metas = r.metas[1:]
		r.endMeta(m)
		r.step(Event{Kind: EvTick})
	}
	if len(r.ios) != 1 || r.ios[0].Op != OpFlush {
		t.Fatalf("no flush before PRIMARY_IND is cleared: %v", r.ios)
	}
}
