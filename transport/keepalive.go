package transport

import (
	"errors"
	"fmt"
	"time"

	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// keepalive keeps the control stream alive without waking the thread. The kernel sends pings and their answers while
// the thread sleeps, and even waits for the time of a ping. Only arriving packets wake the thread. Each send is a chain
// of linked operations, none of which posts a completion if it succeeds:
//
//	[Await - ] SENDMSG [ - Tick] - Mark
//
// A chain that fails posts one completion. The mark, which the last operation writes, shows whether a chain has
// finished. A chain that waits for its time is cancelled when there is something else to send, which then goes out
// behind the ping.
type keepalive struct {
	mark  *uring.Marker
	timer *uring.Timer
	busy  bool          // A chain may be in the ring.
	timed bool          // That chain waits for the timer before it sends.
	asked bool          // The cancellation of that chain is in the ring.
	next  time.Time     // The timer's first tick after the one that the last chain used, or zero if unknown.
	every time.Duration // The timer's interval.
}

func (k *keepalive) open(mem *uring.Mem) (err error) {
	if k.mark, err = uring.NewMarker(mem); err != nil {
		return err
	}
	if k.timer, err = uring.NewTimer(mem); err != nil {
		return errors.Join(err, k.mark.Close())
	}
	return nil
}

func (k *keepalive) close() error { return errors.Join(k.mark.Close(), k.timer.Close()) }

// set has the timer tick after wait. A timer that has that interval already is left alone, so a periodic ping needs no
// system call.
func (k *keepalive) set(wait time.Duration) error {
	now := time.Now()
	early := now.Add(wait).Sub(k.next)
	if k.next.After(now) && k.every == wait && early >= 0 && early < wait/8 {
		k.next = k.next.Add(k.every)
		return nil
	}
	first := alignWakeup(now, wait)
	if err := k.timer.Set(first, wait); err != nil {
		return err
	}
	k.next, k.every = now.Add(first+wait), wait
	return nil
}

// began is the time from which all connections of the process align their wake-ups.
var began = time.Now()

// alignWakeup returns a little less than wait, so that the timers of many idle connections expire in groups, and wake
// the machine less often.
func alignWakeup(now time.Time, wait time.Duration) time.Duration {
	const parts = 32 // So many groups share one wait, so that each keeps a processor busy only for a moment.
	return wait - now.Add(wait).Sub(began)%max(wait/parts, 1)
}

// keepsAlive reports whether a packet is a ping or its answer. Nobody waits to see those sent.
func keepsAlive(c wire.Code) bool { return c == wire.PPing || c == wire.PPingAck }

// SendAfter queues a packet without payload on the control stream. It goes out
// after wait, or with the next packet of that stream, and does not end the
// thread's sleep.
func (l *Link) SendAfter(wait time.Duration, p *wire.Packet) {
	q := &l.send[index(wire.Control)]
	l.checkChain()
	if l.phase != up || q.broken || q.n > 0 || wait <= 0 {
		l.Send(wire.Control, p, nil, 0)
		return
	}
	if err := l.keepalive.set(wait); err != nil {
		l.fail(DownNetwork, err)
		return
	}
	l.giveBackAhead()
	q.push(p, nil, 0, false)
	l.submitChain(q, true)
}

// submitChain submits the chain that sends what is queued.
func (l *Link) submitChain(q *sendQueue, timed bool) {
	k := &l.keepalive
	q.prepare()
	message := q.wire()
	q.flying, k.busy, k.timed = true, true, timed
	k.mark.Clear()
	tok := l.token(opKeepalive, uint32(index(q.stream)))
	step := func(s *uring.SQE) *uring.SQE { return s.SkipSuccess().SetToken(tok) }
	l.ring.Reserve(4)
	if timed {
		step(l.ring.SQE().Await(k.timer)).Link()
	}
	send := l.ring.SQE().SendMsg(q.fd, message, l.sendFlags).SetToken(tok)
	q.ticket = l.ring.Stats().SQEs + uint64(l.ring.Pending())
	if l.sendFlags&unix.MSG_WAITALL == 0 {
		return // A short send would pass for a success, so the chain ends with the send, which posts a completion.
	}
	if q.encrypter.cipher != nil {
		return // An encrypted chain ends here too: a cancellation after the send would have its records sent twice.
	}
	step(send).Link()
	if timed {
		step(l.ring.SQE().Tick(k.timer)).Link()
	}
	step(l.ring.SQE().Mark(k.mark))
}

// checkChain checks whether the chain has finished.
func (l *Link) checkChain() {
	k, q := &l.keepalive, &l.send[index(wire.Control)]
	if !k.busy || !k.mark.Set() {
		return
	}
	k.busy, q.flying = false, false
	l.taken(q, q.bytes)
}

// expedite cancels a chain that waits for its time. Its completion then has the packets sent at once.
func (l *Link) expedite() {
	k := &l.keepalive
	if k.asked {
		return
	}
	k.asked = true
	l.ring.SQE().Cancel(l.token(opKeepalive, uint32(index(wire.Control)))).SetToken(l.token(opExpedite, 0))
	l.inflight++
}

// expedited takes the completion of that cancellation. A chain that is neither finished nor cancelled is just running.
func (l *Link) expedited() {
	k, q := &l.keepalive, &l.send[index(wire.Control)]
	k.asked = false
	l.checkChain()
	switch {
	case k.busy:
		l.expedite()
	case !q.flying:
		l.resume(q)
	}
}

// chainFailed takes the completion of a chain that has failed or was cancelled.
func (l *Link) chainFailed(q *sendQueue, res int32) {
	k := &l.keepalive
	if !k.busy {
		panic(fmt.Sprintf("transport: a chain that is through ends with %d", res))
	}
	k.busy, k.next = false, time.Time{}
	if res == -int32(unix.ECANCELED) {
		res = -int32(unix.EAGAIN) // The packets are sent at once instead.
	}
	l.sent(q, q.encrypter.sent(res))
}
