package tcp

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/urbd/urbd/transport/wire"
)

// A peer that speaks another protocol, as a witness does, can use the port of the resource too. Its connections are told
// from the others by their first bytes, whatever address they come from.

// Await listens at the local addresses of p's paths until ctx ends, and sends to calls each connection that begins with
// opening. Those bytes are still unread. An address at which it cannot listen is told to p.Trouble, and tried again.
func (c *Connector) Await(ctx context.Context, p Params, opening [wire.FirstHeaderLen]byte, calls chan<- net.Conn) {
	p = p.withDefaults()
	p.opening = opening
	w := c.listeners.join(&p, nil)
	defer w.leave()
	for again := time.After(0); ; {
		select {
		case <-ctx.Done():
			return
		case <-again:
			if _, err := w.listen(); err != nil {
				p.trouble(err)
				again = time.After(retryAfter)
			}
		case s := <-w.conns:
			select {
			case calls <- s.conn:
			case <-ctx.Done():
				drop(&s.conn)
			}
		}
	}
}

func (w *waiter) isForeign() bool { return w.p.opening != [wire.FirstHeaderLen]byte{} }

// handToForeign gives a caller to the waiter for its first bytes, and reports whether one has taken it.
func (l *listener) handToForeign(k *caller, first [wire.FirstHeaderLen]byte) bool {
	l.all.mu.Lock()
	defer l.all.mu.Unlock()
	i := slices.IndexFunc(l.waiters, func(w *waiter) bool { return w.isForeign() && w.p.opening == first })
	if i < 0 || !l.waiters[i].offer(socket{conn: k.conn}) {
		return false
	}
	k.conn = nil
	return true
}
