package enginetest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// Net connects engines in memory. Packets are encoded and decoded as on a real
// stream.
type Net struct {
	Version  uint32
	Features uint32

	mu    sync.Mutex
	down  bool
	ends  map[int]*end // by the descriptor of its bell
	wants map[[2]uint8]chan *engine.Streams
	heal  chan struct{}
}

// NewNet makes a network of level 101.
func NewNet() *Net {
	return &Net{Version: 101, Features: wire.Features84, ends: map[int]*end{},
		wants: map[[2]uint8]chan *engine.Streams{}, heal: make(chan struct{})}
}

// Node is a node's view of the network: an engine.Peers.
func (n *Net) Node(id uint8) engine.Peers { return &port{n, id} }

type port struct {
	net  *Net
	node uint8
}

// end is one side of a connection. It buffers what the other side has sent.
type end struct {
	net    *Net
	other  *end
	bell   int // rings when something came
	mu     sync.Mutex
	in     [2][]byte // data, control
	closed bool      // The other side has closed the connection.
	gone   bool      // This side has closed it.
}

// Dial is engine.Peers: it waits for the other side to dial too.
func (p *port) Dial(ctx context.Context, node uint8) (*engine.Streams, error) {
	for {
		p.net.mu.Lock()
		down, heal := p.net.down, p.net.heal
		p.net.mu.Unlock()
		if !down {
			return p.meet(ctx, node)
		}
		select {
		case <-heal:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// meet makes both ends where the other side is waiting, or waits for it.
func (p *port) meet(ctx context.Context, node uint8) (*engine.Streams, error) {
	mine, theirs := [2]uint8{p.node, node}, [2]uint8{node, p.node}
	p.net.mu.Lock()
	if c := p.net.wants[theirs]; c != nil {
		delete(p.net.wants, theirs)
		a, b, err := p.net.pair()
		if err == nil {
			c <- b
		}
		p.net.mu.Unlock()
		return a, err
	}
	c := make(chan *engine.Streams, 1)
	p.net.wants[mine] = c
	p.net.mu.Unlock()
	select {
	case s := <-c:
		return s, nil
	case <-ctx.Done():
	}
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	delete(p.net.wants, mine)
	select {
	case s := <-c:
		return s, nil // The other side has dialed at the last moment.
	default:
		return nil, ctx.Err()
	}
}

// pair makes a connection.
func (n *Net) pair() (a, b *engine.Streams, err error) {
	var fds [4]int
	for i := range fds {
		var ferr error
		fds[i], ferr = eventfd()
		err = errors.Join(err, ferr)
	}
	x, y := &end{net: n, bell: fds[0]}, &end{net: n, bell: fds[2]}
	x.other, y.other = y, x
	n.ends[x.bell], n.ends[y.bell] = x, y
	a = &engine.Streams{Data: fds[0], Control: fds[1], Version: n.Version, Features: n.Features, Resolve: true}
	b = &engine.Streams{Data: fds[2], Control: fds[3], Version: n.Version, Features: n.Features}
	return a, b, err
}

// Cut breaks all connections and lets none be made until Heal.
func (n *Net) Cut() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.down = true
	for _, e := range n.ends {
		e.hangUp()
	}
}

// Heal lets connections be made again.
func (n *Net) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.down = false
	close(n.heal)
	n.heal = make(chan struct{})
}

// hangUp tells e that the other side is gone.
func (e *end) hangUp() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.closed = true
	if !e.gone {
		ring(e.bell)
	}
}

// put lets f append to the received bytes of stream i.
func (e *end) put(i int, f func([]byte) []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.gone || e.closed {
		return
	}
	e.in[i] = f(e.in[i])
	ring(e.bell)
}

// Link is engine.Peers.
func (p *port) Link(r *uring.Ring, _ uint8, s *engine.Streams, b engine.Buffers, ev engine.LinkEvents) (engine.Link, error) {
	p.net.mu.Lock()
	e := p.net.ends[s.Data]
	p.net.mu.Unlock()
	if e == nil {
		return nil, fmt.Errorf("enginetest: no connection over descriptor %d", s.Data)
	}
	l := &link{end: e, streams: s, level: wire.Level{Version: s.Version, Features: s.Features}, bufs: b, ev: ev, ring: r}
	var err error
	if l.bell, err = newBell(r, e.bell, l.rung); err != nil {
		return nil, err
	}
	l.kind = r.Attach(l)
	return l, nil
}

// link is an engine.Link.
type link struct {
	end     *end
	streams *engine.Streams
	level   wire.Level
	bufs    engine.Buffers
	ev      engine.LinkEvents
	ring    *uring.Ring
	kind    uring.Kind
	bell    *bell

	taken  [2][]byte // what came and was not parsed yet
	packet wire.Packet
	paused bool
	sent   []uint64 // The cookies of packets for which Sent has not been called yet.
	told   []uint64
	nops   int
	ending bool
	reason replication.Down
	why    string
}

