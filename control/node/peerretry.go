package node

import (
	"context"
	"errors"
	"time"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/replication/engine"
)

// A peer that is refused during the handshake, because it lacks the secret or speaks another protocol,
// leaves the connection StandAlone. The refused party may have been another machine at the peer's address,
// or the peer may be repaired meanwhile. So the daemon tries again at long intervals, unless an
// administrator has disconnected.

var refusedBackoff = pause.Backoff{First: time.Minute, Max: time.Hour}

// peerRetries is what a resource remembers of the peers that it has refused. The arrays are indexed by
// node-id.
type peerRetries struct {
	backoff   pause.Backoff  // It is refusedBackoff, except in tests.
	count     [maxNodes]int  // How many times in a row the peer was refused.
	scheduled [maxNodes]bool // A retry is scheduled.
}

// peerDialer makes the connections of a resource for its engine.
type peerDialer struct {
	*bind.TCP
	r *resource
}

// Dial implements engine.Peers. It schedules a retry if the peer is refused.
func (p *peerDialer) Dial(ctx context.Context, node uint8) (*engine.Streams, error) {
	s, err := p.r.dial(ctx, node%maxNodes)
	_, isRefused := errors.AsType[*engine.Refused](err)
	switch {
	case isRefused:
		p.r.retryRefusedPeer(node % maxNodes)
	case err == nil:
		p.r.mu.Lock()
		p.r.peerRetries.count[node%maxNodes] = 0
		p.r.mu.Unlock()
	}
	return s, err
}

// retryRefusedPeer schedules a retry of a peer that was refused, unless one is scheduled already.
func (r *resource) retryRefusedPeer(peer uint8) {
	r.mu.Lock()
	x := &r.peerRetries
	delay, waits := x.backoff.Delay(x.count[peer]), x.scheduled[peer]
	x.scheduled[peer] = true
	x.count[peer]++
	r.mu.Unlock()
	if waits {
		return
	}
	r.spawn(func() {
		select {
		case <-r.lifetime.Done():
			return
		case <-time.After(delay):
		}
		if r.lockAdmin(r.lifetime) != nil {
			return
		}
		defer r.unlockAdmin()
		r.mu.Lock()
		x.scheduled[peer] = false
		// A successful Dial resets the count. If the peer has been accepted since the refusal, a StandAlone connection
		// has another cause, and is not retried.
		stillRefused := x.count[peer] > 0
		r.mu.Unlock()
		if c := r.connectionTo(uint32(peer)); stillRefused && c != nil && c.wanted && r.standsAlone(peer) {
			r.log.Info().EmbedObject(r.peerFields(uint32(peer))).Msg("the peer was refused: it is tried again")
			r.connect(r.lifetime, c, genl.ConnectParms{})
		}
	})
}
