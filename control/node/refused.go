package node

import (
	"context"
	"errors"
	"time"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/state"
)

// Who is refused while he connects, since he lacks the secret or speaks another
// protocol, leaves the connection StandAlone. It may have been somebody else at the
// peer's address, or the peer is mended meanwhile: so the peer is tried again, seldom,
// unless an administrator has disconnected.

// refusedPause is the time before the first such try. Each further one takes twice as
// long, up to refusedMost.
const (
	refusedPause = time.Minute
	refusedMost  = time.Hour
)

// refusals are what is remembered of peers that were refused, by node-id.
type refusals struct {
	pause time.Duration  // before the first try
	count [maxNodes]int  // in a row
	again [maxNodes]bool // it is tried again by itself
}

// peers are the connections of a resource.
type peers struct {
	*bind.TCP
	r *resource
}

// Dial is engine.Peers.
func (p *peers) Dial(ctx context.Context, node uint8) (*engine.Streams, error) {
	s, err := p.r.dial(ctx, node%maxNodes)
	var refused *engine.Refused
	switch {
	case errors.As(err, &refused):
		p.r.tryLater(node % maxNodes)
	case err == nil:
		p.r.mu.Lock()
		p.r.refusals.count[node%maxNodes] = 0
		p.r.mu.Unlock()
	}
	return s, err
}

// tryLater has a peer that was refused tried again after a while.
func (r *resource) tryLater(peer uint8) {
	r.mu.Lock()
	x := &r.refusals
	pause, waits := min(x.pause<<min(x.count[peer], 10), refusedMost), x.again[peer]
	x.again[peer] = true
	x.count[peer]++
	r.mu.Unlock()
	if waits {
		return
	}
	r.spawn(func() {
		select {
		case <-r.life.Done():
			return
		case <-time.After(pause):
		}
		if r.take(r.life) != nil {
			return
		}
		defer r.release()
		r.mu.Lock()
		x.again[peer] = false
		stillRefused := x.count[peer] > 0 // If it was let in since, it stands alone for another reason.
		r.mu.Unlock()
		if c := r.connectionTo(uint32(peer)); stillRefused && c != nil && c.connect && r.standsAlone(peer) {
			r.log.Info().Uint8("peer_node_id", peer).Msg("the peer was refused: it is tried again")
			r.connect(r.life, c, genl.ConnectParms{})
		}
	})
}

// standsAlone tells whether a connection is StandAlone.
func (r *resource) standsAlone(peer uint8) bool {
	for _, c := range r.status().Conns {
		if c.Peer == peer {
			return c.State == state.StandAlone
		}
	}
	return false
}
