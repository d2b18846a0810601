package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
)

// A vote on a peer's promotion waits until the shell has checked for openers. A reader, such as blkid, is served
// meanwhile, because the shell may be waiting for it to finish.
func TestConsentWaitsForOpeners9(t *testing.T) {
	for _, answer := range []Openers{OpenersNone, OpenersSome} {
		w := newNines(t)
		w.b.c.cfg.AskOpeners = true
		w.a.command(Command{Kind: CmdPrimary, ID: 1})
		w.run()
		w.b.command(Command{Kind: CmdBeginReading})
		w.run()
		if !w.b.c.reading {
			t.Error("a reader was refused while the vote waited")
		}
		for _, said := range []Openers{OpenersNone, answer} { // The first check is older than the reader.
			if w.a.c.Primary() {
				t.Fatal("the peer is Primary before the shell has answered")
			}
			w.b.command(Command{Kind: CmdOpeners, Peer: 0, Openers: said})
			w.run()
		}
		want := answer == OpenersNone
		if w.a.c.Primary() != want || (w.b.c.conns[0].role == state.Primary) != want || !w.b.c.drbd9.free() {
			t.Errorf("answer %d: the peer is %v, and is taken for %v", answer, w.a.c.role, w.b.c.conns[0].role)
		}
	}
}

// A disconnected node is promoted by an open only if it left a Secondary in order.
func TestOpenAfterDisconnect9(t *testing.T) {
	for _, c := range []struct {
		name               string
		peerWrites, forced bool
		want               state.RV
	}{
		{"in order from a Secondary", false, false, state.SSSuccess},
		{"by force from a Secondary", false, true, state.SSNeedConnection},
		{"by force from a Primary", true, true, state.SSNeedConnection},
	} {
		w := newNines(t)
		if c.peerWrites {
			w.b.command(Command{Kind: CmdPrimary})
			w.run()
		}
		w.a.command(Command{Kind: CmdDisconnect, Peer: 1, Force: c.forced})
		w.run()
		w.cut()
		if got := w.a.c.mayWrite(); got != c.want || w.a.c.conns[0].state != state.StandAlone {
			t.Errorf("%s: an open gets %v on a node that is %v, want %v", c.name, got, w.a.c.conns[0].state, c.want)
		}
	}
}
