package netlink

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/pause"
)

// maxDatagram bounds what is read at once. The largest message of the family, a
// connection with many paths, stays far below.
const maxDatagram = 64 << 10

// A datagram is what one recvmsg gave.
type datagram struct {
	data  []byte // owned by the receiver
	port  uint32 // sender's port id
	group uint32 // multicast group mask, 0 for unicast
	uid   uint32 // sender's, stamped by the kernel
	pid   int32  // sender's, 0 if it lives in a pid namespace we cannot see
}

// socket is a NETLINK_USERSOCK socket in the runtime's poller.
type socket struct {
	file *os.File
	raw  syscall.RawConn
	buf  []byte // of receive
}

// openSocket binds a socket to port, 0 for any.
func openSocket(port uint32) (*socket, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_USERSOCK)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	file := os.NewFile(uintptr(fd), "netlink")
	raw, err := file.SyscallConn()
	if err == nil {
		err = os.NewSyscallError("setsockopt", unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PASSCRED, 1))
	}
	if err == nil {
		err = os.NewSyscallError("bind", unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Pid: port}))
	}
	if err != nil {
		_ = file.Close()
		return nil, err
	}
	return &socket{file: file, raw: raw}, nil
}

// adopt makes a socket of a file that was opened elsewhere.
func adopt(file *os.File) (*socket, error) {
	raw, err := file.SyscallConn()
	return &socket{file: file, raw: raw}, err
}

func (s *socket) close() error { return s.file.Close() }

// control runs fn with the descriptor.
func (s *socket) control(fn func(fd int) error) error {
	var err error
	if cerr := s.raw.Control(func(fd uintptr) { err = fn(int(fd)) }); cerr != nil {
		return cerr
	}
	return err
}

// setReceiveBuffer asks for n bytes, beyond the system's limit if that is allowed.
func (s *socket) setReceiveBuffer(n int) error {
	return s.control(func(fd int) error {
		if unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, n) == nil {
			return nil
		}
		return os.NewSyscallError("setsockopt", unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, n))
	})
}

// receive waits for a datagram. Close and a read deadline end the wait. One goroutine at a
// time may call it.
func (s *socket) receive() (datagram, error) {
	if s.buf == nil {
		s.buf = make([]byte, maxDatagram)
	}
	buf, oob := s.buf, make([]byte, 256)
	var d datagram
	var err error
	rerr := s.raw.Read(func(fd uintptr) bool {
		d, err = receiveOnce(int(fd), buf, oob)
		return !errors.Is(err, unix.EAGAIN)
	})
	if rerr != nil {
		return d, rerr
	}
	return d, err
}

func receiveOnce(fd int, buf, oob []byte) (datagram, error) {
	for {
		n, oobn, flags, from, err := unix.Recvmsg(fd, buf, oob, 0)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return datagram{}, os.NewSyscallError("recvmsg", err)
		}
		addr, ok := from.(*unix.SockaddrNetlink)
		if !ok || flags&unix.MSG_TRUNC != 0 {
			return datagram{uid: nobody}, nil // nothing of the family is that big
		}
		d := datagram{data: bytes.Clone(buf[:n]), port: addr.Pid, group: addr.Groups}
		d.uid, d.pid = credentials(oob[:oobn])
		return d, nil
	}
}

// nobody is the uid of a frame without credentials. It has no rights.
const nobody = ^uint32(0)

func credentials(oob []byte) (uid uint32, pid int32) {
	msgs, err := unix.ParseSocketControlMessage(oob)
	if err != nil {
		return nobody, 0
	}
	for i := range msgs {
		if c, err := unix.ParseUnixCredentials(&msgs[i]); err == nil {
			return c.Uid, c.Pid
		}
	}
	return nobody, 0
}

// sendTimeout is how long a send waits for a receiver whose buffer is full. Netlink does not tell a sender when that
// buffer has space again, so the sender retries with backoff.
const sendTimeout = 10 * time.Second

// send delivers b to a port id. A receiver that does not read for sendTimeout is
// given up with EAGAIN; one that is gone is ECONNREFUSED.
func (s *socket) send(port uint32, b []byte) error {
	deadline := time.Now().Add(sendTimeout)
	backoff := pause.Backoff{First: time.Millisecond, Max: 50 * time.Millisecond}
	for {
		err := s.sendOnce(port, 0, b)
		if err != unix.EAGAIN || time.Now().After(deadline) {
			return os.NewSyscallError("sendto", err)
		}
		time.Sleep(backoff.Next())
	}
}

// multicast delivers b to the members of the group. Members whose buffer is full
// lose it and are told so by the kernel (ENOBUFS). A send to a group also goes to
// port 0, where no kernel listens on this protocol: ECONNREFUSED is success.
func (s *socket) multicast(group uint32, b []byte) error {
	err := s.sendOnce(0, 1<<(group-1), b)
	if err == unix.ECONNREFUSED {
		return nil
	}
	return os.NewSyscallError("sendto", err)
}

func (s *socket) sendOnce(port, groups uint32, b []byte) error {
	return s.control(func(fd int) error {
		for {
			err := unix.Sendto(fd, b, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Pid: port, Groups: groups})
			if err != unix.EINTR {
				return err
			}
		}
	})
}

// join makes the socket a member of the group; that needs CAP_NET_ADMIN.
func (s *socket) join(group int) error {
	return s.control(func(fd int) error {
		err := unix.SetsockoptInt(fd, unix.SOL_NETLINK, unix.NETLINK_ADD_MEMBERSHIP, group)
		if err != nil {
			return fmt.Errorf("join multicast group %d: %w", group, err)
		}
		return nil
	})
}
