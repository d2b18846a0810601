package transport

import "github.com/urbd/urbd/transport/wire"

// gather coalesces the acks of large writes. Each large write is received on its own, so each ack would be a TCP
// segment and a wake-up of the peer. Acks wait while the data socket has more bytes ready, or while a write is about to
// be handed to the disk. They never wait while the thread sleeps: a Nop follows the RECV, and the acks are sent unless
// another write has arrived before that Nop completes.
type gather struct {
	nop   bool   // The Nop is in the ring.
	since uint64 // How many bytes the data stream had brought when the oldest ack was queued.
	came  uint64 // The ring's count of io_uring_enter calls when the last large write arrived.
}

// gatherBytes is how much is received at most while an ack waits.
const gatherBytes = 256 << 10

// gathers reports whether the packet that was just added to an idle queue is to wait for further acks.
func (l *Link) gathers(q *sendQueue, code wire.Code) bool {
	if code != wire.PWriteAck || !l.backlog() {
		return false
	}
	if q.n == 1 {
		l.gather.since = l.read[0].bytes
	}
	l.lookAgain()
	return true
}

// backlog reports whether a large write has only just arrived, or its RECV is expected to complete as soon as it is
// submitted.
func (l *Link) backlog() bool {
	r := &l.read[0]
	st := l.ring.Stats()
	return r.peek && (l.gather.came == st.Enters || r.flying && !r.drained && st.SQEs < r.ticket)
}

func (l *Link) lookAgain() {
	if !l.gather.nop {
		l.gather.nop = true
		l.ring.SQE().Nop().SetToken(l.token(opGather, 0))
		l.inflight++
	}
}

// gathered takes the completion of the Nop.
func (l *Link) gathered() {
	l.gather.nop = false
	switch q := &l.send[index(wire.Control)]; {
	case q.flying || q.n == 0 || q.broken:
	case l.phase == up && l.backlog() && l.read[0].bytes-l.gather.since < gatherBytes:
		l.lookAgain()
	default:
		l.resume(q)
	}
}
