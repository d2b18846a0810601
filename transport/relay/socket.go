package relay

import (
	"errors"
	"io"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	batchBytes = 128 << 10 // The most that one read takes.
	// A batch comes out larger than it went in by the headers of its records, or by the record that the batch before it began.
	spareBytes = 17 << 10
)

type buffer [batchBytes + spareBytes]byte

var buffers = sync.Pool{New: func() any { return new(buffer) }}

// socket is a descriptor in Go's poller.
type socket struct {
	fd   int
	file *os.File
	raw  syscall.RawConn
}

// poll takes over a descriptor that does not block.
func poll(fd int) *socket {
	s := &socket{fd: fd, file: os.NewFile(uintptr(fd), "socket")}
	s.raw, _ = s.file.SyscallConn() // It fails only for a nil file.
	return s
}

// eachBatch gives use what comes, until the stream ends or use fails. It returns nil at the end of the stream. It
// holds a buffer only while there is something to read.
func (s *socket) eachBatch(use func([]byte) error) (err error) {
	closed := s.raw.Read(func(uintptr) bool {
		b := buffers.Get().(*buffer)
		defer buffers.Put(b)
		for err == nil {
			var n int
			switch n, err = unix.Read(s.fd, b[:batchBytes]); {
			case err == unix.EAGAIN:
				err = nil
				return false
			case err == unix.EINTR:
				err = nil
			case err == nil && n == 0:
				err = io.EOF
			case err == nil:
				err = use(b[:n])
			}
		}
		return true
	})
	if err == io.EOF {
		return nil
	}
	return errors.Join(err, closed)
}

// offer writes as much of b as the socket takes at once, and returns the rest.
func (s *socket) offer(b []byte) (rest []byte, err error) {
	n, err := unix.Write(s.fd, b)
	if err == unix.EAGAIN || err == unix.EINTR {
		return b, nil
	}
	return b[max(n, 0):], err
}

// shutdown cannot fail on a socket that is alive, and the end of a dead one shows in its reads.
func (s *socket) shutdown(how int) { _ = unix.Shutdown(s.fd, how) }

// isHungUp reports whether both directions are shut down.
func (s *socket) isHungUp() bool {
	fds := []unix.PollFd{{Fd: int32(s.fd)}}
	for {
		if _, err := unix.Poll(fds, 0); err != unix.EINTR {
			return fds[0].Revents != 0
		}
	}
}

func (s *socket) awaitHangUp() {
	_ = s.raw.Read(func(uintptr) bool { return s.isHungUp() }) // Nobody closes the file meanwhile.
}
