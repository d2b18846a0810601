package transport

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/urbd/urbd/transport/ktls"
	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// This file has the API of a Link, which is one connection to a peer with its two TCP streams, and dispatches the
// Link's completions from io_uring. The arrays send and read have the data stream at index 0 and the control stream at
// index 1. A SENDMSG, a RECV or a Nop is an operation of io_uring, and its token says which handler gets the
// completion. With load-balance-paths a connection has several pairs of sockets, which are called lanes (spread.go).

// Events are the callbacks of a Link's owner. They run on the ring's thread, from the ring's Dispatch, and may call all
// methods of the Link.
type Events interface {
	// Packet came on stream s. p and all it points to are good until the
	// return. Bulk data, p.DataLen bytes of it, are in the buffer buf, which
	// belongs to the receiver from now on; buf is 0 where there are none.
	Packet(l *Link, s wire.Stream, p *wire.Packet, buf uint32)
	// Sent says that the socket took the packet with that cookie: its payload is
	// free. It says nothing about the peer.
	Sent(l *Link, cookie uint64)
	// Down is the last event. Nothing is in flight, the descriptors are closed, and the Link accesses no payload any
	// more.
	Down(l *Link, r Down, err error)
}

// Buffers is the owner's memory for bulk data: page aligned, off the Go heap,
// buffers of up to 1 MiB (DRBD_MAX_BIO_SIZE), numbered from 1.
type Buffers interface {
	// Get returns n bytes. Without any left the Link stops reading the data
	// stream until Resume.
	Get(n uint32) (id uint32, mem []byte, ok bool)
	// Put takes back a buffer that no Events.Packet handed out.
	Put(id uint32)
}

// phase is how far a Link has come.
type phase uint8

const (
	idle      phase = iota // not started
	up                     // both streams run
	flushing               // Stop: what is queued goes out, what comes is dropped
	lingering              // everything was sent and our side is shut down; waiting for the peer's end of file
	closing                // waiting for the kernel to give everything back
	down
)

// These are the operations that a token can name. The token's index is that of the stream, unless noted.
const (
	opRecv uint8 = iota
	opSend
	opKick      // A Nop after which the received bytes are parsed again.
	opTimer     // The timeout of Stop.
	opAbort     // A cancellation by fail.
	opKeepalive // A chain that sends pings, and completes only if it fails (keepalive.go).
	opExpedite  // The cancellation of that chain.
	opHeader    // The receive of a chunk's header on a lane. headerToken makes the index.
	opBell      // The read of the eventfd that signals a change of the lanes.
	opGather    // A Nop after which waiting acks are sent, or go on waiting (gather.go).
	opOffloadSent
	opOffloadReceived
	opAhead
)

// linkCounter numbers all Links of the process, for their tokens.
var linkCounter atomic.Uint32

// reader receives one stream.
type reader struct {
	parser
	fd        int
	decrypter *decrypter // It belongs to the socket fd.
	index     uint32
	flying    bool // A RECV is in the ring.
	drained   bool // The last RECV left nothing in the socket.
	behind    bool // The last RECV into a payload left bytes in the socket, so the next packet has probably arrived.
	kicked    bool // An opKick is in the ring.
	ended     bool // The peer will send nothing more.

	received uint32 // How many RECVs have completed. lateAcks counts them.
	bytes    uint64 // How many bytes the stream has brought.
	ticket   uint64 // The ring's count of submitted SQEs at which the kernel has the last RECV.
	order    *order // The position in the sequence of chunks. It is nil without lanes.

	before       uint64 // The part of bytes that came over earlier sockets, before a Renewal.
	awaitsSocket bool   // The peer has moved to a new socket that Renewal.Offer has not given us yet.

	both uring.Message // The message that receives the rest of a payload and the next header together.
}

// Link is one connection: a data and a control stream. All methods are for the
// ring's thread. After Start it ends in exactly one Events.Down.
type Link struct {
	ring   *uring.Ring
	events Events
	o      Options
	kind   uring.Kind
	gen    uint16

	phase    phase
	ending   bool // The phase is still up, but one stream has ended.
	reason   Down
	err      error
	inflight int // SQEs whose completions are due

	send      [2]sendQueue // data, control
	read      [2]reader
	paused    bool // The data stream is not read, because of Pause or for lack of a buffer.
	keepalive keepalive
	gather    gather
	spread    *spread // nil without lanes

	sending, receiving offload
	receivesInto       []byte // The memory that the goroutine of receiving fills.
	ahead              ahead

	sendFlags int

	mem   *uring.Mem
	limit *unix.Timespec // The timeout of Stop, in memory that the kernel may read.
	timer bool
}

