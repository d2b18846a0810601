package enginetest

import (
	"encoding/binary"
	"fmt"

	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// bell lets any goroutine run a function on a ring's thread, through an eventfd
// that the ring reads.
type bell struct {
	ring  *uring.Ring
	kind  uring.Kind
	fd    int
	mem   *uring.Mem
	armed bool
	rung  func()
}

func newBell(r *uring.Ring, fd int, rung func()) (*bell, error) {
	mem, err := uring.NewMem(8, uring.MemOptions{})
	if err != nil {
		return nil, err
	}
	b := &bell{ring: r, fd: fd, mem: mem, rung: rung}
	b.kind = r.Attach(b)
	b.arm()
	return b, nil
}

func eventfd() (int, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err != nil {
		return -1, fmt.Errorf("eventfd: %w", err)
	}
	return fd, nil
}

var one = binary.NativeEndian.AppendUint64(nil, 1)

// ring wakes the reader of fd. It can only fail if fd is closed, and then nobody waits.
func ring(fd int) { _, _ = unix.Write(fd, one) }

func (b *bell) arm() {
	b.armed = true
	b.ring.SQE().Read(b.fd, b.mem.Bytes()[:8], 0, 0).SetToken(uring.MakeToken(b.kind, 0, 0, 0))
}

// Complete is uring.Handler.
func (b *bell) Complete(uring.Token, int32, uint32) {
	b.armed = false
	b.rung()
}

// close takes the bell off the ring. The bell must not be armed.
func (b *bell) close() error {
	b.ring.Detach(b.kind)
	return b.mem.Close()
}
