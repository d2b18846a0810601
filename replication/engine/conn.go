package engine

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file is the engine's side of a connection to a peer. When the core asks for a connection, a goroutine dials
// until it has both TCP streams, data and control. The engine's thread then makes a Link from them, and passes the
// link's packets and its end to the core as events. A link takes the buffers for payloads from the engine's pool, and
// its data stream pauses while the pool or the core has no room.

// conn is the engine's side of a connection. It is idle, is being dialed, or has a link.
type conn struct {
	e    *Engine
	idx  replication.ConnIndex
	node uint8

	cancel  context.CancelFunc // Cancels the dialer. It is nil if no dialer runs.
	attempt uint32
	dropped bool // The core has dropped the connection while it was being dialed, and still needs its EvConnDown.
	streams *Streams
	link    Link

	reserve uint32 // The number of the connection's reserved buffer of 1 MiB, or 0 if it has none.
	paused  bool   // We have paused its data stream.
	hungry  bool   // The link asked for a buffer, and none has been freed since.
	asleep  bool   // The link got no buffer, and has not been resumed since.

	sent     *sent // When recent writes were sent. It is nil before the first one.
	peerInfo peerInfo

	watch linkWatch
}

// addConn makes the engine's conn for the core's connection to a node.
func (e *Engine) addConn(node uint8) {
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

// forget drops the conn of a node to which the core no longer has a connection.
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
		c.reportDown(replication.DownRefused, state.CauseConfiguration, "no way to connect")
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	c.cancel = cancel
	c.e.dialing++
	go c.dialer(ctx, c.attempt)
}

// dialer connects to the peer, and posts the result to the engine's thread.
func (c *conn) dialer(ctx context.Context, attempt uint32) {
	s, err := c.e.cfg.Peers.Dial(ctx, c.node)
	if !c.e.box.post(func() { c.dialed(attempt, s, err) }) {
		_ = s.close() // The engine is gone, so nobody can be told of an error.
	}
}

// dialed takes the result of the dialer.
func (c *conn) dialed(attempt uint32, s *Streams, err error) {
	c.e.dialing--
	if attempt != c.attempt {
		panic("engine: two dialers on one connection")
	}
	c.cancel()
	c.cancel = nil
	refused, isRefused := errors.AsType[*Refused](err)
	switch {
	case c.dropped:
		_ = s.close() // The core no longer wants these streams.
		c.reportDown(replication.DownDropped, state.CauseNone, "")
	case err == nil:
		c.up(s)
	case isRefused:
		c.reportDown(replication.DownRefused, refused.Cause, refused.Why)
	default:
		c.reportDown(replication.DownNetwork, state.CauseNetwork, err.Error())
	}
}

// up makes a link from new streams, and tells the core.
func (c *conn) up(s *Streams) {
	c.streams = s // Stored first, so that the streams are closed even if Link panics.
	link, err := c.e.cfg.Peers.Link(c.e.ring, c.node, s, c, c)
	if err != nil {
		c.streams, err = nil, errors.Join(err, s.close())
		c.reportDown(replication.DownNetwork, state.CauseNetwork, err.Error())
		return
	}
	c.link = link
	c.watch.retransmittedBefore, c.peerInfo.isLeaving = 0, false
	c.e.listIdlers()
	c.paused, c.hungry, c.asleep = false, false, false
	ev := c.e.event(replication.EvConnUp)
	ev.Conn, ev.Version, ev.Features, ev.Release, ev.Resolve = c.idx, s.Version, s.Features, s.Release, s.Resolve
	c.e.step()
}

// end drops or stops the connection. If the link has already gone down by itself, the core has been told and
// nothing is left to do.
func (c *conn) end(op replication.ConnOpKind, why string) {
	switch {
	case c.cancel != nil:
		c.dropped = true
		c.cancel()
	case c.link == nil:
	case op == replication.ConnStop:
		c.link.Stop(why)
	default:
		c.noteStuckData()
		c.link.Drop(why)
	}
}

// Packet implements LinkEvents.
func (c *conn) Packet(s wire.Stream, p *wire.Packet, buf uint32) {
	if p.Code == wire.PNote {
		c.takeNote(p)
		return
	}
	c.observeReceived(p)
	ev := c.e.event(replication.EvPacket)
	ev.Conn, ev.Stream, ev.Packet, ev.Buf = c.idx, s, p, replication.BufID(buf)
	if alg := replication.PayloadDigestAlg(p); alg != "" && buf != 0 {
		ev.Digest = c.e.digestFunc(alg)(c.e.scratch[:0], c.e.pool.mem(buf)[:p.DataLen])
	}
	if c.e.starting {
		panic("engine: a link told of a packet while it was given one")
	}
	c.e.step()
	ev.Packet = nil
	if s == wire.Data && c.link != nil && !c.e.core.CanReceive(c.idx) {
		c.gate(false) // The next packet may have arrived already.
	}
}

// Sent implements LinkEvents.
func (c *conn) Sent(cookie uint64) {
	if cookie == 0 {
		return
	}
	ev := c.e.event(replication.EvSent)
	ev.Conn, ev.ID = c.idx, replication.IOID(cookie)
	c.e.step()
}

// Down implements LinkEvents.
func (c *conn) Down(r replication.Down, cause state.Cause, why string) {
	c.link, c.streams = nil, nil
	c.e.listIdlers()
	c.reportDown(r, cause, why)
}

func (c *conn) reportDown(r replication.Down, cause state.Cause, why string) {
	ev := c.e.event(replication.EvConnDown)
	ev.Conn, ev.Down, ev.Cause, ev.Why = c.idx, r, cause, why
	c.e.step()
}

// Get implements Buffers. When all shared buffers are in use, it hands out the connection's own reserve. So
// the packets that would free the other buffers can still be received.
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
	return 0, nil, false
}

// Put implements Buffers.
func (c *conn) Put(id uint32) {
	c.e.pool.put(id)
	if !c.e.starting {
		c.e.refill()
	}
}

// gate pauses or resumes the link's data stream.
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

// release cancels the dialer and closes the streams after the engine has ended.
func (c *conn) release() error {
	if c.cancel != nil {
		c.cancel()
	}
	return c.streams.close()
}

// close closes the descriptors of the streams. A link that has taken them over normally does that itself.
func (s *Streams) close() error {
	if s == nil {
		return nil
	}
	if s.Owner != nil {
		return s.Owner.Close()
	}
	return errors.Join(unix.Close(s.Data), unix.Close(s.Control))
}
