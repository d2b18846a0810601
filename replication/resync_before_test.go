package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// A resync waits for its before-resync handler, and the data stream is not read meanwhile. The exit code decides, on
// both sides, whether the resync begins.
func TestBeforeResync(t *testing.T) {
	for _, x := range []struct {
		source bool
		exit   int32
		goes   bool
	}{{true, 0, true}, {true, 3, true}, {true, 1, false}, {false, 0, true}, {false, 3, false}} {
		r := newRig(t)
		r.holdBefore = true
		name, before, after := "before-resync-target", state.WFSyncUUID, state.SyncTarget
		if x.source {
			name, before, after = "before-resync-source", state.WFBitMapS, state.SyncSource
			r.toSource(1)
		} else {
			r.toTarget(1)
		}
		disk := r.d().disk
		if r.called(name) != 1 || r.p().repl != before || r.c.CanReceive(0) {
			t.Fatalf("%s: run %d times, %v, reads on: %v", name, r.called(name), r.p().repl, r.c.CanReceive(0))
		}
		r.step(Event{Kind: EvTick})
		if r.d().disk != disk || r.p().repl != before {
			t.Errorf("%s runs, %v, disk %v, was %v", name, r.p().repl, r.d().disk, disk)
		}
		r.step(Event{Kind: EvHandlerDone, ID: r.handlers[len(r.handlers)-1].ID, Errno: x.exit})
		if x.goes && r.p().repl != after || !x.goes && (r.n().state != state.StandAlone || r.d().disk != disk) || !r.c.CanReceive(0) {
			t.Errorf("%s: exit %d: %v, %v, disk %v", name, x.exit, r.n().state, r.p().repl, r.d().disk)
		}
	}
}

// A connection that is lost meanwhile is tried again when the handler has ended, whose
// answer no longer matters.
func TestBeforeResync_ConnectionLost(t *testing.T) {
	r := newRig(t)
	r.holdBefore = true
	r.toTarget(1)
	id := r.handlers[len(r.handlers)-1].ID
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	if r.n().state != state.Unconnected {
		t.Errorf("%v while the handler runs", r.n().state)
	}
	r.step(Event{Kind: EvHandlerDone, ID: id, Errno: 1})
	if r.n().state != state.Connecting {
		t.Errorf("%v when it has ended", r.n().state)
	}
}

// The source has made the generation of the resync its bitmap UUID by the time our handler
// runs. A connection that is lost meanwhile leaves us with data that it knows.
func TestBeforeResync_TargetLosesConnection(t *testing.T) {
	const sync = 0x2222222222222220 // what toTarget is told
	r := newRig(t)
	r.holdBefore = true
	r.toTarget(1)
	if u := r.d().store.Generation(); u != sync {
		t.Errorf("generation %X on disk while the handler runs", u)
	}
	id := r.handlers[len(r.handlers)-1].ID
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	r.step(Event{Kind: EvHandlerDone, ID: id})
	r.up(wire.UUIDs{Current: rigUUID + 0x100, Bitmap: sync}, rigSectors, peerState(state.Primary, state.UpToDate, 8))
	if r.p().repl != state.WFBitMapT {
		t.Errorf("%v, %v %q at the next connection", r.p().repl, r.n().state, r.n().wantWhy)
	}
}
