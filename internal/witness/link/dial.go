package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/transport/route"
)

// This file gets a server its link, the authenticated connection to its witness. The server dials the witness, and at
// the same time accepts calls from it, because a firewall may allow only one direction. The first connection that
// authenticates and is welcomed becomes the link.

// Params are what a server needs to reach its witness.
type Params struct {
	Address  string // As ParseAddress returns it.
	Key      Key
	Resource *Resource // It must have passed its Check.

	// Path gives the network namespace. Its addresses are not used: the way to a witness is seldom the one to the peer.
	Path route.Path
	// Calls has the connections that have come in and begin with CallMagic, which is still unread.
	Calls <-chan net.Conn
	// OnError is called with the error of each failed attempt. Incoming calls are not reported, because anybody can
	// make them.
	OnError func(error)
}

const (
	// connectTimeout lets TCP try three times. A new attempt then does better than TCP's longer pauses.
	connectTimeout = 4 * time.Second

	retryAfter        = time.Second
	retryAfterRefusal = 5 * time.Second

	maxAddresses = 4  // Of one name.
	maxCalls     = 16 // Incoming calls that have not authenticated yet.
)

// A dialer collects connections whose other end has authenticated. It sends a hello on one at a time, because a witness
// drops a server's link when a newer one arrives.
type dialer struct {
	Params
	proved chan authenticatedConn
	tasks  sync.WaitGroup
}

type authenticatedConn struct {
	tcp, secure net.Conn
	outcome     chan<- error // Takes the error of the hello. The receiver of an authenticatedConn closes it.
}

// Dial dials the witness and takes its calls, until a link is up or ctx ends. No failure is final, because the witness
// is not trusted, and because its name may lead to another machine tomorrow.
func Dial(ctx context.Context, p Params) (*Link, error) {
	d := &dialer{Params: p, proved: make(chan authenticatedConn)}
	defer d.tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	d.tasks.Go(func() { d.takeCalls(ctx) })
	if p.Address != Calls {
		d.tasks.Go(func() { d.keepDialing(ctx) })
	}
	for {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case c := <-d.proved:
			l, err := d.begin(ctx, c)
			if err == nil {
				return l, nil
			}
			_ = c.tcp.Close() // Only the hello was sent.
			d.report(ctx, err)
			c.outcome <- err
		}
	}
}

func (d *dialer) report(ctx context.Context, err error) {
	if ctx.Err() == nil {
		d.OnError(fmt.Errorf("witness %s: %w", d.Address, err))
	}
}

// begin says hello, and starts the link.
func (d *dialer) begin(ctx context.Context, c authenticatedConn) (*Link, error) {
	defer context.AfterFunc(ctx, func() { _ = c.tcp.Close() })()
	w, err := greet(c.secure, Hello{Intent: IntentLink, Resource: d.Resource})
	if err != nil {
		return nil, err
	}
	return start(c, w.Release, d.Resource)
}

// offer authenticates the other end of c, and hands the connection to Dial. The error of the hello goes to outcome. If
// offer fails, it has closed c.
func (d *dialer) offer(ctx context.Context, c net.Conn, isCall bool, outcome chan<- error) (err error) {
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(HandshakeTimeout)) // It fails only for a closed socket.
	if isCall {
		_, err = io.CopyN(io.Discard, c, int64(len(CallMagic)))
	}
	var secure net.Conn
	if err == nil {
		secure, err = AuthenticateToWitness(c, d.Key)
	}
	if stop() && err == nil {
		select {
		case d.proved <- authenticatedConn{c, secure, outcome}:
			return nil
		case <-ctx.Done():
		}
	}
	_ = c.Close()
	return cmp.Or(err, ctx.Err())
}

// takeCalls accepts incoming calls, and keeps the latest maxCalls. The address with the most calls loses its oldest, so
// a flood evicts only its own calls.
func (d *dialer) takeCalls(ctx context.Context) {
	type call struct {
		from string
		end  context.CancelFunc
	}
	var calls []call
	for {
		select {
		case <-ctx.Done():
			return
		case c := <-d.Calls:
			from, _, _ := net.SplitHostPort(c.RemoteAddr().String()) // Callers without an address count as one.
			own, end := context.WithCancel(ctx)
			if calls = append(calls, call{from, end}); len(calls) > maxCalls {
				count, most := map[string]int{}, 0
				for _, k := range calls {
					count[k.from]++
					most = max(most, count[k.from])
				}
				i := slices.IndexFunc(calls, func(k call) bool { return count[k.from] == most })
				calls[i].end()
				calls = slices.Delete(calls, i, i+1)
			}
			d.tasks.Go(func() { _ = d.offer(own, c, true, make(chan error, 1)) })
		}
	}
}

func (d *dialer) keepDialing(ctx context.Context) {
	for ctx.Err() == nil {
		outcome := make(chan error, 1)
		c, err := d.connect(ctx)
		if err == nil {
			err = d.offer(ctx, c, false, outcome)
		}
		if err != nil {
			d.report(ctx, err)
		} else {
			select {
			case err = <-outcome:
			case <-ctx.Done():
			}
		}
		wait := retryAfter
		if _, isRefusal := errors.AsType[Refusal](err); isRefusal {
			wait = retryAfterRefusal
		}
		_ = pause.For(ctx, wait/2+rand.N(wait)) // The servers of a witness that comes back do not all call at once.
	}
}

// connect looks the witness's name up, and returns a connection to the address that answers first.
func (d *dialer) connect(ctx context.Context) (first net.Conn, err error) {
	host, port, _ := net.SplitHostPort(d.Address) // ParseAddress has checked it.
	lookup, end := context.WithTimeout(ctx, 2*HandshakeTimeout)
	defer end()
	addresses, err := net.DefaultResolver.LookupIPAddr(lookup, host)
	if err != nil {
		return nil, err
	}
	addresses = addresses[:min(len(addresses), maxAddresses)]
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conns, errs := make([]net.Conn, len(addresses)), make([]error, len(addresses))
	var all sync.WaitGroup
	for i, address := range addresses {
		all.Go(func() {
			conns[i], errs[i] = d.connectTo(ctx, net.JoinHostPort(address.String(), port))
			if errs[i] == nil {
				cancel()
			}
		})
	}
	all.Wait()
	for _, c := range conns {
		if first == nil {
			first = c
		} else if c != nil {
			_ = c.Close() // Nothing was sent.
		}
	}
	if first == nil {
		return nil, cmp.Or(errs...)
	}
	return first, nil
}

func (d *dialer) connectTo(ctx context.Context, address string) (net.Conn, error) {
	leave, err := d.Path.Enter()
	if err != nil {
		return nil, err
	}
	defer leave()
	dialer := net.Dialer{KeepAlive: -1, Control: func(string, string, syscall.RawConn) error {
		leave() // The socket is made, and the wait needs no thread of its own.
		return nil
	}}
	return dialer.DialContext(ctx, "tcp", address)
}
