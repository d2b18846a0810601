package node

import (
	"testing"
	"time"

	"github.com/urbd/urbd/replication/state"
)

func TestOnlyAFreshServiceNoteCounts(t *testing.T) {
	const ready = `{"ready":true}`
	var s serviceNotes
	now := time.Now()
	expect := func(when, want string) {
		t.Helper()
		if got := s.of(1, now); got != want {
			t.Errorf("%s: %q, want %q", when, got, want)
		}
	}
	change := func(from, to state.Conn) {
		s.follow(1, from, to, now)
	}
	change(state.Connecting, state.Connected)
	expect("before the first note", noPromoter)
	if !s.take(1, ready, now) {
		t.Error("a node without a promoter does not say so")
	}
	expect("after a note", ready)
	now = now.Add(serviceNoteLifetime)
	expect("after its promoter has died", noPromoter)
	if s.take(1, noPromoter, now) {
		t.Error("an answer is answered")
	}
	if peers := s.told(now); len(peers) != 1 || s.take(1, ready, now) {
		t.Errorf("a node with a promoter tells %v, or says that it has none", peers)
	}
	change(state.Connected, state.Timeout)
	change(state.Connecting, state.Connected)
	expect("in the next connection", noPromoter)
	now = now.Add(firstNoteTimeout)
	expect("of a release that sends no notes", "")
}
