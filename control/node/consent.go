package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/urbd/urbd/replication"
)

// This file tells the core whether anybody has a volume open, before the core consents to a peer's
// promotion.

// consentLimit returns how long a peer waits for the answer at most, which is half of twopc-timeout.
func (r *resource) consentLimit() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Duration(max(r.opts.TwoPCTimeout, minTwoPCTimeout)) * 100 * time.Millisecond / 2
}

// minTwoPCTimeout is the lower bound of twopc-timeout for this purpose, in tenths of a second.
const minTwoPCTimeout = 50

// countOpeners asks the kernel whether any block device of the resource is open. It asks about all of them
// at once.
func (r *resource) countOpeners(peer uint8) replication.Openers {
	ctx, cancel := context.WithTimeout(r.lifetime, r.consentLimit())
	defer cancel()
	var open atomic.Bool
	var asking sync.WaitGroup
	devices, sockets := r.openableDevices()
	for _, id := range devices {
		asking.Go(func() {
			if err := r.checkUnused(ctx, id); err != nil {
				open.Store(true)
				r.logRefusedPeer(peer, err)
			}
		})
	}
	asking.Wait()
	switch {
	case open.Load():
		return replication.OpenersSome
	case sockets: // The core has admitted every client that may read, and so knows of them.
		return replication.OpenersAdmitted
	}
	return replication.OpenersNone
}

// logRefusedPeer says why a peer may not become Primary. A peer tries many times in a row, so the
// same reason is logged once a minute.
func (r *resource) logRefusedPeer(peer uint8, why error) {
	r.mu.Lock()
	news := r.refusedIO.lastPeerPromotion.isNews(why.Error())
	r.mu.Unlock()
	if news {
		r.log.Info().EmbedObject(r.peerFields(uint32(peer))).Str("why", why.Error()).Msg("the peer's promotion is refused: a volume is open here")
	}
}
