package bind

import (
	"context"
	"errors"
	"math"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport"
	"github.com/urbd/urbd/transport/lanes"
	"github.com/urbd/urbd/transport/tcp"
	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/ublk/uring"
)

// TCP makes the connections of a resource over TCP. It implements engine.Peers.
type TCP struct {
	Connector *tcp.Connector
	// Params says how to reach a node. The dialer's goroutine calls it for every attempt, because the
	// options may have changed.
	Params func(node uint8) (tcp.Params, error)
	// Options are given to each link, and set the sizes of its buffers.
	Options transport.Options
	// Encrypted is given the sockets of an encrypted connection before Dial returns them, and returns
	// their new owner. If it is nil, the keys are never renewed.
	Encrypted func(*tcp.Result) *transport.Renewal
}

// Dial implements engine.Peers.
func (t *TCP) Dial(ctx context.Context, node uint8) (*engine.Streams, error) {
	p, err := t.Params(node)
	if err != nil {
		return nil, &engine.Refused{Cause: state.CauseConfiguration, Why: err.Error()}
	}
	r, err := t.Connector.Dial(ctx, p)
	refused, isRefused := errors.AsType[*tcp.Refused](err)
	switch {
	case isRefused:
		return nil, &engine.Refused{Cause: CauseOf(refused), Why: refused.Why}
	case err != nil && ctx.Err() == nil: // The error is not the network's, so trying again would not help.
		return nil, &engine.Refused{Cause: CauseOf(err), Why: err.Error()}
	case err != nil:
		return nil, err
	}
	s := &engine.Streams{Data: r.Data, Control: r.Control, Version: r.Version, Features: r.Features, Release: r.Release, Resolve: r.Resolve}
	switch { // Link finds the ciphers of an encrypted connection in s.Owner.
	case r.Lanes != nil: // Lanes renew their own keys.
		s.Owner = r.Lanes
	case r.Encrypted && t.Encrypted != nil:
		s.Owner = t.Encrypted(r)
	case r.Encrypted:
		s.Owner = transport.NewRenewal(r.Data, r.Control, r.Ciphers, math.MaxUint64)
	}
	return s, nil
}

// Link implements engine.Peers.
func (t *TCP) Link(r *uring.Ring, _ uint8, s *engine.Streams, b engine.Buffers, ev engine.LinkEvents) (engine.Link, error) {
	return Link(r, s, b, ev, t.Options)
}

// Link makes a link that runs connected streams on the ring. The link owns their descriptors, unless Link
// fails.
func Link(r *uring.Ring, s *engine.Streams, b engine.Buffers, ev engine.LinkEvents, o transport.Options) (engine.Link, error) {
	o.Lanes, _ = s.Owner.(*lanes.Bundle)
	o.Renewal, _ = s.Owner.(*transport.Renewal)
	l := transport.New(r, b, &linkEvents{ev}, o)
	if err := l.Start(s.Data, s.Control, wire.Level{Version: s.Version, Features: s.Features}); err != nil {
		return nil, err
	}
	return l, nil
}

// linkEvents passes the events of a link on to its engine.
type linkEvents struct{ ev engine.LinkEvents }

// Packet implements transport.Events.
func (e *linkEvents) Packet(_ *transport.Link, s wire.Stream, p *wire.Packet, buf uint32) {
	e.ev.Packet(s, p, buf)
}

// Sent implements transport.Events.
func (e *linkEvents) Sent(_ *transport.Link, cookie uint64) { e.ev.Sent(cookie) }

// Down implements transport.Events.
func (e *linkEvents) Down(_ *transport.Link, r transport.Down, err error) {
	why := ""
	if err != nil {
		why = err.Error()
	}
	down, cause := downOf(r, err)
	e.ev.Down(down, cause, why)
}

// downOf translates the reason why a link has ended into the core's terms.
func downOf(r transport.Down, err error) (replication.Down, state.Cause) {
	switch r {
	case transport.DownEOF:
		return replication.DownEOF, state.CausePeerCloses
	case transport.DownNetwork:
		return replication.DownNetwork, CauseOf(err)
	case transport.DownProtocol:
		if bad, ok := errors.AsType[*wire.Error](err); ok && bad.IsDamaged {
			return replication.DownProtocol, state.CauseDamagedPacket
		}
		return replication.DownProtocol, state.CauseProtocolError
	}
	return replication.DownDropped, state.CauseNone // The core has named the cause itself.
}
