package tcp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/transport/tcpstate"
)

// beforeConnect sets the sizes of a socket's buffers, which has to precede
// connect and listen. The kernel doubles what it is told; DRBD means the result.
func (p *Params) beforeConnect(_, _ string, c syscall.RawConn) error {
	var set error
	err := c.Control(func(fd uintptr) {
		set = errors.Join(
			bufferSize(int(fd), unix.SO_SNDBUFFORCE, unix.SO_SNDBUF, p.Sndbuf),
			bufferSize(int(fd), unix.SO_RCVBUFFORCE, unix.SO_RCVBUF, p.Rcvbuf))
	})
	return errors.Join(err, set)
}

func bufferSize(fd, force, limited, n int) error {
	if n <= 0 {
		return nil
	}
	if unix.SetsockoptInt(fd, unix.SOL_SOCKET, force, n/2) == nil {
		return nil
	}
	return unix.SetsockoptInt(fd, unix.SOL_SOCKET, limited, n/2)
}

// Priorities of the two streams, linux/pkt_sched.h.
const (
	prioInteractiveBulk = 4 // TC_PRIO_INTERACTIVE_BULK
	prioInteractive     = 6 // TC_PRIO_INTERACTIVE
)

// Keepalive of the data stream, as DRBD 9 sets it.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 23 * time.Second, Interval: 23 * time.Second, Count: 9}

// detach makes a plain descriptor of c, which is closed.
func detach(c *net.TCPConn, prio int) (fd int, err error) {
	defer c.Close() // the duplicate stays
	raw, err := c.SyscallConn()
	if err != nil {
		return -1, err
	}
	var dup, set error
	err = raw.Control(func(s uintptr) {
		set = errors.Join(
			unix.SetsockoptInt(int(s), unix.IPPROTO_TCP, unix.TCP_NODELAY, 1),
			unix.SetsockoptInt(int(s), unix.SOL_SOCKET, unix.SO_PRIORITY, prio))
		if prio == prioInteractive {
			tcpstate.RepeatSteadily(int(s))
		}
		fd, dup = unix.FcntlInt(s, unix.F_DUPFD_CLOEXEC, 3)
	})
	if err := errors.Join(err, set, dup); err != nil {
		if dup == nil && fd > 0 {
			_ = unix.Close(fd)
		}
		return -1, fmt.Errorf("take socket over: %w", err)
	}
	return fd, nil
}

// alive tells whether the peer has not closed c. What it sent stays unread.
// Mirrors drbd_socket_okay.
func alive(c *net.TCPConn) bool {
	raw, err := c.SyscallConn()
	if err != nil {
		return false
	}
	ok := false
	err = raw.Control(func(fd uintptr) {
		var b [1]byte
		n, _, err := unix.Recvfrom(int(fd), b[:], unix.MSG_PEEK|unix.MSG_DONTWAIT)
		ok = n > 0 || err == unix.EAGAIN || err == unix.EINTR
	})
	return err == nil && ok
}

// peek waits until b can be filled from c, or the peer has closed it, but no longer than
// d. It returns how much is there, which stays unread.
func peek(ctx context.Context, c *net.TCPConn, b []byte, d time.Duration) (n int) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0
	}
	_ = within(ctx, c, d, func() error { // The caller examines the result however this ends.
		return raw.Read(func(fd uintptr) bool {
			if n, _, err = unix.Recvfrom(int(fd), b, unix.MSG_PEEK|unix.MSG_DONTWAIT); err != nil {
				n = 0
				return err != unix.EAGAIN && err != unix.EINTR
			}
			return n == 0 || n == len(b)
		})
	})
	return n
}

// within lets do use c for at most d, and not after the end of ctx.
func within(ctx context.Context, c *net.TCPConn, d time.Duration, do func() error) error {
	if err := c.SetDeadline(time.Now().Add(d)); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	if err := do(); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return err
	}
	return nil
}
