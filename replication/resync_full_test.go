package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// The source of a full sync that we asked for may send its sync UUID on the data stream before its yes arrives on the
// control stream. A source of 8.4 is that fast.
func TestSyncUUIDOvertakesTheAnswer(t *testing.T) {
	const sync = 0x3333333333333330
	for _, c := range []struct {
		rv   state.RV
		repl state.Repl
	}{{state.SSSuccess, state.SyncTarget}, {state.SSNoUpToDateDisk, state.Established}} {
		r := newRig(t)
		r.pair()
		id := r.command(Command{Kind: CmdInvalidate})
		if k := r.last(wire.PStateChgReq); k == nil || state.Repl(k.Value.Conn()) != state.StartingSyncT {
			t.Fatalf("asks for %+v", k)
		}
		r.data(wire.Packet{Code: wire.PSyncUUID, UUID: sync})
		if r.p().repl != state.Established {
			t.Fatal(r.p().repl)
		}
		r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(c.rv)})
		if r.p().repl != c.repl || r.p().syncUUID != 0 || r.answers[id] != 1 {
			t.Errorf("answer %v: %v, sync UUID %x, %d answers", c.rv, r.p().repl, r.p().syncUUID, r.answers[id])
		}
		if c.rv.OK() && (r.d().disk != state.Inconsistent || r.gen().Current&^1 != sync || r.p().weight() != uint64(rigBits)) {
			t.Errorf("%v, %x, %d bits", r.d().disk, r.gen().Current, r.p().weight())
		}
	}
}

// A second request for a full sync, which the peer refuses, does not disturb the first.
func TestFullSyncAskedForTwice(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.command(Command{Kind: CmdInvalidate})
	again := r.command(Command{Kind: CmdInvalidate})
	r.holdMeta = true // all bits are being set
	r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(state.SSSuccess)})
	r.data(wire.Packet{Code: wire.PSyncUUID, UUID: 0x2222222222222220})
	r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(state.SSResyncRunning)})
	r.release()
	if r.replies[again].OK() || r.p().repl != state.SyncTarget {
		t.Errorf("second request: %v; %v", r.replies[again], r.p().repl)
	}
}

// A peer that loses its disk before a resync of new space begins does not get that resync.
func TestNoSourceOfDiskless(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.holdMeta = true
	r.p().startSource()
	r.data(peerState(state.Secondary, state.Diskless, 10))
	r.release()
	if r.p().repl != state.Established || r.p().disk != state.Diskless {
		t.Errorf("%v, peer %v", r.p().repl, r.p().disk)
	}
}

// A full sync that both agreed to begins after all if the connection breaks before.
func TestFullSyncAfterLoss(t *testing.T) {
	lose := func(r *rig) {
		r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
		r.release()
	}
	r := newRig(t)
	r.pair()
	r.command(Command{Kind: CmdInvalidate})
	r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(state.SSSuccess)})
	lose(r)
	asked := r.count(wire.PStateChgReq)
	r.up(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	if r.p().repl != state.Established || r.count(wire.PStateChgReq) != asked+1 {
		t.Errorf("target: %v, asked %d times, %d before", r.p().repl, r.count(wire.PStateChgReq), asked)
	}

	r = newRig(t)
	r.pair()
	r.holdMeta = true
	r.data(wire.Packet{Code: wire.PStateChgReq, Mask: wire.StateConn, Value: wire.StateWord(0).WithConn(uint8(state.StartingSyncT))})
	if r.p().repl != state.StartingSyncS {
		t.Fatal(r.p().repl)
	}
	lose(r)
	r.up(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	if r.p().repl != state.WFBitMapS {
		t.Errorf("source: %v with %d bits", r.p().repl, r.p().weight())
	}
}

// A peer that asked for a full sync gets our writes also while all bits are being set: if our
// yes is lost, it goes on with its disk.
func TestWriteBeforeFullSync(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.request(OpWrite, 0, 0, 4096)
	r.ackWrite()
	r.holdMeta = true
	r.data(wire.Packet{Code: wire.PStateChgReq, Mask: wire.StateConn, Value: wire.StateWord(0).WithConn(uint8(state.StartingSyncT))})
	r.request(OpWrite, 1, 0, 4096)
	if r.p().repl != state.StartingSyncS || r.count(wire.PData) != 2 || r.completed(1) {
		t.Fatalf("%v, %d writes were sent, done %v without the peer", r.p().repl, r.count(wire.PData), r.completed(1))
	}
	r.ackWrite()
	if r.errnoOf(1) != 0 {
		t.Error("the write failed")
	}
}

// A peer that asks for a full sync before it has heard of our resize does not get one:
// it would take the sync for that of the new space.
func TestNoFullSyncDuringResize(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.command(Command{Kind: CmdResize})
	ask := wire.Packet{Code: wire.PStateChgReq, Mask: wire.StateConn, Value: wire.StateWord(0).WithConn(uint8(state.StartingSyncT))}
	r.data(ask)
	if rv := state.RV(r.last(wire.PStateChgReply).RetCode); rv.OK() || r.p().repl != state.Established {
		t.Errorf("%v, %v", rv, r.p().repl)
	}
	r.data(wire.Packet{Code: wire.PSizes, Sizes: &wire.Sizes{DSize: rigSectors, CSize: rigSectors, MaxBioSize: 1 << 20,
		Limits: wire.QueueLimits{LogicalBlockSize: 512, PhysicalBlockSize: 512}}})
	r.data(ask)
	if rv := state.RV(r.last(wire.PStateChgReply).RetCode); !rv.OK() {
		t.Errorf("after the answer: %v", rv)
	}
}

// The disk of a peer fails that has asked for a full sync of ours. If the peer had not heard our yes, we have all its
// writes, and it gets a full resync when it has a disk again. Otherwise we lack what it wrote alone.
func TestSourceFailsBeforeFullSync(t *testing.T) {
	for _, role := range []state.Role{state.Primary, state.Secondary} {
		for counted, want := range map[state.Disk]state.Disk{state.UpToDate: state.UpToDate, state.Inconsistent: state.Inconsistent} {
			r := newRig(t)
			r.pair()
			r.data(peerState(role, state.UpToDate, uint8(state.Established)))
			r.data(wire.Packet{Code: wire.PStateChgReq, Mask: wire.StateConn, Value: wire.StateWord(0).WithConn(uint8(state.StartingSyncS))})
			if r.p().repl != state.WFSyncUUID {
				t.Fatal(r.p().repl)
			}
			failed := peerState(role, state.Failed, uint8(state.Established))
			failed.State = failed.State.WithPDsk(counted.To84())
			r.data(failed)
			if r.p().repl != state.Established || r.d().disk != want || want == state.UpToDate && r.gen().Bitmap == 0 {
				t.Errorf("%v counts us as %v: %v, %v, %+v", role, counted, r.p().repl, r.d().disk, r.gen())
			}
		}
	}
}
