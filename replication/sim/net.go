package sim

import (
	"errors"
	"slices"

	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// link is the network between two nodes.
type link struct {
	w    *World
	a, b *Node
	cut  bool  // No packet gets through, but TCP keeps retrying.
	lost *Node // Packets to this node do not get through.
	flip bool  // A bit of the next payload will flip, and the digest will detect that.

	Shake int64 // Shake is the longest time until a node learns of a new connection, in ns.

	Min, Max int64 // Min and Max bound the latency, in ns.
	Window   int   // TCP accepts this many bytes that the receiver has not read.
	dialect
	Async bool    // The nodes are configured for protocol A or B.
	eager bool    // The first attempt to connect is made at once.
	other dialect // If set, some connections swap to this dialect, as in an upgrade or a downgrade.
	tried int64   // This is the time of the last eager attempt to connect.
	busy  bool    // An attempt to connect is scheduled.
}

// dialect is what two nodes agree on when they connect.
type dialect struct {
	Version  uint32
	Features uint32
	Release  release.Level // With 0, the nodes take each other for kernel DRBD.
}

// isOfUrbd9 reports whether the nodes follow urbd's rules for DRBD 9's dialect.
func (d dialect) isOfUrbd9() bool { return d.Release != 0 && d.Version >= 118 }

// AddLink connects two nodes' networks.
func (w *World) AddLink(a, b *Node) *link {
	l := &link{w: w, a: a, b: b, Min: 20e3, Max: 300e3, Window: 1 << 20, Version: 101, Features: wire.Features84, Shake: 2e6}
	w.links = append(w.links, l)
	return l
}

func (w *World) linkOf(a, b *Node) *link {
	for _, l := range w.links {
		if l.a == a && l.b == b || l.a == b && l.b == a {
			return l
		}
	}
	panic("sim: nodes without a link")
}

// endpoint is one node's end of an established connection, with its outgoing data and control streams.
type endpoint struct {
	l       *link
	node    *Node
	peer    *peer
	other   *endpoint
	up      bool // The core has been given EvConnUp.
	closed  bool // This node has closed or lost the connection, or has died.
	closing bool // After ConnStop, the endpoint closes once TCP has accepted all queued messages.
	level   wire.Level
	release release.Level
	out     [2]stream
}

// stream is one direction of one TCP connection.
type stream struct {
	from, to    *endpoint
	which       wire.Stream
	held        *message // This message waits for its send time, or until another message is sent.
	queue       messages // TCP has not accepted these messages yet.
	wire        messages // TCP has accepted these messages, but has not delivered them.
	taking      bool     // An event is scheduled in which TCP accepts the first message in queue.
	bytes       int      // TCP has accepted this many bytes that the receiver has not read.
	last        int64    // This is the arrival time of the newest message. No later one arrives earlier.
	blocked     bool     // The receiving core cannot take more packets for now.
	coming      bool     // An event is scheduled that delivers the first message in wire.
	incarnation int      // This is the sender's Node.run when TCP began to accept a message.

	// The methods taken and arrived are stored here, because each new method value would be allocated.
	onTaken, onArrival func()
}

type message struct {
	head []byte
	data []uint64
	buf  replication.BufRef
	n    int // The payload has this many sectors.
	id   replication.IOID
	at   int64
	fin  bool
}

func (m *message) size() int { return len(m.head) + m.n*512 }

// connOp carries out the core's request to start, stop or drop a connection.
func (n *Node) connOp(op replication.ConnOp) {
	p := n.peerOf(op.Conn)
	if op.Op == replication.ConnStart {
		if p.started {
			n.w.failf("node %d: connection started twice", n.ID)
		}
		n.tracef("connecting (%s)", op.Why)
		p.started = true
		n.w.linkOf(n, p.node).meet()
		return
	}
	n.tracef("connection ends (%s)", op.Why)
	switch {
	case !p.started:
	case p.end == nil:
		p.down(replication.DownDropped, "not connected yet")
	case op.Op == replication.ConnStop:
		p.end.stop()
	default:
		p.end.close(true)
		p.down(replication.DownDropped, op.Why)
	}
}

// down gives up the endpoint, and tells the core after a short delay that the connection has ended.
func (p *peer) down(why replication.Down, text string) {
	n := p.own
	p.end = nil
	if p.ending {
		return
	}
	p.ending = true
	incarnation := n.incarnation
	n.w.after(n.w.rng.Between(10e3, 2e6), func() {
		if n.incarnation != incarnation || !p.started {
			return
		}
		p.started, p.ending = false, false
		n.tracef("connection down (%s)", text)
		n.step(&replication.Event{Kind: replication.EvConnDown, Conn: p.idx, Down: why, Cause: state.CauseNetwork, Why: text})
	})
}

// meet schedules an attempt to connect. The attempt succeeds if both nodes want a connection and the link works.
// Otherwise it is repeated for as long as either node wants a connection.
func (l *link) meet() {
	if l.busy {
		return
	}
	l.busy = true
	l.w.after(l.w.rng.Between(1e6, l.redial()), func() {
		l.busy = false
		pa, pb := l.ends()
		if l.dead() || pa == nil || pb == nil || !pa.waits() || !pb.waits() {
			if pa != nil && pa.waits() || pb != nil && pb.waits() {
				l.meet()
			}
			return
		}
		l.establish(pa, pb)
	})
}

// redial is how long the next attempt to connect may take, in ns.
func (l *link) redial() int64 {
	if l.eager && l.w.now-l.tried > 100e6 {
		l.tried = l.w.now
		return 2e6
	}
	return 300e6
}

// waits tells whether the node tries to connect.
func (p *peer) waits() bool { return p.started && !p.ending && p.end == nil }

func (l *link) ends() (pa, pb *peer) {
	for _, p := range l.a.peers {
		if p.node == l.b && l.a.Core != nil {
			pa = p
		}
	}
	for _, p := range l.b.peers {
		if p.node == l.a && l.b.Core != nil {
			pb = p
		}
	}
	return pa, pb
}

// establish makes a connection. Each node learns of the connection after its own random delay.
func (l *link) establish(pa, pb *peer) {
	if l.other.Version != 0 && l.w.rng.Chance(0.2) {
		l.dialect, l.other = l.other, l.dialect
	}
	level := wire.Level{Version: l.Version, Features: l.Features}
	a := &endpoint{l: l, node: l.a, peer: pa, level: level, release: l.Release}
	b := &endpoint{l: l, node: l.b, peer: pb, level: level, release: l.Release, other: a}
	a.other = b
	for _, e := range []*endpoint{a, b} {
		for i, s := range []wire.Stream{wire.Data, wire.Control} {
			out := &e.out[i]
			*out = stream{from: e, to: e.other, which: s, onTaken: out.taken, onArrival: out.arrived}
		}
	}
	pa.end, pb.end = a, b
	resolve := l.w.rng.Chance(0.5)
	a.comesUp(resolve)
	b.comesUp(!resolve)
}

func (e *endpoint) comesUp(resolve bool) {
	n := e.node
	incarnation := n.incarnation
	n.w.after(n.w.rng.Between(0, e.l.Shake), func() {
		if n.incarnation != incarnation || e.closed || e.peer.end != e {
			return
		}
		e.up = true
		n.tracef("connection up")
		e.peer.resolve, e.peer.talks, e.peer.met = resolve, map[uint16]*announcements{}, map[uint16]announcements{}
		n.step(&replication.Event{Kind: replication.EvConnUp, Conn: e.peer.idx, Version: e.level.Version,
			Features: e.level.Features, Release: e.release, Resolve: resolve})
		for i := range e.other.out {
			e.other.out[i].deliver()
		}
	})
}

// send encodes a packet and queues it.
func (n *Node) send(o *replication.Outbound) {
	p := n.peerOf(o.Conn)
	if p.end == nil || p.end.closed || !p.end.up {
		return
	}
	e := p.end
	m := message{head: o.Packet.Append(n.w.freeHead(), e.level), n: int(o.Packet.DataLen / 512), buf: o.Buf, id: o.ID}
	n.w.digest.bytes(m.head)
	if !n.w.quiet {
		n.tracef("-> n%d %s", p.node.ID, (*described)(&o.Packet))
	}
	n.w.Cover[n.w.names.sent(o.Packet.Code)]++
	p.note(0, &o.Packet)
	n.followOffer(&o.Packet, p.node)
	s := &e.out[streamIndex(o.Stream)]
	s.release()
	if at := o.At - n.skew; at > n.w.now {
		s.hold(m, at)
		return
	}
	s.queue.push(&m)
	s.take()
}

// freeHead returns an empty buffer for an encoded packet.
func (w *World) freeHead() []byte {
	n := len(w.heads) - 1
	if n < 0 {
		return make([]byte, 0, 320)
	}
	head := w.heads[n]
	w.heads = w.heads[:n]
	return head[:0]
}

// hold delays a message until the time at, or until the next message is sent on the stream.
func (s *stream) hold(held message, at int64) {
	m := &held
	s.held = m
	s.from.l.w.atTime(at, func() {
		if s.held == m {
			s.from.l.w.Cover["packet held until its time"]++
			s.release()
		}
	})
}

func (s *stream) release() {
	m := s.held
	if m == nil || s.from.closed {
		return
	}
	s.held = nil
	s.queue.push(m)
	s.take()
}

// take schedules the moment at which TCP accepts the first queued message, if the window has room.
func (s *stream) take() {
	e := s.from
	if s.taking || e.closed || s.queue.len() == 0 || s.bytes > e.l.Window {
		return
	}
	s.taking = true
	s.incarnation = e.node.incarnation
	e.l.w.after(e.l.w.rng.Between(1e3, 30e3), s.onTaken)
}

// taken is called when TCP has accepted the first message of the queue.
func (s *stream) taken() {
	e := s.from
	s.taking = false
	if e.closed || e.node.incarnation != s.incarnation {
		return
	}
	m := s.queue.pop()
	if m.n > 0 {
		m.data = slices.Clone(e.node.memory(m.buf, m.n))
		if slices.Contains(m.data, poison) {
			e.l.w.failf("node %d: memory that was given back is sent", e.node.ID)
		}
	}
	s.fly(&m)
	if m.id != 0 {
		e.node.step(&replication.Event{Kind: replication.EvSent, Conn: e.peer.idx, ID: m.id})
	}
	s.take()
	e.maybeStopped()
}

func (s *stream) fly(m *message) {
	s.bytes += m.size()
	s.last = max(s.last, s.from.l.w.now+s.from.l.w.rng.Between(s.from.l.Min, s.from.l.Max))
	s.retransmitSometimes()
	m.at = s.last
	s.wire.push(m)
	s.deliver()
}

// deliver schedules the arrival of the first message on the wire. The message is handed over at that time only if the
// receiver reads the stream and the link lets it through.
func (s *stream) deliver() {
	if s.coming || s.wire.len() == 0 {
		return
	}
	s.coming = true
	s.from.l.w.atTime(s.wire.first().at, s.onArrival)
}

// arrived is called when the first message on the wire reaches the other side.
func (s *stream) arrived() {
	s.coming = false
	e := s.to
	if e.closed || e.l.cut || e.l.lost == e.node || !e.up || !e.node.reads(s.which) || s.wire.len() == 0 {
		return // Heal, comesUp or listen resumes the delivery.
	}
	if e.node.awaitsConnUp(e.peer.idx) {
		s.deliver() // A pause ends at this very moment, and the core has to hear of the connection first.
		return
	}
	if s.which == wire.Data && !s.wire.first().fin && !e.node.Core.CanReceive(e.peer.idx) {
		s.blocked = true
		e.node.w.Cover["data stream paused"]++
		return
	}
	if keepsBack := e.l.w.intercept; keepsBack != nil && !s.wire.first().fin && keepsBack(s) {
		return
	}
	m := s.wire.pop()
	if m.fin {
		e.close(false)
		e.peer.down(replication.DownEOF, "the peer closed")
		return
	}
	if e.l.flip && m.n > 0 {
		e.l.flip = false
		e.l.w.Cover["a bit flipped"]++
		e.node.tracef("a digest does not match")
		e.close(true)
		e.peer.down(replication.DownProtocol, "digest mismatch")
		return
	}
	s.bytes -= m.size()
	e.packet(s.which, &m)
	s.deliver()
	s.take()
}

// wakeLinks resumes each incoming data stream that was blocked, if the core can receive again.
func (n *Node) wakeLinks() {
	for _, p := range n.peers {
		if p.end == nil || p.end.other == nil {
			continue
		}
		s := &p.end.other.out[0]
		if s.blocked && n.Core.CanReceive(p.idx) {
			s.blocked = false
			s.deliver()
		}
	}
}

// packet decodes a message and gives it to the core.
func (e *endpoint) packet(which wire.Stream, m *message) {
	n := e.node
	p, waits := &n.w.packet, n.w.now < n.paused
	if waits {
		p = new(wire.Packet) // The event waits for the end of the pause, and keeps its memory until then.
	}
	if n.w.garble != nil && len(m.data) == 0 {
		n.w.garble(m.head)
	}
	if err := decode(m.head, e.level, which, p); err != nil {
		n.tracef("bad packet: %v", err)
		e.close(true)
		e.peer.down(replication.DownProtocol, err.Error())
		return
	}
	ev := replication.Event{Kind: replication.EvPacket, Conn: e.peer.idx, Stream: which, Packet: p}
	if p.DataLen > 0 {
		if int(p.DataLen/512) != len(m.data) {
			n.w.failf("packet %v: %d bytes announced, %d sectors sent", p.Code, p.DataLen, len(m.data))
		}
		ev.Buf = n.takeBuf(m.data)
		if alg := replication.PayloadDigestAlg(p); alg != "" {
			inspect(&replication.DiskIO{DigestAlg: alg, Bytes: p.DataLen}, m.data, checksum.Opinion{}, &ev)
		}
	}
	if !n.w.quiet {
		n.tracef("<- n%d %s", e.peer.node.ID, (*described)(p))
	}
	e.peer.hear(p)
	if e.other.closed {
		n.w.truths.arrivesLate(n, p, m.data)
	}
	if n.w.received != nil {
		n.w.received(n, p)
	}
	n.step(&ev)
	if !waits {
		n.w.heads = append(n.w.heads, m.head)
	}
}

func decode(b []byte, l wire.Level, s wire.Stream, p *wire.Packet) error {
	h, err := wire.DecodeHeader(b, l, s)
	if err != nil {
		return err
	}
	fixed, err := l.FixedLen(h)
	if err != nil {
		return err
	}
	if len(b) != int(h.Len)+fixed {
		return errors.New("more bytes than the packet has")
	}
	return wire.Decode(h, b[h.Len:], l, p)
}

// stop closes the endpoint as soon as TCP has accepted all queued messages.
func (e *endpoint) stop() {
	e.closing = true
	for i := range e.out {
		e.out[i].release()
	}
	e.maybeStopped()
	e.boundStop()
}

// stopTimeout is how long the daemon goes on sending after ConnStop.
const stopTimeout = 500e6

// boundStop closes a stopping connection after stopTimeout if the peer cannot receive any more, because the peer's end
// is closed or the link is cut. The simulator does not apply this timeout to a peer that is only slow.
func (e *endpoint) boundStop() {
	if !e.closing || e.closed || !e.other.closed && !e.l.dead() {
		return
	}
	incarnation := e.node.incarnation
	e.l.w.after(stopTimeout, func() {
		if e.node.incarnation == incarnation && !e.closed {
			e.close(true)
			e.peer.down(replication.DownDropped, "stopped")
		}
	})
}

func (e *endpoint) maybeStopped() {
	if !e.closing || e.closed || e.out[0].queue.len()+e.out[1].queue.len() > 0 {
		return
	}
	e.close(false)
	e.peer.down(replication.DownDropped, "stopped")
}

// close closes this end of the connection. The peer still receives the messages on the wire, and then the end of each
// stream. If reset is true, those messages may be lost.
func (e *endpoint) close(reset bool) {
	if e.closed {
		return
	}
	e.closed = true
	for i := range e.out {
		s := &e.out[i]
		s.queue, s.held = messages{}, nil
		if reset && e.l.w.rng.Chance(0.5) {
			s.wire.clear()
		}
		s.last = max(s.last, e.l.w.now+e.l.Max)
		s.wire.push(&message{fin: true, at: s.last})
		s.deliver()
	}
}

// vanish ends this side of the connection abruptly. If tell is true, the node's kernel resets the connection. Otherwise
// the peer is told nothing.
func (e *endpoint) vanish(tell bool) {
	if tell {
		e.close(true)
		return
	}
	e.closed = true
	for i := range e.out {
		e.out[i].queue, e.out[i].held, e.out[i].wire = messages{}, nil, messages{}
	}
	e.other.boundStop()
}

// Cut stops all traffic; Heal lets it go on.
func (l *link) Cut() {
	l.w.tracef("link cut")
	l.w.Cover["link cut"]++
	l.cut = true
}

// CutTo stops all traffic toward a node.
func (l *link) CutTo(n *Node) { l.lost = n }

// dead tells whether some traffic does not get through.
func (l *link) dead() bool { return l.cut || l.lost != nil }

// HalfOpen ends the connection at one node; the other does not hear of it.
func (l *link) HalfOpen(n *Node) {
	for _, p := range n.peers {
		if p.end != nil && p.end.up {
			p.end.vanish(false)
			p.down(replication.DownNetwork, "connection reset")
		}
	}
}

// loseAt cuts the link so that one node notices at once, and the other only when it gets no answer.
func (l *link) loseAt(n *Node) {
	l.Cut()
	a, b := l.ends()
	for _, p := range []*peer{a, b} {
		if p != nil && p.own == n && p.end != nil && p.end.up {
			p.end.vanish(false)
			p.down(replication.DownNetwork, "connection reset")
		}
	}
}

// Heal lets traffic through again.
func (l *link) Heal() {
	if !l.dead() {
		return
	}
	l.w.tracef("link healed")
	l.cut, l.lost = false, nil
	for _, n := range []*Node{l.a, l.b} {
		for _, p := range n.peers {
			if p.end != nil && p.end.l == l {
				for i := range p.end.other.out {
					p.end.other.out[i].deliver()
				}
			}
		}
	}
	l.meet()
}

// Reset breaks the connection at both ends.
func (l *link) Reset() {
	l.w.tracef("link reset")
	l.w.Cover["link reset"]++
	pa, pb := l.ends()
	for _, p := range []*peer{pa, pb} {
		if p != nil && p.end != nil && p.end.up {
			p.end.vanish(false)
			p.down(replication.DownNetwork, "connection reset")
		}
	}
}
