package transport

import (
	"fmt"

	"github.com/urbd/urbd/transport/lanes"
	"github.com/urbd/urbd/transport/usertls"
	"golang.org/x/sys/unix"
)

// This file receives a stream that the peer spreads over several lanes, which are the sockets of different network
// paths (spread.go). The stream arrives as numbered chunks, and the reader moves from socket to socket in the order of
// the numbers.

// flow is the incoming side of one stream on one lane. A chunk's header is received as soon as it arrives. The chunk
// stays in the socket until its turn, and is then read like a stream of one socket.
type flow struct {
	header    []byte
	got       int         // How many bytes of header have arrived.
	chunk     lanes.Chunk // The current chunk. Its Bytes are those not read yet, and 0 while a header is awaited.
	ended     bool
	decrypter decrypter
}

// order is a reader's position in the sequence of chunks.
type order struct {
	number uint32 // The number of the last chunk that was read completely.
	lane   *lane  // The lane of the chunk that is being read, or nil.
	waits  bool   // The reader waits for the header of the next chunk, and has no RECV of its own.
}

func (l *Link) receiveHeader(n *lane, stream int) {
	f := &n.flows[stream]
	s := l.ring.SQE()
	if f.decrypter.cipher != nil {
		f.decrypter.receive(s, n.Sockets[stream], f.header[f.got:], nil, usertls.RecordRoom)
	} else {
		s.Recv(n.Sockets[stream], f.header[f.got:], unix.MSG_NOSIGNAL)
	}
	s.SetToken(l.headerToken(n, stream))
	l.inflight++
}

// headerReceived takes the completion of the receive of a chunk's header.
func (l *Link) headerReceived(n *lane, stream int, res int32, flags uint32) {
	f, r := &n.flows[stream], &l.read[stream]
	res, _ = f.decrypter.received(res, flags)
	f.got += int(max(res, 0))
	switch {
	case l.phase == closing:
	case again(res), res > 0 && f.got < lanes.HeaderLen:
		l.receiveHeader(n, stream)
	case res > 0:
		f.chunk, f.got = lanes.Decode(f.header), 0
		if f.chunk.Bytes == 0 || int32(f.chunk.Number-r.order.number) <= 0 { // The peer may have begun a new connection.
			l.fail(DownNetwork, fmt.Errorf("chunk %d of %d bytes came after chunk %d of the %v stream", f.chunk.Number, f.chunk.Bytes, r.order.number, r.stream))
		}
	case res < 0:
		f.ended = true
		l.endSoon(DownNetwork, fmt.Errorf("receive on a path of the %v stream: %w", r.stream, unix.Errno(-res)))
	case f.decrypter.failure() != nil:
		f.ended = true
		l.endSoon(DownNetwork, fmt.Errorf("receive on a path of the %v stream: %w", r.stream, f.decrypter.failure()))
	case f.got > 0:
		f.ended = true
		l.endSoon(DownEOF, fmt.Errorf("peer closed a path of the %v stream within a chunk", r.stream))
	default:
		f.ended = true
		l.retire()
	}
	if r.order.waits && l.phase != closing {
		r.order.waits, r.flying = false, false
		l.receive(r)
	}
}

// nextChunk points r to the socket that has its next bytes, and returns how many there are. It returns 0 if the next
// chunk's header has not arrived, or the stream has ended.
func (l *Link) nextChunk(r *reader) int {
	o, open := r.order, false
	for _, n := range l.spread.lanes {
		f := &n.flows[r.index]
		if f.chunk.Bytes > 0 && f.chunk.Number == o.number+1 && (o.lane == nil || o.lane == n) {
			r.drained = r.drained && o.lane == n
			o.lane, r.fd, r.decrypter = n, n.Sockets[r.index], &f.decrypter
			return int(f.chunk.Bytes)
		}
		open = open || !f.ended
	}
	if !open {
		l.endOf(r, DownEOF, fmt.Errorf("peer closed the %v stream", r.stream))
		return 0
	}
	o.waits, r.flying = true, true // The chunk may be on a lane that the peer has taken up before we have.
	return 0
}

// chunkReceived notes n bytes of the chunk that is read.
func (l *Link) chunkReceived(r *reader, n uint32) {
	o := r.order
	f := &o.lane.flows[r.index]
	o.lane.Carried(uint64(n))
	f.chunk.Bytes -= n
	if f.chunk.Bytes == 0 {
		l.receiveHeader(o.lane, int(r.index))
		o.number, o.lane = o.number+1, nil
	}
}
