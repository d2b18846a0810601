package transport

import "github.com/urbd/urbd/transport/wire"

// gather lets the acks of large writes go out together. Each of those is received on its own, so
// each ack would be a TCP segment and a wake-up of the peer. They wait while the data socket has
// more at once or a write is about to be handed to the disk, and never while the thread sleeps: a
// Nop follows the RECV, and where no write has come before it they are sent.
type gather struct {
	nop   bool   // is in the ring
	since uint64 // bytes that the data stream had brought when the oldest ack came
	came  uint64 // entries into the kernel before the last large write
}

// gatherBytes is how much is received at most while an ack waits.
const gatherBytes = 256 << 10

// gathers tells whether the packet that was just queued, when nothing was being sent, waits.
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

// backlog tells that a large write has only just come, or its RECV is expected to complete as it is submitted.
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
