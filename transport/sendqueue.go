package transport

import (
	"fmt"

	"github.com/urbd/urbd/transport/digest"
	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// This file queues the outgoing packets of one stream, and builds the SENDMSG that sends them. One SENDMSG is in flight
// at a time, and takes as many packets from the front of the queue as fit. Headers are encoded into the queue's own
// memory, the arena. Payloads are not copied, and stay in the caller's memory until the socket has taken them.

// maxIovecs is UIO_MAXIOV, the most that one sendmsg takes.
const maxIovecs = 1024

// queued is one packet that waits for, or is part of, a SENDMSG.
type queued struct {
	off, size uint32 // header and body, in the arena
	payload   []byte // bulk data, in the caller's memory
	cookie    uint64
	eager     bool // The caller waits for the Events.Sent with the cookie.
	last      bool // The packet is a P_NEW_SOCKET, and so the last one on its socket.
}

func (q *queued) bytes() uint64 { return uint64(q.size) + uint64(len(q.payload)) }

// sendQueue is the packets of one stream in the order they were given, and the
// SENDMSG that takes them from the front.
//
//	packets: [first ... first+batch) in the SENDMSG, [... first+n) behind it
//	arena:   their headers, a ring; tail is where the next one goes
type sendQueue struct {
	stream wire.Stream
	fd     int
	level  wire.Level
	digest *digest.Digest // The digest that bulk data carry, or nil.
	sum    [digest.MaxSize]byte

	packets  []queued // a ring, its size a power of two; it grows
	most     int      // The size up to which packets may grow.
	first, n int
	arena    []byte
	tail     int

	msg        uring.Message
	batch      int    // How many packets are in the SENDMSG.
	bytes      uint64 // The bytes of those packets, less skip.
	total      uint64 // the bytes of the message, with the header of a chunk
	eager      bool   // One of those packets is eager.
	bulk       int    // The unsent bytes of their large payloads.
	batchBytes uint64
	skip       uint64 // bytes of the first packet that an earlier SENDMSG took
	flying     bool   // the SENDMSG was handed to the ring
	broken     bool   // the socket takes nothing more
	ticket     uint64 // The ring's count of submitted SQEs at which the kernel has this SENDMSG.
	carried    uint64 // bytes of the packets that fd has taken

	cut       *cutter // It cuts the stream into chunks for the lanes. It is nil without lanes.
	encrypter encrypter
}

func (s *sendQueue) init(stream wire.Stream, fd int, l wire.Level, o *Options, mem *uring.Mem) {
	*s = sendQueue{
		stream: stream, fd: fd, level: l,
		packets: make([]queued, min(packetsAtFirst, o.Packets)), most: o.Packets,
		arena:      mem.Carve(o.HeaderBytes, 64),
		msg:        uring.NewMessage(mem, maxIovecs),
		batchBytes: uint64(o.BatchBytes),
	}
}

// packetsAtFirst is the size of a queue that was not used yet.
const packetsAtFirst = 16

// grow makes room for more packets and tells whether there may be more.
func (s *sendQueue) grow() bool {
	if len(s.packets) == s.most {
		return false
	}
	larger := make([]queued, 2*len(s.packets))
	for i := range s.n {
		larger[i] = *s.at(i)
	}
	s.packets, s.first = larger, 0
	return true
}

func (s *sendQueue) at(i int) *queued { return &s.packets[(s.first+i)&(len(s.packets)-1)] }

// push queues p and tells whether there was room. Panics if the payload is not
// what p announces.
func (s *sendQueue) push(p *wire.Packet, payload []byte, cookie uint64, eager bool) bool {
	if len(payload) != int(p.DataLen) {
		panic(fmt.Sprintf("transport: %v announces %d bytes of data, has %d", p.Code, p.DataLen, len(payload)))
	}
	if s.n == len(s.packets) && !s.grow() || !s.makeRoom() {
		return false
	}
	b := s.encode(s.arena[s.tail:s.tail:s.tail+wire.MaxPacket], p, payload)
	if len(b) > wire.MaxPacket {
		panic(fmt.Sprintf("transport: %v of %d bytes", p.Code, len(b)))
	}
	*s.at(s.n) = queued{uint32(s.tail), uint32(len(b)), payload, cookie, eager, p.Code == wire.PNewSocket}
	s.tail += len(b)
	s.n++
	if p.Code == wire.PProtocol || p.Code == wire.PProtocolUpdate {
		s.integrity(p.Protocol.IntegrityAlg)
	}
	return true
}

// encode appends p to b, with its digest where the connection has one.
func (s *sendQueue) encode(b []byte, p *wire.Packet, payload []byte) []byte {
	if s.digest == nil || !hasDigest(p.Code) {
		return p.Append(b, s.level)
	}
	own := p.Digest
	p.Digest = s.digest.Sum(s.sum[:0], payload)
	b = p.Append(b, s.level)
	p.Digest = own
	return b
}

// hasDigest tells which packets carry a digest of their bulk data.
func hasDigest(c wire.Code) bool {
	return c == wire.PData || c == wire.PDataReply || c == wire.PRSDataReply
}

// integrity makes alg the algorithm of everything that follows. Panics if it is
// unknown: the options were checked when they were set.
func (s *sendQueue) integrity(alg string) {
	d, err := newDigest(alg)
	if err != nil {
		panic("transport: data-integrity-alg was not checked: " + err.Error())
	}
	s.digest, s.level.DigestLen = d, digestLen(d)
}

// newDigest returns nil for no algorithm.
func newDigest(alg string) (*digest.Digest, error) {
	if alg == "" {
		return nil, nil
	}
	return digest.New(alg)
}

func digestLen(d *digest.Digest) int {
	if d == nil {
		return 0
	}
	return d.Size()
}

// makeRoom moves tail to where MaxPacket bytes are free, or returns false.
func (s *sendQueue) makeRoom() bool {
	if s.n == 0 {
		s.tail = 0
		return true
	}
	oldest := int(s.at(0).off)
	switch {
	case s.tail <= oldest: // wrapped; tail never reaches oldest
		return oldest-s.tail > wire.MaxPacket
	case len(s.arena)-s.tail >= wire.MaxPacket:
		return true
	case oldest > wire.MaxPacket:
		s.tail = 0
		return true
	}
	return false
}

// prepare chooses what the next SENDMSG is to send. With lanes it chooses the socket too.
func (s *sendQueue) prepare() {
	if s.encrypter.plain == 0 { // Otherwise the records of the last one go first.
		s.fill()
	} else {
		s.bulk = 0
	}
}

// wire returns the message as the socket has to get it: in clear, or as TLS records.
func (s *sendQueue) wire() *unix.Msghdr {
	if s.encrypter.cipher == nil {
		return s.msg.Hdr
	}
	s.encrypter.encrypt()
	return s.encrypter.msg.Hdr
}

// add is uring.Message.Add.
func (s *sendQueue) add(b []byte, skip uint64) uint64 {
	s.encrypter.note(b, skip)
	s.total += uint64(len(b)) - min(skip, uint64(len(b)))
	return s.msg.Add(b, skip)
}

// fill makes a new message of what is at the front of the queue.
func (s *sendQueue) fill() {
	s.msg.Reset()
	s.encrypter.reset()
	s.batch, s.bytes, s.total, s.bulk, s.eager = 0, 0, 0, 0, false
	if s.cut != nil {
		s.fillChunk()
		return
	}
	for s.batch < s.n && s.extend() {
	}
}

// bulkOf returns the size of a payload if it is large.
func bulkOf(payload []byte) int {
	if len(payload) < large {
		return 0
	}
	return len(payload)
}

// extend puts the next packet into the message, if it may still grow.
func (s *sendQueue) extend() bool {
	q := s.at(s.batch)
	if s.msg.Room() < 2 || s.batch > 0 && (s.bytes+q.bytes() > s.batchBytes || s.at(s.batch-1).last) {
		return false
	}
	skip := uint64(0)
	if s.batch == 0 {
		skip = s.skip
	}
	s.bytes += q.bytes() - skip
	s.bulk += min(bulkOf(q.payload), int(q.bytes()-skip))
	skip = s.add(s.arena[q.off:q.off+q.size], skip)
	s.add(q.payload, skip)
	s.eager = s.eager || q.eager
	s.batch++
	return true
}

// pop removes the oldest packet.
func (s *sendQueue) pop() {
	*s.at(0) = queued{} // forgets the payload
	s.first = (s.first + 1) & (len(s.packets) - 1)
	s.n--
	s.batch = max(s.batch-1, 0) // Records of the rest of the message may still have to be sent.
}
