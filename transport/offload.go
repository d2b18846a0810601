package transport

import (
	"encoding/binary"
	"fmt"
	"runtime/debug"
	"sync"
	"time"
	"unsafe"

	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// This file offloads the work on the bytes of large payloads from the ring's thread. A goroutine encrypts them and
// copies them into the socket, or copies them out and decrypts them. It does so in place of one SENDMSG or RECV, and
// decides nothing: its end is a completion in the ring, with the result that the ring's own operation would have had.
//
// The goroutine gives up as soon as its socket stalls, so all long waits stay in the ring. The kernel's own workers
// could make the same calls. But they cannot encrypt for us, and each arrival of bytes would pass through the ring's
// thread.

const (
	// offloadBytes is the amount of large payloads from which offloading pays. Handing the work over and back costs as
	// much as about 40 KiB do.
	offloadBytes = 192 << 10
	// offloadTimeout is how long the goroutine waits for its socket.
	offloadTimeout = 2 * time.Millisecond
)

// offload runs the work of one direction of the data stream on a goroutine.
type offload struct {
	work func() int32
	run  func() // It is made once, so that a start allocates nothing.

	bell    int // An eventfd by which the goroutine wakes the ring. It is made at the first start.
	hasBell bool
	count   []byte

	timeout  time.Duration // How long the work waits for its socket.
	running  sync.WaitGroup
	result   int32
	panicked any
	stalled  bool  // The last work has timed out, so the next send or receive goes through the ring.
	failure  int32 // A socket reports its error only once, so all further turns end with this one.
}

var eventfdOne = binary.NativeEndian.AppendUint64(nil, 1)

func (b *offload) init(mem *uring.Mem, work func() int32) {
	b.work, b.count = work, mem.Carve(len(eventfdOne), 8)
	b.run = func() {
		defer b.end(b.bell)
		debug.SetPanicOnFault(true)
		b.result = b.work()
	}
}

// end passes a panic on to the ring's thread, so that it ends only that resource.
func (b *offload) end(bell int) {
	if v := recover(); v != nil {
		b.panicked = fmt.Sprintf("%v\n%s", v, debug.Stack())
	}
	b.running.Done()
	_, _ = unix.Write(bell, eventfdOne) // Its count is 0, so this cannot fail.
}

// takes reports whether the next send or receive, which has so many bytes of large payloads, is offloaded.
func (b *offload) takes(bulk int) bool {
	pays := bulk >= offloadBytes && !b.stalled
	b.stalled = false
	if !pays && b.failure == 0 {
		return false
	}
	if !b.hasBell {
		fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
		b.bell, b.hasBell = fd, err == nil // Without descriptors the thread does the work.
	}
	return b.hasBell
}

// startOffload starts the goroutine. Its end is a completion with the given operation in its token.
func (l *Link) startOffload(b *offload, op uint8) {
	b.running.Add(1)
	go b.run()
	go func() {}() // The scheduler keeps the newest goroutine for this thread, and lets another thread steal it only after a sleep. An empty goroutine takes that slot.
	l.ring.SQE().Read(b.bell, b.count, 0, 0).SetToken(l.token(op, 0))
	l.inflight++
}

// ended returns the result of the work.
func (b *offload) ended() int32 {
	b.running.Wait()
	if b.panicked != nil {
		panic(b.panicked)
	}
	return b.result
}

func (b *offload) close() error {
	if !b.hasBell {
		return nil
	}
	return unix.Close(b.bell)
}

// AwaitOffload returns when no goroutine of the Link accesses a payload any more. It is for the owner of a ring whose
// thread has ended without Events.Down.
func (l *Link) AwaitOffload() {
	l.sending.running.Wait()
	l.receiving.running.Wait()
}

// call makes a non-blocking system call, and repeats it once if the socket becomes ready within the timeout. The result
// has the form of a completion's. It repeats only once because, before Linux 6.5, a socket with the kernel's TLS polls
// as ready with half a record.
func (b *offload) call(trap uintptr, fd int, events int16, arg unsafe.Pointer, arg3, arg4 int) int32 {
	for waits := b.timeout > 0; b.failure == 0; waits = false {
		n, _, errno := unix.RawSyscall6(trap, uintptr(fd), uintptr(arg), uintptr(arg3), uintptr(arg4), 0, 0)
		switch res := -int32(errno); {
		case errno == 0:
			return int32(n)
		case !again(res):
			b.failure = res
		case waits:
			wait, limit := [1]unix.PollFd{{Fd: int32(fd), Events: events}}, unix.NsecToTimespec(int64(b.timeout))
			_, _ = unix.Ppoll(wait[:], &limit, nil) // The second call tells what has come of it.
		default:
			b.stalled = true
			return res
		}
	}
	return b.failure
}

func (b *offload) sendMsg(fd int, m *unix.Msghdr) int32 {
	return b.call(unix.SYS_SENDMSG, fd, unix.POLLOUT, unsafe.Pointer(m), unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL, 0)
}

func (b *offload) recv(fd int, into []byte) int32 {
	return b.call(unix.SYS_RECVFROM, fd, unix.POLLIN, unsafe.Pointer(&into[0]), len(into), unix.MSG_DONTWAIT)
}

// sendLarge sends the message of the data stream. An error counts only if no byte was taken, and otherwise in the next turn.
func (l *Link) sendLarge() (taken int32) {
	b, q := &l.sending, &l.send[0]
	for uint64(taken) < q.total {
		res := q.encrypter.sent(b.sendMsg(q.fd, q.wire()))
		switch {
		case res > 0:
			q.msg.Drop(uint64(res))
			taken += res
		case again(res) && !b.stalled:
		case taken == 0:
			return res
		default:
			return taken
		}
	}
	return taken
}

// receiveOffloaded has the goroutine receive the next plain bytes of the data stream.
func (l *Link) receiveOffloaded(into []byte, timeout time.Duration, op uint8) {
	l.receivesInto, l.receiving.timeout = into, timeout
	l.startOffload(&l.receiving, op)
}

// receiveLarge is the goroutine's side of receiveOffloaded. Errors count as in sendLarge.
func (l *Link) receiveLarge() (got int32) {
	b, r := &l.receiving, &l.read[0]
	for into := l.receivesInto; len(into) > 0; {
		var res int32
		if d := r.decrypter; d.cipher == nil {
			res = b.recv(r.fd, into)
		} else if room := d.prepare(into, nil); room == nil {
			res, _ = d.received(0, 0)
		} else {
			res, _ = d.received(b.recv(r.fd, room), uring.CQESockNonempty)
		}
		switch {
		case res > 0:
			into, got = into[res:], got+res
		case again(res) && !b.stalled:
		case got == 0:
			return res
		default:
			return got
		}
	}
	return got
}
