package tcp

import (
	"context"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/pause"
)

// A node that was removed in its absence still dials its former peers. Such a peer goes through the usual handshake with
// it, in which the peer proves the secret and its key, and says wire.Dismisses. The sockets are closed then.

// Dismiss tells a former peer that it has been removed, each time that it calls, until ctx ends. called runs after each
// such handshake. Nothing is sent to the peer's address unless it has called.
func (c *Connector) Dismiss(ctx context.Context, p Params, called func()) {
	p = p.withDefaults()
	quiet := p
	quiet.dismisses, quiet.Log = true, zerolog.Nop()
	for isFirst := true; ctx.Err() == nil; isFirst = false {
		a := &attempt{p: &quiet, path: p.Paths[0], w: c.listeners.join(&p, nil), challenges: &c.challenges, kernel: &c.kernel}
		if !isFirst {
			// A node whose call is refused would not call again before its promoter starts the service.
			_, _ = a.w.listen() // The attempt meets the same error.
			_ = pause.For(ctx, retryAfter)
		}
		_, err := a.run(ctx)
		a.close()
		if err == nil {
			called()
		}
	}
}

// awaitsCall reports whether the attempt must not connect, because it only answers and nobody has called.
func (a *attempt) awaitsCall() bool {
	if !a.p.dismisses {
		return false
	}
	a.check()
	return !a.begun()
}
