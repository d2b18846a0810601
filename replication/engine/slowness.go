package engine

import (
	"time"

	"github.com/urbd/urbd/transport/tcpstate"
)

// This file detects slow disks and peers, and asks TCP whether the network is the cause. The code runs only for a slow
// operation, at the end of a connection, or for a status request.

const (
	slowAfter = int64(time.Second) // An operation that takes so long is slow.
	slowFor   = int64(time.Minute) // All slow operations are forgotten this long after the last one.
)

// Slowness describes the recent slow operations. It is reset after a minute without one.
type Slowness struct {
	// Times counts operations that followed each other. All that were in flight together count once, so that one
	// hang is not taken for a disk that stays slow.
	Times int
	Took  time.Duration // The duration of the last one.
}

type slowness struct {
	Slowness
	endedAt int64
}

// add counts a slow operation, and reports whether it is the first one lately.
func (s *slowness) add(begun, now int64) (isFirst bool) {
	s.Slowness = s.lately(now)
	isFirst = s.Times == 0
	if isFirst || begun >= s.endedAt {
		s.Times++
		s.Took, s.endedAt = time.Duration(now-begun), now
	}
	return isFirst
}

func (s *slowness) lately(now int64) Slowness {
	if now-s.endedAt > slowFor {
		return Slowness{}
	}
	return s.Slowness
}

// Network is the TCP state of the connection to a peer.
type Network struct {
	IsKnown       bool // It is false without a connection, unless the last one has just ended with its data stuck.
	Data, Control tcpstate.State
	// RetransmittedWhileSlow counts the packets that were sent again since the peer's answers became slow.
	RetransmittedWhileSlow uint32
}

// socketLink is a Link that runs over sockets.
type socketLink interface {
	Sockets() (data, control int, ok bool)
}

// linkWatch is what a connection keeps for its Slowness and its Network.
type linkWatch struct {
	answers             slowness
	retransmittedBefore uint32 // The count of the data stream when the answers became slow.
	stuck               Network
	stuckAt             int64
}

func (c *conn) askTCP() (n Network) {
	link, hasSockets := c.link.(socketLink)
	if !hasSockets {
		return n
	}
	if data, control, ok := link.Sockets(); ok {
		n.Data, n.IsKnown = tcpstate.Of(data)
		n.Control, _ = tcpstate.Of(control) // Both sockets are of one kind.
	}
	return n
}

func (c *conn) noteSlowAnswer(sentAt int64) {
	if isFirst := c.watch.answers.add(sentAt, c.e.now); isFirst {
		c.watch.retransmittedBefore = c.askTCP().Data.Retransmitted
	}
}

// noteStuckData is called before a link is dropped. It keeps what TCP knows if only the data stream was stuck. A
// peer that is switched off stops both streams.
func (c *conn) noteStuckData() {
	if n := c.askTCP(); n.Data.Repeats > 1 && n.Control.Repeats == 0 {
		c.watch.stuck, c.watch.stuckAt = n, c.e.now
	}
}

func (c *conn) network() Network {
	n := c.askTCP()
	if !n.IsKnown && c.e.now-c.watch.stuckAt <= slowFor {
		return c.watch.stuck
	}
	if c.watch.answers.lately(c.e.now).Times > 0 {
		n.RetransmittedWhileSlow = n.Data.Retransmitted - min(n.Data.Retransmitted, c.watch.retransmittedBefore)
	}
	return n
}
