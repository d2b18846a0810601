package engine

import (
	"context"
	"errors"
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/transport/wire"
	"golang.org/x/sys/unix"
)

// conn is a connection: idle, being dialed, or with a link.
type conn struct {
	e    *Engine
	idx  replication.ConnIndex
	node uint8

	cancel  context.CancelFunc // of the dialer, nil: none runs
	attempt uint32
	dropped bool // the core wants no more of it; EvConnDown is still due
	streams *Streams
	link    Link

	reserve uint32 // its own buffer of 1 MiB, 0: in use or none
	paused  bool   // its data stream is not read, at our wish
	hungry  bool   // there was no buffer for it
	asleep  bool   // hungry, and not resumed since

	sent *sent // nil: none yet
	said said
}

// learn notes which connection leads to a node.
func (e *Engine) learn(node uint8) {
	idx, ok := e.core.ConnOf(node)
	if !ok {
		return
	}
	if c := e.conns[idx]; c != nil {
		if c.node == node {
			return
		}
		e.drop(c)
	}
	c := &conn{e: e, idx: idx, node: node, reserve: e.pool.reserve()}
	e.conns[idx] = c
	e.peers = append(e.peers, c)
}

// forget drops the connections that the core no longer has.
func (e *Engine) forget(node uint8) {
	if _, ok := e.core.ConnOf(node); ok {
		return
	}
	for _, c := range e.conns {
		if c != nil && c.node == node && c.link == nil && c.cancel == nil {
			e.drop(c)
		}
	}
}

// drop takes a connection out of the tables.
func (e *Engine) drop(c *conn) {
	e.pool.unreserve(c.reserve)
	e.conns[c.idx] = nil
	e.peers = slices.DeleteFunc(e.peers, func(x *conn) bool { return x == c })
}

// connOp carries out what the core wants of a connection.
func (e *Engine) connOp(op *replication.ConnOp) {
	c := e.conns[op.Conn]
	if c == nil {
		panic("engine: operation on a connection that is not there")
	}
	if op.Op == replication.ConnStart {
		c.dial()
		return
	}
	c.end(op.Op, op.Why)
}

// dial starts the dialer's goroutine.
func (c *conn) dial() {
	if c.cancel != nil || c.link != nil {
		panic("engine: connection started twice")
	}
	c.attempt++
	c.dropped = false
	if c.e.cfg.Peers == nil || c.e.stopping {
		c.tellDown(replication.DownRefused, "no way to connect")
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	c.cancel = cancel
	c.e.dialing++
	go c.dialer(ctx, c.attempt)
}

// dialer connects and posts what came of it.
func (c *conn) dialer(ctx context.Context, attempt uint32) {
	s, err := c.e.cfg.Peers.Dial(ctx, c.node)
	if !c.e.box.post(func() { c.dialed(attempt, s, err) }) {
		_ = s.close() // the engine is gone: nobody to tell
	}
}

// dialed takes what the dialer brought.
func (c *conn) dialed(attempt uint32, s *Streams, err error) {
	c.e.dialing--
	if attempt != c.attempt {
		panic("engine: two dialers on one connection")
	}
	c.cancel()
	c.cancel = nil
	var refused *Refused
	switch {
	case c.dropped:
		_ = s.close() // nobody wants them any more
		c.tellDown(replication.DownDropped, "")
	case err == nil:
		c.up(s)
	case errors.As(err, &refused):
		c.tellDown(replication.DownRefused, refused.Why)
	default:
		c.tellDown(replication.DownNetwork, err.Error())
	}
}

// up makes a link of new streams and tells the core.
func (c *conn) up(s *Streams) {
	c.streams = s // closed also if the engine dies of them
	link, err := c.e.cfg.Peers.Link(c.e.ring, c.node, s, c, c)
	if err != nil {
		c.streams, err = nil, errors.Join(err, s.close())
		c.tellDown(replication.DownNetwork, err.Error())
		return
	}
	c.link = link
	c.e.listIdlers()
	c.paused, c.hungry, c.asleep = false, false, false
	ev := c.e.event(replication.EvConnUp)
	ev.Conn, ev.Version, ev.Features, ev.Resolve = c.idx, s.Version, s.Features, s.Resolve
	c.e.step()
}

// end drops or stops the connection. One that went down by itself has told so.
func (c *conn) end(op replication.ConnOpKind, why string) {
	switch {
	case c.cancel != nil:
		c.dropped = true
		c.cancel()
	case c.link == nil:
	case op == replication.ConnStop:
		c.link.Stop(why)
	default:
		c.link.Drop(why)
	}
}

// Packet is LinkEvents.
func (c *conn) Packet(s wire.Stream, p *wire.Packet, buf uint32) {
	c.hears(p)
	ev := c.e.event(replication.EvPacket)
	ev.Conn, ev.Stream, ev.Packet, ev.Buf = c.idx, s, p, replication.BufID(buf)
	c.e.stats.Received++
	if c.e.starting {
		panic("engine: a link told of a packet while it was given one")
	}
	c.e.step()
	ev.Packet = nil
	if s == wire.Data && c.link != nil && !c.e.core.CanReceive(c.idx) {
		c.gate(false) // the next one has come already, maybe
	}
}

// Sent is LinkEvents.
func (c *conn) Sent(cookie uint64) {
	if cookie == 0 {
		return
	}
	ev := c.e.event(replication.EvSent)
	ev.Conn, ev.ID = c.idx, replication.IOID(cookie)
	c.e.step()
}

// Down is LinkEvents.
func (c *conn) Down(r replication.Down, why string) {
	c.link, c.streams = nil, nil
	c.e.listIdlers()
	c.tellDown(r, why)
}

func (c *conn) tellDown(r replication.Down, why string) {
	ev := c.e.event(replication.EvConnDown)
	ev.Conn, ev.Down, ev.Why = c.idx, r, why
	c.e.step()
}

// Get is Buffers. When all are in use the connection has one of its own, so
// that what would free the others can still come in.
func (c *conn) Get(n uint32) (id uint32, mem []byte, ok bool) {
	if c.e.starved.empty() {
		if id, mem, ok = c.e.pool.get(n); ok {
			return id, mem, true
		}
	}
	if id, mem, ok = c.e.pool.takeReserve(c.reserve); ok {
		return id, mem[:n], true
	}
	c.hungry, c.asleep = true, true
	c.e.stats.Hungry++
	return 0, nil, false
}

// Put is Buffers.
func (c *conn) Put(id uint32) {
	c.e.pool.put(id)
	if !c.e.starting {
		c.e.refill()
	}
}

// gate lets the link read its data stream, or not.
func (c *conn) gate(may bool) {
	switch {
	case !may && !c.paused:
		c.paused = true
		c.e.stats.Paused++
		c.link.Pause()
	case may && (c.paused || c.asleep) && !c.hungry:
		c.paused, c.asleep = false, false
		c.link.Resume()
	}
}

// release closes what a dead engine leaves behind.
func (c *conn) release() error {
	if c.cancel != nil {
		c.cancel()
	}
	return c.streams.close()
}

// close closes the descriptors of streams, unless a link does.
func (s *Streams) close() error {
	if s == nil {
		return nil
	}
	if s.Owner != nil {
		return s.Owner.Close()
	}
	return errors.Join(unix.Close(s.Data), unix.Close(s.Control))
}
