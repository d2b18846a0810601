package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// A resync ends while its target stores the superblock for a detach. The cleared bits are then next in the queue, and
// must not reach the disk while their blocks may still be in its cache.
func TestDetachingTargetFlushesBeforeItStoresClearedBits(t *testing.T) {
	r := newRig(t)
	r.volatile = true
	r.target(1)
	r.ticks()
	ask := r.last(wire.PRSDataRequest)
	r.holdMeta = true
	r.command(Command{Kind: CmdDetach, Force: true})
	r.holdDisk = func(io DiskIO) bool { return io.Op == OpFlush }
	r.data(wire.Packet{Code: wire.PRSDataReply, Sector: ask.Sector, BlockID: wire.IDSyncer, DataLen: ask.Size})
	for len(r.metas) > 0 {
		m := r.metas[0]
		r.metas = r.metas[1:]
		if m.Off == r.d().store.Layout().Bitmap {
			t.Error("the bitmap is written before any flush has ended")
		}
		r.step(Event{Kind: EvMetaDone, ID: m.ID})
	}
	if r.d().disk != state.Detaching || r.p().weight() != 0 {
		t.Fatalf("the disk is %v with %d bits, want Detaching with none", r.d().disk, r.p().weight())
	}
	r.release()
	if r.d().disk != state.Diskless {
		t.Errorf("the disk is %v after its flushes, want Diskless", r.d().disk)
	}
}

// A disk is lost in a resync. The blocks that it had not flushed are no reason to flush the next disk.
func TestNextDiskOwesNoFlushOfTheLast(t *testing.T) {
	r := newRig(t)
	r.volatile = true
	r.target(64)
	r.ticks()
	ask := *r.last(wire.PRSDataRequest)
	r.data(wire.Packet{Code: wire.PRSDataReply, Sector: ask.Sector, BlockID: wire.IDSyncer, DataLen: ask.Size})
	r.d().metaError()
	r.step(Event{Kind: EvTick})
	if r.d().disk != state.Diskless {
		t.Fatalf("the disk is %v, want Diskless", r.d().disk)
	}
	r.command(Command{Kind: CmdDisconnect, Peer: rigPeer, Force: true})
	r.step(Event{Kind: EvConnDown})
	r.attach()
	r.p().setOutOfSync(0, 8)
	r.holdDisk = func(io DiskIO) bool { return io.Op == OpFlush }
	before := r.d().status().BMWrites
	r.command(Command{Kind: CmdDetach, Force: true})
	if r.d().status().BMWrites == before {
		t.Error("the bitmap waits for a flush")
	}
}
