package tcp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"

	"github.com/urbd/urbd/transport/route"
	"github.com/urbd/urbd/transport/wire"
)

// Behind address translation a peer comes from an address that no path names, and it may be the only one of the two that
// can dial. With Params.Roams both nodes name themselves and make both streams if need be, as over a shared path
// (shared.go). A socket from an unknown address is then a caller.
//
// A caller can be anybody, so it never touches the attempt of a Dial. Two callers from one address that name the same node
// get an attempt of their own, whose failure is only logged. That attempt takes the place of the Dial's when it has proved
// the secret. It must encrypt, because a stranger who calls both nodes could pass their challenges on and then speak in clear.

// mostCallers bounds the callers of a listener that have not proved the secret yet.
const mostCallers = 32

// roams reports whether the peer may call from any address. That takes a proof of who it is.
func (p *Params) roams() bool {
	return p.Roams && p.Balance == nil && (p.TLS != nil || p.Encryption != nil && p.Secret != "" && !p.AnySecret)
}

// caller is an accepted socket from an address that no path names. Nothing is known of it but its first packet. The
// listeners' lock guards it.
type caller struct {
	conn   *net.TCPConn // It is nil once somebody else has the socket.
	from   netip.Addr
	hangUp context.CancelFunc

	waitsAt *calls    // Where the socket waits for its other stream, or nil if it does not wait.
	stream  wire.Code // The first packet.
}

// calls takes the callers for one attempt of a Dial.
type calls struct {
	connector *Connector
	ctx       context.Context
	cancel    context.CancelFunc // It ends the Dial's own attempt, and all callers.

	mu     sync.Mutex
	isOver bool
	proved *attempt
	result *Result
}

// end turns all callers away, and returns the one that has proved the secret, if there is one.
func (cs *calls) end() (*attempt, *Result) {
	cs.cancel()
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.isOver = true
	return cs.proved, cs.result
}

