package node

import (
	"testing"
	"time"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

func TestPauseAfterFailedHandshakes(t *testing.T) {
	moved := func(to state.Conn) replication.Transition {
		return replication.Transition{Kind: replication.StConn, To: uint8(to)}
	}
	endings := map[string]replication.Transition{
		"a handshake has succeeded":   {Kind: replication.StPeerRole, To: uint8(state.Secondary)},
		"the connection was given up": moved(state.StandAlone),
	}
	want := map[int]time.Duration{1: 0, 2: 0, 3: 10 * time.Millisecond, 4: 20 * time.Millisecond, 10: time.Second, 1000: time.Second}
	for name, ending := range endings {
		var n failedHandshakes
		for failures := 1; failures <= 1000; failures++ {
			for _, to := range []state.Conn{state.Connected, state.NetworkFailure, state.Unconnected, state.Connecting} {
				n.note(moved(to))
			}
			if pause, ok := want[failures]; ok && n.pause() != pause {
				t.Errorf("the pause after %d failures is %v, want %v", failures, n.pause(), pause)
			}
		}
		n.note(ending)
		if n.pause() != 0 {
			t.Errorf("%s, and the pause is still %v", name, n.pause())
		}
	}
}
