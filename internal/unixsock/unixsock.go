// Package unixsock has what the servers and clients on Unix sockets share.
package unixsock

import (
	"errors"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// AcceptAll calls take for one connection after the other, until the listener is closed.
func AcceptAll(l *net.UnixListener, take func(*net.UnixConn)) {
	for {
		c, err := l.AcceptUnix()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil: // The process is out of descriptors, for example.
			time.Sleep(100 * time.Millisecond)
		default:
			take(c)
		}
	}
}

// Peer returns the process at the other end, as it was when it connected or began to listen. It returns nil if
// that is not known.
func Peer(c *net.UnixConn) (who *unix.Ucred) {
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // After a failure, who stays nil.
			if cred, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
				who = cred
			}
		})
	}
	return who
}

// Descriptors returns the descriptors in the control data of a message that has been received. The caller has to close
// them. A process that has too many files open gets fewer than were sent.
func Descriptors(control []byte) (fds []int) {
	messages, _ := unix.ParseSocketControlMessage(control) // The kernel has written them, so they are well formed.
	for i := range messages {
		more, _ := unix.ParseUnixRights(&messages[i]) // A message of another kind has none.
		fds = append(fds, more...)
	}
	return fds
}
