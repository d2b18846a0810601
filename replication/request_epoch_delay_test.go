package replication

import (
	"testing"

	"github.com/urbd/urbd/transport/wire"
)

// written is a Primary whose only write was answered.
func written(t *testing.T, volatile bool) *rig {
	r := newRig(t)
	r.volatile = volatile
	r.pair()
	r.promote()
	r.appWrite(0)
	if !r.completed(1) {
		t.Fatal("the write was not answered")
	}
	return r
}

// A barrier is delayed until the next write, and is sent just before it.
func TestBarrierIsDelayed(t *testing.T) {
	r := written(t, false)
	if r.count(wire.PBarrier) != 0 || r.c.NextTimer() != r.now+barrierDelay {
		t.Fatalf("%d barriers, next timer in %d ns", r.count(wire.PBarrier), r.c.NextTimer()-r.now)
	}
	before := len(r.sent)
	r.request(OpWrite, 2, 8, 4096)
	if r.sent[before].Packet.Code != wire.PBarrier || r.sent[before+1].Packet.Code != wire.PData {
		t.Errorf("%v, %v", r.sent[before].Packet.Code, r.sent[before+1].Packet.Code)
	}
}

// A barrier is not delayed for long, and not at all if something waits for it.
func TestBarrierGoes(t *testing.T) {
	for name, then := range map[string]func(*rig){
		"after a while": func(r *rig) { r.now += barrierDelay; r.step(Event{Kind: EvTick}) },
		"after a flush": func(r *rig) {
			r.request(OpFlush, 3, 0, 0)
			if r.c.NextTimer() != r.now+flushBarrierDelay || !r.completed(3) {
				t.Errorf("next timer in %d ns, completed %v", r.c.NextTimer()-r.now, r.completed(3))
			}
			r.now += flushBarrierDelay
			r.step(Event{Kind: EvTick})
		},
		"command":  func(r *rig) { r.command(Command{Kind: CmdSuspendIO}) },
		"demotion": func(r *rig) { r.command(Command{Kind: CmdSecondary}) },
		"no room": func(r *rig) {
			r.request(OpWrite, 4, 64, 4096)
			r.request(OpWrite, 5, 64, 4096)
		},
	} {
		r := written(t, false)
		then(r)
		if r.count(wire.PBarrier) != 1 {
			t.Errorf("%s: %d barriers", name, r.count(wire.PBarrier))
		}
	}
	if r := written(t, true); r.count(wire.PBarrier) != 1 {
		t.Error("it rests although the peer's next write has to wait for a flush")
	}
}

// drained returns a Secondary that has got a write, and then its barrier together with the next write. The first write
// is done unless held is true.
func drained(t *testing.T, proto Protocol, hold bool) *rig {
	r := newRig(t)
	r.net.Protocol = proto
	r.pair()
	r.data(wire.Packet{Code: wire.PData, Sector: 0, DataLen: 4096, BlockID: 1, Seq: 1, Flags: wire.DPSendWriteAck})
	r.holdDisk = func(DiskIO) bool { return hold }
	for _, ev := range []Event{
		{Kind: EvPacket, Stream: wire.Data, Packet: &wire.Packet{Code: wire.PBarrier, Barrier: 7}},
		{Kind: EvPacket, Stream: wire.Data, Buf: r.buf("data"), Packet: &wire.Packet{Code: wire.PData, Sector: 8, DataLen: 4096, BlockID: 2, Seq: 2, Flags: wire.DPSendWriteAck}},
	} {
		ev.Now = r.now
		r.c.Step(&ev)
	}
	r.carryOut(r.c.Ready())
	return r
}

// A barrier ack goes out with the ack of the write that came behind the barrier.
func TestBarrierAckIsDelayed(t *testing.T) {
	r := drained(t, ProtocolC, true)
	if r.count(wire.PBarrierAck) != 0 || r.c.NextTimer() != r.now+barrierDelay {
		t.Fatalf("%d barrier acks, next timer in %d ns", r.count(wire.PBarrierAck), r.c.NextTimer()-r.now)
	}
	r.step(Event{Kind: EvDiskDone, ID: r.ios[0].ID})
	if ack := r.last(wire.PBarrierAck); ack == nil || ack.Barrier != 7 || ack.SetSize != 1 || r.count(wire.PWriteAck) != 2 {
		t.Errorf("%+v, %d write acks", ack, r.count(wire.PWriteAck))
	}
}

// A barrier ack is not delayed for long. It is not delayed at all if no write is in progress, or if a write waits for
// the end of the epoch.
func TestBarrierAckGoes(t *testing.T) {
	r := drained(t, ProtocolC, true)
	r.now += barrierDelay
	r.step(Event{Kind: EvTick})
	if r.count(wire.PBarrierAck) != 1 {
		t.Error("it rests for ever")
	}
	if r := drained(t, ProtocolA, true); r.count(wire.PBarrierAck) != 1 || len(r.ios) != 1 {
		t.Errorf("protocol A: %d barrier acks, %d writes", r.count(wire.PBarrierAck), len(r.ios))
	}
	r = drained(t, ProtocolC, false)
	r.data(wire.Packet{Code: wire.PBarrier, Barrier: 8})
	if r.count(wire.PBarrierAck) != 2 {
		t.Errorf("%d barrier acks, 2 epochs are over", r.count(wire.PBarrierAck))
	}
}
