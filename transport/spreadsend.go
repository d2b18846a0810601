package transport

import (
	"math"

	"github.com/urbd/urbd/transport/lanes"
	"github.com/urbd/urbd/transport/wire"
	"golang.org/x/sys/unix"
)

// chunkBytes is where a chunk stops taking further packets. It always has whole ones: DRBD
// reads most parts of a packet from one socket.
const chunkBytes = 128 << 10

// cutter cuts a sendQueue into chunks, one at a time.
type cutter struct {
	spread *spread
	number uint32 // of the latest
	header []byte
	lane   *lane  // that it takes, nil: it is through
	bytes  uint64 // behind the header
	taken  uint64 // by the socket, with the header
}

// fillChunk is fill: the message is a new chunk, or what is left of one.
func (s *sendQueue) fillChunk() {
	c := s.cut
	done := s.add(c.header, c.taken)
	if c.lane != nil {
		for s.bytes < c.bytes-done && s.extend() {
		}
		return
	}
	for s.batch < s.n && s.extend() {
	}
	c.number++
	c.lane, c.bytes = c.choose(s.stream), s.bytes
	lanes.Chunk{Number: c.number, Bytes: uint32(c.bytes)}.Append(c.header[:0])
	s.fd, s.encrypter.cipher = c.lane.Sockets[index(s.stream)], c.lane.Ciphers[index(s.stream)]
}

// choose returns the lane with the fewest bytes in flight. For the control stream it returns the first lane, as DRBD
// does.
func (c *cutter) choose(stream wire.Stream) (best *lane) {
	least := math.MaxInt
	for _, n := range c.spread.lanes {
		if n.leaving || best != nil && !n.Settled() { // a chunk that waits there holds up all
			continue
		}
		if stream == wire.Control || len(c.spread.lanes) == 1 {
			return n
		}
		if queued := n.queued(); queued < least {
			best, least = n, queued
		}
	}
	return best
}

// queued returns about how many bytes of the data stream are on their way.
func (n *lane) queued() int {
	bytes, _ := unix.IoctlGetUint32(n.Sockets[0], unix.SIOCOUTQ) // an error shows in the send
	return int(bytes)
}

// chunkTaken notes that the socket took n bytes, and returns how many of them were of packets.
func (l *Link) chunkTaken(c *cutter, n uint64) uint64 {
	ofHeader := min(n, lanes.HeaderLen-min(c.taken, lanes.HeaderLen))
	c.lane.Carried(n - ofHeader)
	c.taken += n
	if c.taken == lanes.HeaderLen+c.bytes {
		leaving := c.lane.leaving
		c.lane, c.taken = nil, 0
		if leaving {
			l.retire()
		}
	}
	return n - ofHeader
}
