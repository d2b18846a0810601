package tcp

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/urbd/urbd/transport/route"
)

// waiter is one Dial that a peer may connect to, over any of its paths. The listeners' lock guards its fields.
type waiter struct {
	all   *listeners
	p     Params
	at    []*listener // The listeners that accept for the waiter.
	conns chan socket
	again context.CancelFunc // It ends the current try, so that the Dial connects again at once.
	calls *calls             // It takes calls from unknown addresses (caller.go). It is nil if those are not allowed.
}

// socket is a TCP connection that is no stream yet.
type socket struct {
	conn *net.TCPConn
	path route.Path
}

// backlog is how many connections wait for a Dial that is busy (8.4 has 5).
const backlog = 5

// join makes a waiter, which listens nowhere yet. callers may be nil.
func (ls *listeners) join(p *Params, callers *calls) *waiter {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	w := &waiter{all: ls, p: *p, conns: make(chan socket, backlog), again: func() {}, calls: callers}
	ls.waiters = append(ls.waiters, w)
	return w
}

// listen listens at each local address where the waiter does not listen yet, and returns the paths where it listens.
// The error is about the other paths, whose address may be gone with its link.
func (w *waiter) listen() (usable []route.Path, err error) {
	w.all.mu.Lock()
	defer w.all.mu.Unlock()
	for _, path := range w.p.Paths {
		l, failed := w.all.listener(path, &w.p)
		if failed != nil {
			err = errors.Join(err, failed)
			continue
		}
		if !slices.Contains(w.at, l) {
			w.at, l.waiters = append(w.at, l), append(l.waiters, w)
		}
		usable = append(usable, path)
	}
	return usable, err
}

// turn begins one try to connect. It ends with ctx, or early by retry.
func (w *waiter) turn(ctx context.Context) (context.Context, context.CancelFunc) {
	w.all.mu.Lock()
	defer w.all.mu.Unlock()
	ctx, w.again = context.WithCancel(ctx)
	return ctx, w.again
}

// retry ends the turns of all waiters that have a path from a local address.
func (ls *listeners) retry(local netip.Addr) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, w := range ls.waiters {
		if slices.ContainsFunc(w.p.Paths, func(p route.Path) bool { return route.Plain(p.Local.Addr()) == local }) {
			w.again()
		}
	}
}

// offer gives the waiter a connection, unless too many are queued already.
func (w *waiter) offer(s socket) (taken bool) {
	select {
	case w.conns <- s:
		return true
	default:
		return false
	}
}

// leave ends the waiting and closes what nobody took.
func (w *waiter) leave() {
	ls := w.all
	ls.mu.Lock()
	defer ls.mu.Unlock()
	self := func(o *waiter) bool { return o == w }
	ls.waiters = slices.DeleteFunc(ls.waiters, self)
	for _, l := range w.at {
		l.waiters = slices.DeleteFunc(l.waiters, self)
		if len(l.waiters) == 0 && (ls.kept[l.addr] == 0 || l.pause() != nil) {
			l.close()
		}
	}
	close(w.conns)
	for s := range w.conns {
		_ = s.conn.Close()
	}
}
