package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// besideKernel is a Primary whose peer, kernel DRBD 9, is played by the test.
func besideKernel(t *testing.T) *rig {
	w := newNines(t)
	w.a.command(Command{Kind: CmdPrimary, ID: 1})
	w.run()
	return &rig{t: t, c: w.a.c, now: w.a.now, replies: map[uint64]state.RV{}, answers: map[uint64]int{}, kinds: map[uint64]CmdKind{}}
}

func TestKernelIsToldGeneration(t *testing.T) {
	r := besideKernel(t)
	old := r.d().gens.Current()
	r.command(Command{Kind: CmdDetach, Force: true})
	if k := r.last(wire.PCurrentUUID); k == nil || uuid.Same(k.UUID, old) || k.Nodes&3 != 1 {
		t.Fatalf("after the disk of %016X went: %+v", old, k)
	}
	r.sent = nil
	r.request(OpWrite, 1, 8, 4096)
	if r.last(wire.PData) == nil || r.last(wire.PCurrentUUID) != nil {
		t.Errorf("want the write, and no further generation: %+v", r.sent)
	}
}

// A round trip that begins while a ping is on its way ends with the answer to the next one.
func TestKernelGetsOnePingAtATime(t *testing.T) {
	r, back := besideKernel(t), false
	r.mute = true
	r.n().sendPing()
	r.n().afterPing(func() { back = true })
	r.step(Event{Kind: EvTick})
	for want := 1; want <= 2; want++ {
		if r.count(wire.PPing) != want || back {
			t.Fatalf("%d pings, want %d; back %v", r.count(wire.PPing), want, back)
		}
		r.control(wire.Packet{Code: wire.PPingAck})
	}
	if !back {
		t.Error("the round trip has not ended")
	}
}