// answer does the handshake with two sockets of a caller, and takes them over.
func (cs *calls) answer(ctx context.Context, p Params, path route.Path, data, control *net.TCPConn) error {
	if p.Encryption != nil {
		p.Encryption = &Encryption{Demanded: true, Joins: p.Encryption.Joins}
	}
	a := &attempt{p: &p, path: path, data: data, control: control, resolve: true, peerIsUnverified: true,
		challenges: &cs.connector.challenges, kernel: &cs.connector.kernel}
	peek(ctx, data, make([]byte, 1), p.SockCheckTimeo) // The caller speaks first, and checks its sockets before that.
	res, err := a.handshake(ctx)
	if !p.Renewal && (errors.Is(err, ErrStranger) || errors.Is(err, ErrUnknownToPeer)) { // This caller has proved the secret.
		p.trouble(err)
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if err != nil || cs.isOver || cs.proved != nil {
		a.close()
		return err
	}
	p.Log.Info().Stringer("from", source(data).Addr()).Msg("the peer has called from another address")
	cs.proved, cs.result = a, res
	cs.cancel()
	return nil
}

// mayBeCaller reports whether somebody waits for a peer that could come from the address of c, although its paths name
// another one. The lock is held.
func (l *listener) mayBeCaller(c *net.TCPConn) bool {
	came := route.Path{Local: l.addr, Remote: source(c)}
	return slices.ContainsFunc(l.waiters, func(w *waiter) bool {
		return w.isForeign() || w.calls != nil && !slices.ContainsFunc(w.p.Paths, came.Alike)
	})
}

// admit makes c a caller; the lock is held. If there are too many, the address that has the most loses its oldest one, so
// strangers cannot keep the peer out by holding sockets open.
func (l *listener) admit(c *net.TCPConn) {
	ctx, hangUp := context.WithCancel(context.Background())
	k := &caller{conn: c, from: route.Plain(source(c).Addr()), hangUp: hangUp}
	l.callers = append(l.callers, k)
	if len(l.callers) > mostCallers {
		count := map[netip.Addr]int{}
		for _, o := range l.callers {
			count[o.from]++
		}
		l.dismiss(slices.MaxFunc(l.callers, func(a, b *caller) int { return count[a.from] - count[b.from] }))
	}
	p := l.waiters[0].p
	go func() {
		err := l.serve(ctx, k, c, &p)
		l.all.mu.Lock()
		defer l.all.mu.Unlock()
		if err != nil && ctx.Err() == nil {
			l.noteStranger(k.from, err)
		}
		l.dismiss(k)
		drop(&k.conn)
	}()
}

// dismiss cancels whatever a caller waits for. The lock is held.
func (l *listener) dismiss(k *caller) {
	k.hangUp()
	l.callers = slices.DeleteFunc(l.callers, func(o *caller) bool { return o == k })
}

// serve waits for the first packet of a caller, and then for its other stream or for the end of its handshake.
// The time-outs of p hold until the caller has named its node.
func (l *listener) serve(ctx context.Context, k *caller, c *net.TCPConn, p *Params) error {
	var first [wire.FirstHeaderLen]byte
	n := peek(ctx, c, first[:], p.firstTimeout())
	if l.handToForeign(k, first) {
		return nil
	}
	h, _ := wire.DecodeHeader(first[:n], wire.Level{}, wire.Data) // What is no header names nobody.
	w := l.called(k, h)
	if w == nil {
		return nil
	}
	defer context.AfterFunc(w.calls.ctx, k.hangUp)()
	err := within(ctx, c, w.p.firstTimeout(), func() error {
		_, err := io.ReadFull(c, first[:])
		return err
	})
	if err != nil {
		return err
	}
	data, control := l.pairUp(k, w.calls, h.Code)
	if data == nil {
		wait, cancel := context.WithTimeout(ctx, w.p.ConnectInt+w.p.firstTimeout())
		defer cancel()
		<-wait.Done()
		return errors.New("its other stream has not come")
	}
	path := w.p.Paths[slices.IndexFunc(w.p.Paths, func(p route.Path) bool { return p.Local == l.addr })]
	if err := w.calls.answer(ctx, w.p, path, data, control); err != nil {
		return fmt.Errorf("it calls itself node %d, and has not proved that: %w", w.p.PeerNodeID, err)
	}
	return nil
}

// called returns the waiter for the node that a caller has named. If there is none, or the address tells whose the
// socket is, it dispatches the socket like any other, and returns nil.
func (l *listener) called(k *caller, h wire.Header) *waiter {
	l.all.mu.Lock()
	defer l.all.mu.Unlock()
	isNamed := func(w *waiter) bool {
		return (h.Code == wire.PInitialData || h.Code == wire.PInitialMeta) && h.Length == named+uint32(w.p.PeerNodeID)
	}
	isExpected := false
	for w := range l.expecting(k.conn) {
		isExpected = isExpected || isNamed(w)
	}
	if i := slices.IndexFunc(l.waiters, func(w *waiter) bool { return w.calls != nil && isNamed(w) }); i >= 0 && !isExpected {
		return l.waiters[i]
	}
	l.dispatchByAddress(k.conn)
	k.conn = nil
	return nil
}

// pairUp returns the sockets of k and of the latest caller from its address that has the other stream. If there is no such
// caller, it has k wait for one, and returns nil.
func (l *listener) pairUp(k *caller, at *calls, stream wire.Code) (data, control *net.TCPConn) {
	l.all.mu.Lock()
	defer l.all.mu.Unlock()
	for _, o := range slices.Backward(l.callers) {
		if o.waitsAt != at || o.from != k.from || o.stream == stream || !alive(o.conn) {
			continue
		}
		data, control = o.conn, k.conn
		if stream == wire.PInitialData {
			data, control = control, data
		}
		o.conn, k.conn = nil, nil
		l.dismiss(o)
		return data, control
	}
	k.waitsAt, k.stream = at, stream
	return nil, nil
}
