package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
)

// new-current-uuid is allowed only on a node that is not connected, or has no data yet.
func TestNewCurrentUUIDNeedsStandAlone(t *testing.T) {
	r := newRig(t)
	r.pair()
	before := r.gen()
	for _, clear := range []bool{false, true} {
		if id := r.command(Command{Kind: CmdNewCurrentUUID, ClearBitmap: clear}); r.replies[id] != errConnected || r.gen() != before {
			t.Errorf("clear %v: %v, %v", clear, r.replies[id], r.gen())
		}
	}
	r.command(Command{Kind: CmdDisconnect, Peer: rigPeer, Force: true})
	r.step(Event{Kind: EvConnDown, Down: DownDropped, Why: "test"})
	if r.n().state != state.StandAlone {
		t.Fatal(r.n().state)
	}
	if id := r.command(Command{Kind: CmdNewCurrentUUID}); r.replies[id] != state.SSSuccess || r.gen().Current == before.Current {
		t.Errorf("StandAlone: %v, %v", r.replies[id], r.gen())
	}
}
