package replication

import (
	"testing"
	"time"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// inTime fails the test if f does not return, which means that the core spins.
func inTime(t *testing.T, f func()) {
	t.Helper()
	done := make(chan struct{})
	go func() { defer close(done); f() }()
	select {
	case <-done:
	case <-time.After(time.Minute):
		t.Fatal("the core does not come to an end")
	}
}

// The peer is writing to every dirty block, so the resync has nothing to request for now.
func TestCore_ResyncOfBusyRange(t *testing.T) {
	inTime(t, func() {
		r := newRig(t)
		r.mute = true
		r.target(0)
		if r.last(wire.PRSDataRequest) != nil {
			t.Error("asked for clean blocks")
		}
		r.holdDisk = func(io DiskIO) bool { return io.Op == OpWrite }
		r.data(wire.Packet{Code: wire.PData, Sector: 0, DataLen: 4096, BlockID: 1, Seq: 1, Flags: wire.DPSendWriteAck | wire.DPMaySetInSync})
		r.data(wire.Packet{Code: wire.POutOfSync, Sector: 0, Size: 4096})
		r.now += 2e8
		r.step(Event{Kind: EvTick})
		if r.c.NextTimer() <= r.now {
			t.Errorf("the next timer is at %d, now is %d", r.c.NextTimer(), r.now)
		}
		r.release()
	})
}

// The disk fails during an activity-log transaction, and is released when that has ended.
func TestCore_FailureDuringTransaction(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.holdMeta = true
	r.request(OpWrite, 0, 0, 4096) // cold
	if len(r.metas) == 0 {
		t.Fatal("no transaction")
	}
	r.holdDisk = func(DiskIO) bool { return true }
	r.request(OpRead, 1, 8192, 4096)
	io := r.ios[0]
	r.ios = nil
	r.endDisk(io, errIO)
	r.step(Event{Kind: EvTick})
	if r.d().disk != state.Failed {
		t.Fatalf("disk %v", r.d().disk)
	}
	r.release()
	if r.d().disk != state.Diskless {
		t.Errorf("disk %v after the last I/O ended", r.d().disk)
	}
}

// A write that waits for its extent when the peer goes is not completed before
// the new generation is on disk.
func TestCore_ColdWriteAndNewGeneration(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.holdMeta = true
	r.request(OpWrite, 0, 0, 4096) // cold
	al := r.metas
	r.metas = nil
	r.step(Event{Kind: EvConnDown, Down: DownNetwork})
	for _, m := range al { // the transaction is stable, the superblock is not
		r.endMeta(m)
	}
	r.step(Event{Kind: EvTick})
	if r.completed(0) {
		t.Error("the write is completed, the new current UUID is not on disk")
	}
	r.release()
	if !r.completed(0) {
		t.Error("the write is never completed")
	}
}

// The same write also waits for fencing if I/O is suspended.
func TestCore_ColdWriteAndFencing(t *testing.T) {
	r := newRig(t)
	r.net.Fencing = FPStonith
	r.pair()
	r.promote()
	r.holdMeta = true
	r.request(OpWrite, 0, 0, 4096) // cold
	r.step(Event{Kind: EvConnDown, Down: DownNetwork})
	if !r.c.suspended() {
		t.Fatal("not suspended")
	}
	r.release()
	if r.completed(0) {
		t.Error("a write is completed while I/O is suspended, and the peer has not got it")
	}
	r.command(Command{Kind: CmdResumeIO})
	if !r.completed(0) {
		t.Error("the write is never completed")
	}
}

// Under pass_on, a source that cannot read a block sees the end of the resync too.
func TestCore_SourceReadError(t *testing.T) {
	r := newRig(t)
	r.disk.OnIOError = EPPassOn
	r.source(2)
	r.holdDisk = func(io DiskIO) bool { return io.Op == OpRead }
	r.data(wire.Packet{Code: wire.PRSDataRequest, Sector: 0, Size: 4096, BlockID: wire.IDSyncer})
	r.data(wire.Packet{Code: wire.PRSDataRequest, Sector: 8, Size: 4096, BlockID: wire.IDSyncer})
	ios := r.ios
	r.ios = nil
	r.endDisk(ios[0], errIO)
	r.endDisk(ios[1], 0)
	r.step(Event{Kind: EvTick})
	if r.last(wire.PNegRSDReply) == nil {
		t.Fatal("no P_NEG_RS_DREPLY")
	}
	r.control(wire.Packet{Code: wire.PRSWriteAck, Sector: 8, Size: 4096, BlockID: wire.IDSyncer})
	r.data(peerState(state.Secondary, state.Inconsistent, uint8(state.Established)))
	if r.p().repl != state.Established {
		t.Errorf("%v, with %d bits dirty, %d failed", r.p().repl, r.p().weight(), r.p().rs.Failed())
	}
	if r.p().disk != state.Inconsistent {
		t.Errorf("peer disk %v", r.p().disk)
	}
}

// The meta data fail while invalidate sets the bits.
func TestCore_InvalidateFails(t *testing.T) {
	for _, volatile := range []bool{false, true} {
		r := newRig(t)
		r.volatile = volatile
		r.start(ResOpts{})
		r.attach()
		r.failMeta = true
		id := r.command(Command{Kind: CmdInvalidate})
		if r.answers[id] != 1 || r.replies[id].OK() {
			t.Errorf("answered %d times, %v", r.answers[id], r.replies[id])
		}
	}
}

// Two administrators disconnect at the same time.
func TestCore_TwoDisconnects(t *testing.T) {
	for _, force := range []bool{false, true} {
		r := newRig(t)
		r.pair()
		a := r.command(Command{Kind: CmdDisconnect, Peer: rigPeer})
		b := r.command(Command{Kind: CmdDisconnect, Peer: rigPeer, Force: force})
		r.control(wire.Packet{Code: wire.PConnStChgReply, RetCode: int32(state.SSSuccess)})
		if r.answers[a] != 1 || r.answers[b] != 1 {
			t.Errorf("force %v: answered %d and %d times", force, r.answers[a], r.answers[b])
		}
	}
}

// A detach comes while the attach waits for writes in flight.
func TestCore_DetachWhileAttaching(t *testing.T) {
	r := newRig(t)
	r.start(ResOpts{})
	r.connect(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	r.promote()
	r.request(OpWrite, 0, 0, 4096)
	r.attach()
	if r.d().disk != state.Attaching {
		t.Fatalf("disk %v", r.d().disk)
	}
	id := r.command(Command{Kind: CmdDetach})
	w := r.last(wire.PData)
	r.control(wire.Packet{Code: wire.PWriteAck, Sector: 0, Size: 4096, BlockID: w.BlockID})
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.last(wire.PBarrier).Barrier, SetSize: 1})
	if r.answers[id] != 1 {
		t.Errorf("detach was answered %d times; disk %v", r.answers[id], r.d().disk)
	}
}