func index(s wire.Stream) int {
	if s == wire.Control {
		return 1
	}
	return 0
}

// Send is engine.Link.
func (l *link) Send(s wire.Stream, p *wire.Packet, payload []byte, cookie uint64) {
	if l.ending {
		return
	}
	l.end.other.put(index(s), func(b []byte) []byte {
		return append(p.Append(b, l.level), payload...)
	})
	if cookie != 0 {
		l.sent = append(l.sent, cookie)
		if l.nops == 0 {
			l.nop()
		}
	}
}

// SendIdle is engine.Link.
func (l *link) SendIdle(s wire.Stream, p *wire.Packet, payload []byte, cookie uint64) {
	l.Send(s, p, payload, cookie)
}

// Idle is engine.Link: every completion of this link counts.
func (l *link) Idle() uint32 { return 0 }

func (l *link) AwaitOffload() {}

// SendAfter is engine.Link. Packets of this link are never late.
func (l *link) SendAfter(_ time.Duration, p *wire.Packet) { l.Send(wire.Control, p, nil, 0) }

func (l *link) nop() {
	l.nops++
	l.ring.SQE().Nop().SetToken(uring.MakeToken(l.kind, 0, 0, 0))
}

// Complete implements uring.Handler. It reports the packets that were sent.
func (l *link) Complete(uring.Token, int32, uint32) {
	l.nops--
	l.sent, l.told = l.told[:0], l.sent
	for _, c := range l.told {
		if !l.ending {
			l.ev.Sent(c)
		}
	}
	if len(l.sent) > 0 && l.nops == 0 {
		l.nop()
	}
	l.finish()
}

// rung takes the bytes that have arrived.
func (l *link) rung() {
	l.end.mu.Lock()
	for i := range l.taken {
		l.taken[i] = append(l.taken[i], l.end.in[i]...)
		l.end.in[i] = l.end.in[i][:0]
	}
	closed := l.end.closed
	l.end.mu.Unlock()
	l.parse()
	switch {
	case l.ending:
		l.finish()
	case closed:
		l.fail(replication.DownEOF, "the peer closed the connection")
	default:
		l.bell.arm()
	}
}

// parse delivers all complete packets, those of the control stream first.
func (l *link) parse() {
	for _, s := range []wire.Stream{wire.Control, wire.Data} {
		i := index(s)
		at := 0
		for !l.ending && (s == wire.Control || !l.paused) {
			n := l.next(s, l.taken[i][at:])
			if n == 0 {
				break
			}
			at += n
		}
		l.taken[i] = append(l.taken[i][:0], l.taken[i][at:]...)
	}
}

// next delivers the packet at the start of b, and returns its length. It returns 0 if the packet is incomplete, or if
// there is no buffer for it.
func (l *link) next(s wire.Stream, b []byte) int {
	h, err := wire.DecodeHeader(b, l.level, s)
	if errors.Is(err, wire.ErrShort) {
		return 0
	}
	n := int(h.Len) + int(h.Length)
	fixed, ferr := l.level.FixedLen(h)
	if err == nil && ferr == nil {
		err = wire.Decode(h, b[h.Len:], l.level, &l.packet)
	}
	if err = errors.Join(err, ferr); err != nil {
		l.fail(replication.DownProtocol, err.Error())
		return 0
	}
	var id uint32
	if l.packet.DataLen > 0 {
		var mem []byte
		var ok bool
		if id, mem, ok = l.bufs.Get(l.packet.DataLen); !ok {
			l.paused = true
			return 0
		}
		copy(mem, b[int(h.Len)+fixed:n])
	}
	l.ev.Packet(s, &l.packet, id)
	return n
}

// Drop is engine.Link.
func (l *link) Drop(why string) { l.fail(replication.DownDropped, why) }

// Stop is engine.Link: what was sent is with the peer already.
func (l *link) Stop(why string) { l.Drop(why) }

// fail begins to close the link.
func (l *link) fail(r replication.Down, why string) {
	if l.ending {
		return
	}
	l.ending, l.reason, l.why = true, r, why
	l.end.other.hangUp()
	if l.bell.armed {
		ring(l.end.bell)
	}
	l.nop()
}

// finish ends the link when nothing is in flight.
func (l *link) finish() {
	if !l.ending || l.nops > 0 || l.bell.armed {
		return
	}
	l.end.net.mu.Lock()
	delete(l.end.net.ends, l.end.bell)
	l.end.net.mu.Unlock()
	l.end.mu.Lock()
	l.end.gone = true
	l.end.mu.Unlock()
	l.ring.Detach(l.kind)
	err := errors.Join(l.bell.close(), unix.Close(l.streams.Data), unix.Close(l.streams.Control))
	if err != nil {
		panic(err)
	}
	l.ev.Down(l.reason, state.CauseNetwork, l.why)
}

// Pause is engine.Link.
func (l *link) Pause() { l.paused = true }

// Resume is engine.Link.
func (l *link) Resume() {
	l.paused = false
	l.parse()
}
