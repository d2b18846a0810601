package transport

import "github.com/urbd/urbd/transport/wire"

// gather lets the acks of large writes go out together. Each of those is received on its own, so
// each ack would be a TCP segment and a wake-up of the peer. They wait while the data socket has
// more at once, and never while the thread sleeps: a Nop follows the RECV, and where the RECV has
// not completed before it they are sent.
type gather struct {
	nop   bool   // is in the ring
	since uint64 // bytes that the data stream had brought when the oldest ack came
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

// backlog tells that the next RECV of large writes is expected to complete as it is submitted.
func (l *Link) backlog() bool {
	r := &l.read[0]
	return r.peek && r.flying && !r.drained && l.ring.Stats().SQEs < r.ticket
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
