package transport

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// This file ends a Link. After Stop, the queued packets are sent and the Link waits for the peer's end of file, for at
// most StopTimeout. Drop and every error lead to fail, which cancels all I/O. When the kernel has returned all buffers,
// finish closes the sockets and calls Events.Down.

// flushed shuts down our side of both streams once Stop has emptied the queues. The peer's last packets are still read,
// because unread bytes would make close(2) send a reset, which may overtake what we have sent.
func (l *Link) flushed() {
	if l.phase != flushing || l.send[0].n > 0 || l.send[1].n > 0 {
		return
	}
	l.phase = lingering
	for _, fd := range l.sockets() {
		_ = unix.Shutdown(fd, unix.SHUT_WR) // a dead socket shows in its RECV
	}
}

// startTimer bounds how long the end may take.
func (l *Link) startTimer() {
	if l.timer {
		return
	}
	l.timer = true
	*l.limit = unix.NsecToTimespec(int64(l.o.StopTimeout))
	l.ring.SQE().Timeout(l.limit, 0).SetToken(l.token(opTimer, 0))
	l.inflight++
}

// fail begins to cancel everything in flight, unless that has begun already. The first reason for an end is the one
// that is reported.
func (l *Link) fail(r Down, err error) {
	switch {
	case l.phase < up || l.phase > lingering:
		return
	case l.phase == up && (!l.ending || r == DownDropped || r == DownProtocol):
		l.reason, l.err = r, err
	}
	l.phase = closing
	if l.spread != nil {
		l.ring.SQE().Cancel(l.token(opBell, 0)).SetToken(l.token(opAbort, 0))
		l.inflight++
	}
	for _, fd := range l.sockets() {
		_ = unix.Shutdown(fd, unix.SHUT_RDWR) // ENOTCONN: it is dead already
		l.ring.SQE().CancelFD(fd).SetToken(l.token(opAbort, 0))
		l.inflight++
	}
	l.checkChain()
	if l.keepalive.busy {
		l.expedite()
	}
	if l.timer {
		l.ring.SQE().TimeoutRemove(l.token(opTimer, 0)).SetToken(l.token(opAbort, 0))
		l.inflight++
	}
}

// finish ends the Link, once the kernel holds none of its buffers any more.
func (l *Link) finish() {
	l.phase = down
	l.ring.Detach(l.kind)
	for i := range l.read {
		r := &l.read[i]
		r.drop()
		r.buf = nil
		l.send[i] = sendQueue{}
	}
	if err := errors.Join(l.closeSockets(), l.keepalive.close(), l.sending.close(), l.receiving.close(), l.mem.Close()); err != nil {
		panic(fmt.Sprintf("transport: sockets of a connection were closed by somebody else: %v", err))
	}
	l.events.Down(l, l.reason, l.err)
}

func (l *Link) closeSockets() error {
	if l.spread != nil {
		return l.spread.bundle.Close()
	}
	if l.o.Renewal != nil {
		return l.o.Renewal.Close()
	}
	return errors.Join(unix.Close(l.read[0].fd), unix.Close(l.read[1].fd))
}
