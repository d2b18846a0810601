package transport

import (
	"errors"
	"fmt"
	"time"

	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// quiet is how the control stream stays alive without waking the thread: the
// kernel sends pings and their answers, a ping even at its time, while the
// thread sleeps. Only what comes wakes it.
//
//	[Await - ] SENDMSG [ - Tick] - Mark: one chain, none of which completes
//
// A chain that broke completes once. To learn whether one is through we look at
// the mark; a chain that waits for its time is cancelled when there is something
// else to send, which then goes out behind the ping.
type quiet struct {
	mark  *uring.Marker
	timer *uring.Timer
	busy  bool          // a chain may be in the ring
	timed bool          // it waits for its time
	asked bool          // its cancellation is in the ring
	next  time.Time     // the tick of the timer after that of the last chain; zero: unknown
	every time.Duration // of the timer
}

func (k *quiet) open(mem *uring.Mem) (err error) {
	if k.mark, err = uring.NewMarker(mem); err != nil {
		return err
	}
	if k.timer, err = uring.NewTimer(mem); err != nil {
		return errors.Join(err, k.mark.Close())
	}
	return nil
}

func (k *quiet) close() error { return errors.Join(k.mark.Close(), k.timer.Close()) }

// set has the timer tick after wait. One that ticks at that interval already
// goes on: a ping that is sent again and again needs no system call.
func (k *quiet) set(wait time.Duration) error {
	now := time.Now()
	early := now.Add(wait).Sub(k.next)
	if k.next.After(now) && k.every == wait && early >= 0 && early < wait/8 {
		k.next = k.next.Add(k.every)
		return nil
	}
	first := together(now, wait)
	if err := k.timer.Set(first, wait); err != nil {
		return err
	}
	k.next, k.every = now.Add(first+wait), wait
	return nil
}

// began is what the times of all connections of the process are counted from.
var began = time.Now()

// together returns a little less than wait, so that what many idle connections do at their
// times is done for some of them at once: they wake the machine more seldom.
func together(now time.Time, wait time.Duration) time.Duration {
	const parts = 32 // of wait: a processor is busy with those of one for a moment only
	return wait - now.Add(wait).Sub(began)%max(wait/parts, 1)
}

// keepsAlive are the packets that nobody waits to see sent.
func keepsAlive(c wire.Code) bool { return c == wire.PPing || c == wire.PPingAck }

// SendAfter queues a packet without payload on the control stream. It goes out
// after wait, or with the next packet of that stream, and does not end the
// thread's sleep.
func (l *Link) SendAfter(wait time.Duration, p *wire.Packet) {
	q := &l.send[index(wire.Control)]
	l.notice()
	if l.phase != up || q.broken || q.n > 0 || wait <= 0 {
		l.Send(wire.Control, p, nil, 0)
		return
	}
	if err := l.quiet.set(wait); err != nil {
		l.fail(DownNetwork, err)
		return
	}
	l.giveBackAhead()
	q.push(p, nil, 0, false)
	l.whisper(q, true)
}

// whisper submits the chain that sends what is queued.
func (l *Link) whisper(q *sendQueue, timed bool) {
	k := &l.quiet
	q.prepare()
	message := q.wire()
	q.flying, k.busy, k.timed = true, true, timed
	k.mark.Clear()
	tok := l.token(opQuiet, uint32(index(q.stream)))
	step := func(s *uring.SQE) *uring.SQE { return s.SkipSuccess().SetToken(tok) }
	l.ring.Reserve(4)
	if timed {
		step(l.ring.SQE().Await(k.timer)).Link()
	}
	send := l.ring.SQE().SendMsg(q.fd, message, l.sendFlags).SetToken(tok)
	q.ticket = l.ring.Stats().SQEs + uint64(l.ring.Pending())
	if l.sendFlags&unix.MSG_WAITALL == 0 {
		return // a short send would pass for a success: the chain ends here, and completes like one that broke
	}
	if q.encrypter.cipher != nil {
		return // So does this one: a cancellation behind the send would have its records sent twice.
	}
	step(send).Link()
	if timed {
		step(l.ring.SQE().Tick(k.timer)).Link()
	}
	step(l.ring.SQE().Mark(k.mark))
}

// notice looks whether the chain is through.
func (l *Link) notice() {
	k, q := &l.quiet, &l.send[index(wire.Control)]
	if !k.busy || !k.mark.Set() {
		return
	}
	k.busy, q.flying = false, false
	l.taken(q, q.bytes)
}

// hasten has the chain send at once, or not at all: it comes back.
func (l *Link) hasten() {
	k := &l.quiet
	if k.asked {
		return
	}
	k.asked = true
	l.ring.SQE().Cancel(l.token(opQuiet, uint32(index(wire.Control)))).SetToken(l.token(opHasten, 0))
	l.inflight++
}

// hastened takes the completion of a cancellation. A chain that is neither
// through nor cancelled is just at work.
func (l *Link) hastened() {
	k, q := &l.quiet, &l.send[index(wire.Control)]
	k.asked = false
	switch l.notice(); {
	case k.busy:
		l.hasten()
	case !q.flying:
		l.resume(q)
	}
}

// unquiet takes the completion of a chain that broke.
func (l *Link) unquiet(q *sendQueue, res int32) {
	k := &l.quiet
	if !k.busy {
		panic(fmt.Sprintf("transport: a chain that is through ends with %d", res))
	}
	k.busy, k.next = false, time.Time{}
	if res == -int32(unix.ECANCELED) {
		res = -int32(unix.EAGAIN) // it is sent now
	}
	l.sent(q, q.encrypter.sent(res))
}
