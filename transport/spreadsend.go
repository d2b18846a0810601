package transport

import (
	"math"

	"github.com/urbd/urbd/transport/lanes"
	"github.com/urbd/urbd/transport/wire"
	"golang.org/x/sys/unix"
)

// This file sends a stream over several lanes, which are the sockets of different network paths (spread.go). Each
// SENDMSG is one numbered chunk, and takes the lane with the fewest bytes in flight.

// chunkBytes is the size at which a chunk stops taking further packets. A chunk always has whole packets, because DRBD
// reads most parts of a packet from one socket.
const chunkBytes = 128 << 10

// cutter cuts a sendQueue into chunks, one at a time.
type cutter struct {
	spread *spread
	number uint32 // The number of the latest chunk.
	header []byte
	lane   *lane  // The lane of that chunk, or nil once the socket has taken all of it.
	bytes  uint64 // The chunk's length without its header.
	taken  uint64 // How many bytes of the chunk the socket has taken, including the header.
}

// fillChunk is sendQueue.fill for a stream with lanes: the message is a new chunk, or the rest of the current one.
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
		if n.leaving || best != nil && !n.Settled() { // A chunk on a lane that the peer does not read yet would hold up all later ones.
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
