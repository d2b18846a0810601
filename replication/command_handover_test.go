package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// A hand-over is answered when the requests in flight have ended here and are stable on the peer, and PRIMARY_IND is
// cleared on disk. New requests wait meanwhile.
func TestHandOver(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.request(OpWrite, 0, 0, 4096)
	if r.storedFlags()&md.PrimaryInd == 0 {
		t.Fatal("a Primary without PRIMARY_IND")
	}
	id := r.command(Command{Kind: CmdHandOver})
	r.request(OpWrite, 1, 64, 4096)
	r.request(OpRead, 2, 64, 4096)
	r.ackWrite()
	if !r.completed(0) || r.answers[id] != 0 {
		t.Fatalf("write answered %v, hand-over answered %d times before its barrier is acked", r.completed(0), r.answers[id])
	}
	r.holdMeta = true
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.last(wire.PBarrier).Barrier, SetSize: 1})
	for r.answers[id] == 0 {
		if len(r.metas) == 0 {
			t.Fatal("no answer, and nothing is written")
		}
		m := r.metas[0]
		r.metas = r.metas[1:]
		r.endMeta(m)
		r.step(Event{Kind: EvTick})
	}
	if r.replies[id] != state.SSSuccess || r.storedFlags()&(md.PrimaryInd|md.CrashedPrimary) != 0 {
		t.Errorf("%v, flags %#x", r.replies[id], r.storedFlags())
	}
	if r.completed(1) || r.completed(2) || r.c.role != state.Primary {
		t.Error("requests are answered after the hand-over, or the role changed")
	}
	r.step(Event{Kind: EvConnDown, Down: DownDropped, Why: "test"})
	if r.completed(1) || r.completed(2) || len(r.metas) > 0 && r.d().store.Flags()&md.PrimaryInd != 0 {
		t.Error("the loss of the connection lets requests in, or undoes it")
	}
	if id := r.command(Command{Kind: CmdSecondary}); r.replies[id] != state.SSInTransientState {
		t.Errorf("secondary after a hand-over: %v", r.replies[id])
	}
}

// While I/O is suspended the requests cannot be drained, so the disk keeps PRIMARY_IND.
func TestHandOverOfSuspended(t *testing.T) {
	r := newRig(t)
	r.net.Fencing = FPStonith
	r.pair()
	r.promote()
	r.request(OpWrite, 0, 0, 4096)
	id := r.command(Command{Kind: CmdHandOver})
	if r.answers[id] != 0 {
		t.Fatal("answered with a write in flight")
	}
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	if r.replies[id] != state.SSInTransientState || r.d().store.Flags()&md.PrimaryInd == 0 {
		t.Errorf("%v, flags %#x", r.replies[id], r.d().store.Flags())
	}
}
