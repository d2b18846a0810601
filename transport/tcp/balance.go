package tcp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/transport/lanes"
	"github.com/urbd/urbd/transport/route"
	"github.com/urbd/urbd/transport/usertls"
	"github.com/urbd/urbd/transport/wire"
)

// This file connects the paths of a connection with load-balance-paths. Such a connection comes up over one path as
// usual, but everything is sent in numbered chunks (package lanes). The other paths join it later, each as a lane with
// two sockets. They send their first packets, and do no handshake except that of TLS, if the connection is encrypted.

// firstChunk precedes the first packet of a socket.
var firstChunk = lanes.Chunk{Bytes: wire.FirstHeaderLen}

// balances reports whether load-balance-paths is wanted and possible.
func (p *Params) balances() bool {
	return p.Balance != nil && p.TLS == nil && !slices.ContainsFunc(p.Paths, func(p route.Path) bool { return p.Shared })
}

// follow makes the attempt do as the peer does, which sends either in chunks or without. The nodes therefore stay
// connected while the option, or a version that acts on it, reaches one node after the other.
func (a *attempt) follow(chunked bool) error {
	switch {
	case chunked == a.chunked:
		return nil
	case a.joins:
		return errors.New("the peer begins another connection")
	case !a.p.balances():
		return errors.New("the peer has 'load-balance-paths yes', which is off here")
	}
	a.close()
	a.chunked, a.dialed = chunked, false
	return nil
}

// prefers reports whether a path is to replace the one that the attempt has begun with. DRBD connects all paths at
// once, and would otherwise lead us from one to the next. Both ends compute the same order.
func (a *attempt) prefers(path route.Path) bool {
	lower := func(p route.Path) netip.AddrPort {
		return slices.MinFunc([]netip.AddrPort{p.Local, p.Remote}, netip.AddrPort.Compare)
	}
	return lower(path).Compare(lower(a.path)) <= 0
}

// chunks is the data stream during the handshake.
type chunks struct {
	conn           io.ReadWriter
	sent, received uint32
	left           int // The unread bytes of the last chunk that was received.
}

func (c *chunks) Write(b []byte) (int, error) {
	c.sent++
	n, err := c.conn.Write(append(lanes.Chunk{Number: c.sent, Bytes: uint32(len(b))}.Append(nil), b...))
	return max(n-lanes.HeaderLen, 0), err
}

func (c *chunks) Read(b []byte) (int, error) {
	if c.left == 0 {
		var header [lanes.HeaderLen]byte
		if _, err := io.ReadFull(c.conn, header[:]); err != nil {
			return 0, err
		}
		got := lanes.Decode(header[:])
		c.received++
		if got.Number != c.received {
			return 0, fmt.Errorf("chunk %d came in place of %d: the peer is still in the last connection", got.Number, c.received)
		}
		c.left = int(got.Bytes)
	}
	n, err := c.conn.Read(b[:min(len(b), c.left)])
	c.left -= n
	return n, err
}

// stream is what the handshake reads and writes.
func (a *attempt) stream() io.ReadWriter {
	var data io.ReadWriter = a.data
	if a.ownTLS[0] != nil {
		data = usertls.Over{Stream: a.ownTLS[0], Conn: a.data}
	}
	if !a.chunked {
		return data
	}
	a.chunks.conn = data
	return &a.chunks
}

// readyLane makes TCP notice a dead path about as soon as pings would. The pings themselves take only one path.
func (a *attempt) readyLane() error {
	if a.chunks.left > 0 {
		return errors.New("the peer's handshake ends within a chunk")
	}
	return a.control.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: a.p.Balance.PingInt,
		Interval: time.Second, Count: 2 + int(a.p.PingTimeo/time.Second)})
}

// bundle makes the first lane of a result, and begins to connect the others.
func (c *Connector) bundle(a *attempt, res *Result) (err error) {
	p := *a.p
	p.Rand, p.Trouble = nil, nil
	p.Encryption = nil
	var keyBytes uint64
	if res.Secret != nil {
		p.Encryption, keyBytes = &Encryption{Joins: res.Secret}, p.Balance.KeyBytes
	}
	res.Lanes, err = lanes.New(lanes.Config{
		Path: a.path, Sockets: lanes.Sockets{res.Data, res.Control}, Ciphers: res.Ciphers, Sent: a.chunks.sent, Received: a.chunks.received,
		Join: func(ctx context.Context, path route.Path) (lanes.Sockets, usertls.Pair, error) {
			return c.join(ctx, p, path)
		},
		KeyBytes: keyBytes, Changed: p.Balance.Changed, Settle: 3 * p.SockCheckTimeo, // DRBD waits one SockCheckTimeo for each socket.
	})
	if err == nil {
		res.Lanes.Want(p.Paths)
	}
	return err
}

// join connects a path of a connection that is up.
func (c *Connector) join(ctx context.Context, p Params, path route.Path) (lanes.Sockets, usertls.Pair, error) {
	p.Paths = []route.Path{path}
	for ctx.Err() == nil {
		a := &attempt{p: &p, path: path, w: c.listeners.join(&p, nil), chunked: true, joins: true}
		var res Result
		err := a.sockets(ctx)
		if err == nil && p.Encryption != nil {
			err = a.encrypt(ctx)
		}
		if err == nil {
			err = a.handOver(&res)
		}
		a.close()
		if err == nil {
			p.Log.Info().Stringer("from", path.Local).Stringer("to", path.Remote).Msg("path joined")
			return lanes.Sockets{res.Data, res.Control}, res.Ciphers, nil
		}
		p.Log.Debug().Err(err).Stringer("to", path.Remote).Msg("path not joined")
		_ = pause.For(ctx, min(retryAfter, p.ConnectInt))
	}
	return lanes.Sockets{}, usertls.Pair{}, ctx.Err()
}
