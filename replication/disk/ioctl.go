package disk

import (
	"encoding/binary"
	"unsafe"

	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// This file runs the blocking system calls that io_uring does not offer. A goroutine makes the call, and wakes the ring
// through an eventfd. To its lane, the slot that tracks one part of a disk operation while the kernel has it, the call
// then looks like any other request of the ring.

// blockingCall is a system call that a goroutine makes for the ring.
type blockingCall struct {
	fd  int        // The eventfd to which the goroutine writes 1 plus the errno.
	mem *uring.Mem // The buffer into which the ring reads the eventfd.
}

// inGoroutine runs the function do in a new goroutine, and passes it a descriptor of the lane's file. It prepares s as
// a read of the eventfd, which completes when do has returned.
func (l *lane) inGoroutine(s *uring.SQE, do func(fd int) unix.Errno) error {
	t := &blockingCall{}
	var err error
	if t.mem, err = uring.NewMem(8, uring.MemOptions{}); err != nil {
		return err
	}
	if t.fd, err = unix.Eventfd(0, unix.EFD_CLOEXEC); err != nil {
		_ = t.mem.Close() // The first error is the more useful one.
		return err
	}
	// The goroutine gets a duplicate, because the original descriptor may be closed and reused while it runs.
	fd, err := unix.FcntlInt(uintptr(l.op.file.fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		_, _ = unix.Close(t.fd), t.mem.Close()
		return err
	}
	l.call = t
	s.Read(t.fd, t.mem.Bytes()[:8], 0, 0)
	go func(event int) {
		errno := do(fd)
		_ = unix.Close(fd)
		_, _ = unix.Write(event, binary.NativeEndian.AppendUint64(nil, 1+uint64(errno))) // The counter of a new eventfd cannot overflow.
	}(t.fd)
	return nil
}

// callResult returns the errno of the goroutine's call, and frees its resources.
func (l *lane) callResult() unix.Errno {
	t := l.call
	l.call = nil
	errno := unix.Errno(binary.NativeEndian.Uint64(t.mem.Bytes()) - 1)
	_, _ = unix.Close(t.fd), t.mem.Close()
	return errno
}

// trimByIoctl returns the call that discards n bytes from off. Kernels before 6.12 have no other
// way, and a thin pool would fill up if zeroes were written there instead.
func trimByIoctl(off, n uint64) func(fd int) unix.Errno {
	return func(fd int) unix.Errno {
		r := [2]uint64{off, n}
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.BLKDISCARD, uintptr(unsafe.Pointer(&r)))
		return errno
	}
}