// New makes a Link that does nothing until Start.
func New(r *uring.Ring, b Buffers, ev Events, o Options) *Link {
	l := &Link{ring: r, events: ev, o: o.withDefaults()}
	for i := range l.read {
		l.read[i].buffers = b
	}
	return l
}

// Sockets returns the TCP sockets on which the streams are sent, for questions to the kernel. They stay the Link's,
// and are good until the ring's thread does anything else. ok is false unless both streams run.
func (l *Link) Sockets() (data, control int, ok bool) {
	return l.send[0].fd, l.send[1].fd, l.phase == up
}

// index returns the index of a stream in the Link's arrays.
func index(s wire.Stream) int {
	if s != wire.Data && s != wire.Control {
		panic(fmt.Sprintf("transport: no stream %v", s))
	}
	return int(s >> 1)
}

// Start takes over two connected sockets and begins to receive. level is what
// was agreed; data integrity begins with P_PROTOCOL. After an error the sockets
// are still the caller's and the Link is as before.
func (l *Link) Start(data, control int, level wire.Level) error {
	if l.phase != idle {
		panic("transport: Link started twice")
	}
	var err error
	if l.mem, err = l.o.newMem(); err != nil {
		return fmt.Errorf("memory of a connection: %w", err)
	}
	l.ahead = ahead{buffers: [2][]byte{l.mem.Carve(aheadBytes, 4096), l.mem.Carve(aheadBytes, 4096)}, threshold: offloadBytes} // These are carved first, because giveBackAhead relies on their offset.
	if err = l.keepalive.open(l.mem); err != nil {
		return errors.Join(err, l.mem.Close())
	}
	l.sendFlags = unix.MSG_NOSIGNAL
	if !ktls.Active(data) { // The kernel's TLS refuses the flag. What a send leaves over then goes with the next one.
		l.sendFlags |= unix.MSG_WAITALL
	}
	level.DigestLen = 0
	l.limit = uring.Carve[unix.Timespec](l.mem)
	l.setup(wire.Data, data, level, l.o.RecvBytes)
	l.setup(wire.Control, control, level, controlRecvBytes)
	l.sending.init(l.mem, l.sendLarge)
	l.receiving.init(l.mem, l.receiveLarge)
	l.gen = uint16(linkCounter.Add(1))
	l.kind = l.ring.Attach(l)
	l.phase = up
	if l.o.Lanes != nil {
		l.startSpread()
	}
	if l.o.Renewal != nil {
		l.o.Renewal.link = l
	}
	l.receive(&l.read[0])
	l.receive(&l.read[1])
	return nil
}

func (l *Link) setup(s wire.Stream, fd int, level wire.Level, recv int) {
	i := index(s)
	l.send[i].init(s, fd, level, &l.o, l.mem)
	r := &l.read[i]
	r.fd, r.index, r.both = fd, uint32(i), uring.NewMessage(l.mem, 2)
	r.stream, r.level, r.buf = s, level, l.mem.Carve(recv, 4096)
	r.decrypter = new(decrypter)
	if l.o.mayEncrypt() {
		cipher := l.o.firstCiphers()[i]
		l.send[i].encrypter.carve(l.mem, i)
		l.send[i].encrypter.cipher = cipher
		if l.o.Lanes == nil { // Each lane has its own.
			*r.decrypter = decrypter{cipher: cipher, room: l.mem.Carve(recordsBytes[i], 4096)}
		}
	}
}

// Send queues a packet behind those of its stream; it never blocks. p is copied
// at once. payload, the p.DataLen bytes of bulk data, stays as it is until
// Events.Sent with the cookie, if that is not 0, or Events.Down. A queue that
// overflows ends the connection. On a Link that is ending nothing happens.
//
// The digests of P_DATA, P_DATA_REPLY and P_RS_DATA_REPLY are computed here.
func (l *Link) Send(s wire.Stream, p *wire.Packet, payload []byte, cookie uint64) {
	l.put(s, p, payload, cookie, cookie != 0)
}

// SendIdle is Send for a packet whose Events.Sent nobody waits for, so that event may come later.
func (l *Link) SendIdle(s wire.Stream, p *wire.Packet, payload []byte, cookie uint64) {
	l.put(s, p, payload, cookie, false)
}

// idleBytes is the size of a SENDMSG up to which the socket is expected to take it
// at once.
const idleBytes = 128 << 10

