package tcp

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/transport/route"
	"golang.org/x/sys/unix"
)

// This file accepts the peers' connections. One listener serves all Dials that wait at one local address, and each such
// Dial is a waiter. The listener gives an accepted socket to the waiter whose path has the socket's source address. If
// the address does not tell, the node-id in the first packet does (shared.go, caller.go).

// listeners are the open ones of a Connector, by local address.
type listeners struct {
	mu     sync.Mutex
	open   map[netip.AddrPort]*listener
	kept   map[netip.AddrPort]int // How many owners keep each port. Such a port is not given up while nobody waits.
	keptBy map[any][]netip.AddrPort

	waiters []*waiter // All waiters, including those that can listen at no address.
}

// listener accepts connections for all Dials that wait at one local address.
type listener struct {
	all     *listeners
	addr    netip.AddrPort
	netns   route.Namespace
	ln      *net.TCPListener
	waiters []*waiter     // in the order they came
	paused  chan struct{} // It is nil while the listener listens. Otherwise it is closed when a Dial waits here again.
	log     zerolog.Logger
	noted   time.Time // when a stranger was last logged

	unsorted int       // How many accepted sockets wait for their first packet in dispatchByName.
	callers  []*caller // in the order they came
}

// listener returns one that listens at the local address of a path; the lock is held.
func (ls *listeners) listener(path route.Path, p *Params) (*listener, error) {
	at := path.Local
	if l := ls.open[at]; l != nil && l.netns != path.Namespace {
		if l.paused == nil {
			return nil, fmt.Errorf("listen at %v: another connection waits at that address in another network namespace", at)
		}
		l.close()
	}
	if l := ls.open[at]; l != nil {
		if l.paused != nil {
			return l, l.wake(p)
		}
		return l, nil
	}
	leave, err := path.Enter()
	if err != nil {
		return nil, err
	}
	defer leave()
	lc := net.ListenConfig{Control: p.beforeConnect, KeepAlive: -1}
	lc.SetMultipathTCP(false)
	ln, err := lc.Listen(context.Background(), network(at), at.String())
	if err != nil {
		return nil, err // it says who wanted to listen where
	}
	l := &listener{all: ls, addr: at, netns: path.Namespace, ln: ln.(*net.TCPListener), log: p.Log}
	if ls.open == nil {
		ls.open = make(map[netip.AddrPort]*listener)
	}
	ls.open[at] = l
	go l.run()
	return l, nil
}

// run accepts until the listener is closed.
func (l *listener) run() {
	for {
		c, err := l.ln.AcceptTCP()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case errors.Is(err, unix.EINVAL): // The listener is paused, or was a moment ago.
			l.awaitWake()
		case err != nil: // out of descriptors, say
			l.log.Warn().EmbedObject(logbook.Finding.Then("Check the daemon's limit on open files.")).Err(err).Msg("accept failed")
			time.Sleep(100 * time.Millisecond)
		default:
			l.dispatch(c)
		}
	}
}

// dispatch finds the waiter to which an accepted socket belongs.
func (l *listener) dispatch(c *net.TCPConn) {
	l.all.mu.Lock()
	defer l.all.mu.Unlock()
	if l.mayBeCaller(c) {
		l.admit(c)
		return
	}
	l.dispatchByAddress(c)
}

// dispatchByAddress hands c to the first waiter for its source address. The lock is held.
func (l *listener) dispatchByAddress(c *net.TCPConn) {
	known := false
	for w, path := range l.expecting(c) {
		known = true
		switch {
		case path.Shared && l.unsorted < mostUnsorted:
			l.unsorted++
			go l.dispatchByName(c, w.p.firstTimeout())
			return
		case !path.Shared && w.offer(socket{c, path}):
			return
		}
	}
	_ = c.Close() // it brought nothing yet
	if !known {
		l.noteStranger(route.Plain(source(c).Addr()), nil)
	}
}

// noteStranger logs a connection that was turned away, at most once a second; the lock is held. why may be nil.
func (l *listener) noteStranger(from netip.Addr, why error) {
	if time.Since(l.noted) > time.Second {
		l.noted = time.Now()
		l.log.Warn().EmbedObject(logbook.Note.About(logbook.Stranger)).Stringer("from", from).Err(why).Msg("Closing unexpected connection")
	}
}

// expecting yields the waiters for the source address of c, each with its path. The lock is held.
func (l *listener) expecting(c *net.TCPConn) iter.Seq2[*waiter, route.Path] {
	came := route.Path{Local: l.addr, Remote: source(c)}
	return func(yield func(*waiter, route.Path) bool) {
		for _, w := range l.waiters {
			if i := slices.IndexFunc(w.p.Paths, came.Alike); i >= 0 && !w.isForeign() && !yield(w, w.p.Paths[i]) {
				return
			}
		}
	}
}

func source(c *net.TCPConn) netip.AddrPort { return c.RemoteAddr().(*net.TCPAddr).AddrPort() }

func network(a netip.AddrPort) string {
	if a.Addr().Unmap().Is4() {
		return "tcp4"
	}
	return "tcp6"
}