// The disk fails while the peer is asked whether it may be detached.
func TestCore_DetachOfFailedDisk(t *testing.T) {
	r := newRig(t)
	r.pair()
	id := r.command(Command{Kind: CmdDetach})
	r.holdDisk = func(DiskIO) bool { return true }
	r.data(wire.Packet{Code: wire.PDataRequest, Sector: 0, Size: 4096, BlockID: 1})
	r.endDisk(r.ios[0], errIO)
	r.ios, r.holdDisk = nil, nil
	r.step(Event{Kind: EvTick})
	if r.d().disk != state.Diskless {
		t.Fatalf("disk %v", r.d().disk)
	}
	r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(state.SSSuccess)})
	if r.answers[id] != 1 {
		t.Errorf("detach was answered %d times", r.answers[id])
	}
}

// The peer's P_STATE overtakes the data that it had read before its disk failed.
func TestCore_ReplyOfFailedPeer(t *testing.T) {
	r := newRig(t)
	r.start(ResOpts{})
	r.connect(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	r.promote()
	r.request(OpRead, 0, 0, 4096)
	q := r.last(wire.PDataRequest)
	r.data(peerState(state.Secondary, state.Failed, uint8(state.Established)))
	r.data(wire.Packet{Code: wire.PDataReply, Sector: 0, DataLen: 4096, BlockID: q.BlockID})
	if !r.completed(0) || r.done[0].Errno != 0 || len(r.bufs) != 0 {
		t.Errorf("answers %+v, buffers %v", r.done, r.bufs)
	}
}

// A flush of a diskless volume waits for the writes that were sent to the peer. It does not wait for a write of another
// volume that the peer never gets.
func TestCore_FlushAndOtherVolume(t *testing.T) {
	r := newRig(t)
	r.start(ResOpts{})
	r.command(Command{Kind: CmdNewVolume, Vol: 1})
	r.connect(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	r.vol = 1
	r.attach()
	r.promoteAll()
	r.request(OpWrite, 0, 0, 4096) // volume 0: to the peer
	w := r.last(wire.PData)
	r.control(wire.Packet{Code: wire.PWriteAck, Sector: 0, Size: 4096, BlockID: w.BlockID})
	r.holdDisk = func(DiskIO) bool { return true }
	r.step(Event{Kind: EvRequest, Vol: 1, Tag: 1, Op: OpWrite, Sector: 0, Bytes: 4096}) // to our disk
	if len(r.ios) != 1 {
		t.Fatalf("%d I/Os: %v", len(r.ios), r.c.vols[1].disk)
	}
	r.request(OpFlush, 2, 0, 0)
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.last(wire.PBarrier).Barrier, SetSize: 1})
	if !r.completed(2) {
		t.Errorf("the flush waits for ever\n%s", r.c.DumpState())
	}
}

// All bitmap slots of the meta data belong to another node.
func TestCore_NoSlot(t *testing.T) {
	r := newRig(t)
	r.start(ResOpts{})
	r.super = func(sb *md.Superblock) {
		sb.Peers[rigPeer].BitmapIndex = -1
		sb.Peers[5].BitmapIndex = 0
		sb.CurrentUUID = rigUUID + 0x100
		sb.Peers[rigPeer].BitmapUUID = rigUUID
	}
	id := r.attach()
	if r.replies[id].OK() || r.d().disk != state.Diskless {
		t.Errorf("attach: %v, disk %v", r.replies[id], r.d().disk)
	}
	r.connect(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	r.bitmap()
}

// A second peer for a disk with one slot connects only if it is to have no disk.
func TestCore_NoSlotForNewPeer(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.command(Command{Kind: CmdNewPeer, Peer: 2, Net: &r.net})
	if id := r.command(Command{Kind: CmdConnect, Peer: 2}); r.replies[id].OK() || r.c.connOf(2).state != state.StandAlone {
		t.Errorf("connect: %v, %v", r.replies[id], r.c.connOf(2).state)
	}
	r.command(Command{Kind: CmdPeerDeviceOpts, Peer: 2, PeerDev: &PeerDeviceConf{Client: true}})
	if id := r.command(Command{Kind: CmdConnect, Peer: 2}); !r.replies[id].OK() {
		t.Errorf("connect to a client: %v", r.replies[id])
	}
}
