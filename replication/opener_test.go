package replication

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

func askingPair(t *testing.T) *rig {
	r := newRig(t)
	r.pair()
	r.c.cfg.AskAccess = true
	return r
}

// Nothing is written before the shell has answered: it notes the new role first.
func TestWriteWaitsForAnswer(t *testing.T) {
	r := askingPair(t)
	r.request(OpWrite, 1, 0, 4096)
	r.request(OpWrite, 2, 8, 4096)
	r.promote()
	if !slices.Equal(r.knocks, []Knock{{Write: true}}) || r.d().door.n != 2 {
		t.Fatalf("knocks %v, %d requests wait", r.knocks, r.d().door.n)
	}
	r.command(Command{Kind: CmdAdmit})
	if r.d().door.n != 0 || r.last(wire.PData) == nil {
		t.Error("the writes did not start")
	}
}

// A refusal is for requests of one kind; the others ask for themselves.
func TestRefusedWriteLeavesRead(t *testing.T) {
	r := askingPair(t)
	r.request(OpWrite, 1, 0, 4096)
	r.request(OpRead, 2, 0, 4096)
	r.command(Command{Kind: CmdAdmit, Refused: &r.knocks[0]})
	r.command(Command{Kind: CmdBeginReading})
	r.command(Command{Kind: CmdAdmit})
	if !slices.Equal(r.knocks, []Knock{{Write: true}, {}}) || !slices.Equal(r.done, []Completion{{Tag: 1, Errno: errIO}, {Tag: 2}}) {
		t.Errorf("knocks %v, completed %v", r.knocks, r.done)
	}
	if rv := r.p().grant(wish{kind: wantPrimary}); rv != state.SSPrimaryReader {
		t.Errorf("the peer's promotion beside a reader: %v", rv)
	}
	r.command(Command{Kind: CmdEndReading})
	if rv := r.p().grant(wish{kind: wantPrimary}); !rv.OK() {
		t.Errorf("the peer's promotion after the reader: %v", rv)
	}
}

// A Primary that speaks 8.4 is lost while an opener waits: that is no fail-over.
func TestOpenerDoesNotGoOnAlone84(t *testing.T) {
	r := askingPair(t)
	r.data(peerState(state.Primary, state.UpToDate, uint8(state.Established)))
	if rv := r.replies[r.command(Command{Kind: CmdBeginReading})]; rv != state.SSTwoPrimaries {
		t.Errorf("a reader beside a Primary: %v", rv)
	}
	id := r.command(Command{Kind: CmdPrimary, Auto: true})
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	if r.replies[id] != state.SSNeedConnection || r.c.Primary() {
		t.Errorf("an opener: %v", r.replies[id])
	}
	if r.command(Command{Kind: CmdPrimary}); !r.c.Primary() {
		t.Error("an administrator is refused, too")
	}
}