// Idle returns the number of unsubmitted SENDMSGs that are expected to complete during their submission, and whose
// completions nobody waits for.
func (l *Link) Idle() (n uint32) {
	if l.phase != up || l.ending {
		return 0
	}
	taken := l.ring.Stats().SQEs
	for i := range l.send {
		q := &l.send[i]
		if q.flying && taken < q.ticket && q.batch == q.n && !q.eager && q.bytes <= idleBytes && !q.encrypter.isFull() && !(i == index(wire.Control) && l.keepalive.busy) {
			n++
		}
	}
	return n
}

// put queues a packet. eager says that somebody waits until the socket has taken it.
func (l *Link) put(s wire.Stream, p *wire.Packet, payload []byte, cookie uint64, eager bool) {
	switch l.phase {
	case idle:
		panic("transport: Send before Start")
	case up:
	default:
		return
	}
	q := &l.send[index(s)]
	if q.broken {
		return
	}
	if s == wire.Control {
		l.checkChain()
	}
	if !q.push(p, payload, cookie, eager) {
		l.fail(DownNetwork, fmt.Errorf("%d packets wait on the %v stream, there is no room for %v: the peer is too slow", q.n, s, p.Code))
		return
	}
	if !q.flying {
		if s == wire.Control && cookie == 0 && keepsAlive(p.Code) {
			l.submitChain(q, false)
			return
		}
		if !l.gathers(q, p.Code) {
			l.transmit(q)
		}
		return
	}
	keepalive := s == wire.Control && l.keepalive.busy
	unseen := q.batch == q.n-1 && l.ring.Stats().SQEs < q.ticket // The kernel has not seen the last SENDMSG yet, so it may still grow.
	switch {
	case unseen && q.cut == nil && q.bulk+bulkOf(payload) < offloadBytes && (!keepalive || !l.keepalive.timed && cookie == 0) && q.extend():
		q.encrypter.encrypt()
	case keepalive:
		l.expedite()
	}
}

// Drop ends the connection at once.
func (l *Link) Drop(why string) {
	if l.phase == idle {
		panic("transport: Drop before Start")
	}
	l.fail(DownDropped, errors.New(why))
}

// Stop ends the connection after what is queued went out and the peer saw the
// end of it, or after Options.StopTimeout. What comes meanwhile is dropped.
func (l *Link) Stop(why string) {
	if l.phase == idle {
		panic("transport: Stop before Start")
	}
	if l.phase != up {
		return
	}
	l.phase, l.reason, l.err = flushing, DownDropped, errors.New(why)
	l.startTimer()
	l.checkChain()
	if l.keepalive.busy {
		l.expedite()
	}
	for i := range l.read {
		if r := &l.read[i]; !r.flying && !r.ended {
			l.receive(r)
		}
	}
	l.flushed()
}

// Pause stops reading the data stream. What the kernel received already waits.
func (l *Link) Pause() { l.paused = true }

// Resume reads the data stream again, after Pause and after Buffers had none.
func (l *Link) Resume() {
	l.paused = false
	if r := &l.read[0]; l.phase == up && !r.flying && !r.ended {
		l.kick(r)
	}
}

func (l *Link) token(op uint8, index uint32) uring.Token {
	return uring.MakeToken(l.kind, op, l.gen, index)
}

// Complete is uring.Handler.
func (l *Link) Complete(t uring.Token, res int32, flags uint32) {
	if t.Gen() != l.gen || l.phase == down {
		return
	}
	if t.Op() != opKeepalive {
		l.inflight--
	}
	switch i := t.Index(); t.Op() {
	case opRecv:
		res, flags = l.read[i].decrypter.received(res, flags)
		l.received(&l.read[i], res, flags)
	case opSend:
		l.sent(&l.send[i], l.send[i].encrypter.sent(res))
	case opOffloadReceived:
		l.received(&l.read[i], l.receiving.ended(), uring.CQESockNonempty)
	case opAhead:
		l.readAheadEnded(&l.read[i])
	case opOffloadSent:
		l.sent(&l.send[i], l.sending.ended())
	case opKick:
		r := &l.read[i]
		r.kicked = false
		if !r.flying {
			l.parse(r)
		}
	case opTimer:
		l.timer = false
		l.fail(DownNetwork, nil) // Stop or endSoon has set the reason already.
	case opKeepalive:
		l.chainFailed(&l.send[i], res)
	case opExpedite:
		l.expedited()
	case opHeader:
		l.headerReceived(&l.spread.places[i/2], int(i%2), res, flags)
	case opBell:
		l.bellRang()
	case opGather:
		l.gathered()
	}
	if l.phase == closing && l.inflight == 0 && !l.keepalive.busy {
		l.finish()
	}
}
