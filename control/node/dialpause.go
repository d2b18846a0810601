package node

import (
	"context"
	"time"

	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// This file slows down the attempts to connect while connections keep ending in their handshake. That can go on for
// hours, for example under "rr-conflict retry-connect" until somebody demotes a Primary. Each attempt costs a transaction
// of the whole cluster, a write of the meta data on both nodes, a run of the handler "disconnected", and lines of log.

// freeHandshakes is how many handshakes in a row may fail before dialBackoff applies.
const freeHandshakes = 3

var dialBackoff = pause.Backoff{First: 10 * time.Millisecond, Max: time.Second}

// failedHandshakes counts the connections to a peer that have been made since the last successful handshake.
type failedHandshakes int

// note takes a change of the connection's state, or of the peer's role. The role is known once a handshake has succeeded.
func (n *failedHandshakes) note(t replication.Transition) {
	switch {
	case t.Kind == replication.StPeerRole, state.Conn(t.To) == state.StandAlone:
		*n = 0
	case state.Conn(t.To) == state.Connected:
		*n++
	}
}

// pause returns how long the next attempt to connect has to wait.
func (n failedHandshakes) pause() time.Duration {
	if n < freeHandshakes {
		return 0
	}
	return dialBackoff.Delay(int(n - freeHandshakes))
}

func (r *resource) countHandshakes(t replication.Transition) {
	if peer, ok := r.nodeOf(t.Conn); ok {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.handshakes[peer%maxNodes].note(t)
	}
}

// pauseBeforeDial waits until the next attempt to connect to a peer is due.
func (r *resource) pauseBeforeDial(ctx context.Context, peer uint8) {
	r.mu.Lock()
	delay := r.handshakes[peer%maxNodes].pause()
	r.mu.Unlock()
	if delay > 0 {
		r.sleep(ctx, delay)
	}
}
