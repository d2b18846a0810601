package replication

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/replication/internal/twopc"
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
	if !slices.Equal(r.accessQueries, []AccessQuery{{Write: true}}) || r.d().admission.n != 2 {
		t.Fatalf("queries %v, %d requests wait", r.accessQueries, r.d().admission.n)
	}
	r.command(Command{Kind: CmdAdmit})
	if r.d().admission.n != 0 || r.last(wire.PData) == nil {
		t.Error("the writes did not start")
	}
}

// A refusal applies to reads or to writes. Requests of the other kind get a query of their own.
func TestRefusedWriteLeavesRead(t *testing.T) {
	r := askingPair(t)
	r.request(OpWrite, 1, 0, 4096)
	r.request(OpRead, 2, 0, 4096)
	r.command(Command{Kind: CmdAdmit, Refused: &r.accessQueries[0]})
	r.command(Command{Kind: CmdBeginReading})
	r.command(Command{Kind: CmdAdmit})
	if !slices.Equal(r.accessQueries, []AccessQuery{{Write: true}, {}}) || !slices.Equal(r.done, []Completion{{Tag: 1, Errno: errIO}, {Tag: 2}}) {
		t.Errorf("queries %v, completed %v", r.accessQueries, r.done)
	}
	if rv := r.p().grant(twopc.Request{Want: twopc.WantPrimary}); rv != state.SSPrimaryReader {
		t.Errorf("the peer's promotion beside a reader: %v", rv)
	}
	r.command(Command{Kind: CmdEndReading})
	if rv := r.p().grant(twopc.Request{Want: twopc.WantPrimary}); !rv.OK() {
		t.Errorf("the peer's promotion after the reader: %v", rv)
	}
}

// A Primary that speaks 8.4 is lost while an opener waits: that is no failover.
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
	r.command(Command{Kind: CmdPrimary})
	if !r.c.Primary() {
		t.Error("an administrator is refused, too")
	}
}

// promotionRequest84 is the packet by which a peer below level 110 asks to become Primary.
func promotionRequest84() wire.Packet {
	return wire.Packet{Code: wire.PStateChgReq, Mask: wire.StateRole, Value: wire.StateWord(0).WithRole(uint8(state.Primary))}
}

// A Secondary consents to a peer's promotion only after the shell has checked for openers.
func TestConsentWaitsForOpeners84(t *testing.T) {
	for _, x := range []struct {
		name    string
		reader  bool // A reader is admitted while the shell checks.
		answers []Openers
		want    state.RV
	}{
		{"nobody", false, []Openers{OpenersNone}, state.SSSuccess},
		{"an opener that the core does not know", false, []Openers{OpenersSome}, state.SSPrimaryReader},
		{"a probe that comes and goes", true, []Openers{OpenersNone, OpenersNone}, state.SSSuccess},
		{"a reader who came after the check", true, []Openers{OpenersNone, OpenersSome}, state.SSPrimaryReader},
		{"a client of a socket", true, []Openers{OpenersAdmitted, OpenersAdmitted}, state.SSPrimaryReader},
	} {
		t.Run(x.name, func(t *testing.T) {
			r := askingPair(t)
			r.c.cfg.AskOpeners = true
			r.data(promotionRequest84())
			if x.reader && !r.replies[r.command(Command{Kind: CmdBeginReading})].OK() {
				t.Fatal("the reader was refused")
			}
			for i, answer := range x.answers {
				if r.last(wire.PStateChgReply) != nil || len(r.accessQueries) != i+1 || r.accessQueries[i] != (AccessQuery{Promotion: true, Peer: rigPeer}) {
					t.Fatalf("before answer %d: reply %v, queries %v", i, r.last(wire.PStateChgReply), r.accessQueries)
				}
				r.command(Command{Kind: CmdOpeners, Peer: rigPeer, Openers: answer})
			}
			reply := r.last(wire.PStateChgReply)
			if reply == nil || state.RV(reply.RetCode) != x.want || (r.n().role == state.Primary) != x.want.OK() {
				t.Errorf("reply %v, want %v; the peer is %v", reply, x.want, r.n().role)
			}
		})
	}
}

// An answer of the shell that outlives the peer's connection makes nobody Primary.
func TestConsentEndsWithConnection(t *testing.T) {
	r := askingPair(t)
	r.c.cfg.AskOpeners = true
	r.data(promotionRequest84())
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	r.command(Command{Kind: CmdOpeners, Peer: rigPeer, Openers: OpenersNone})
	if r.last(wire.PStateChgReply) != nil || r.n().role == state.Primary {
		t.Errorf("reply %v, the peer is %v", r.last(wire.PStateChgReply), r.n().role)
	}
}

// Under allow-two-primaries openers are not in a peer's way, as with DRBD.
func TestConsentWithTwoPrimaries(t *testing.T) {
	r := newRig(t)
	r.net.TwoPrimaries = true
	r.pair()
	r.c.cfg.AskOpeners = true
	r.data(promotionRequest84())
	if len(r.accessQueries) != 0 || r.n().role != state.Primary {
		t.Errorf("queries %v, the peer is %v", r.accessQueries, r.n().role)
	}
}

// The shell learns how many writes were failed, to log and count them.
func TestRefusedWritesAreCounted(t *testing.T) {
	r := askingPair(t)
	r.request(OpWrite, 1, 0, 4096)
	r.request(OpWrite, 2, 8, 4096)
	r.request(OpRead, 3, 16, 4096)
	answer := &Command{Kind: CmdAdmit, Refused: &r.accessQueries[0]}
	r.step(Event{Kind: EvCommand, Cmd: answer})
	if answer.Failed != 2 {
		t.Errorf("%d writes were counted, completions %v", answer.Failed, r.done)
	}
}
