package main

import (
	"bufio"
	"errors"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/unixsock"
)

// handoverConn is one end of the socket pair between a daemon and its successor. Each message is a line of JSON.
type handoverConn struct {
	conn *os.File
	in   *bufio.Reader
}

func newHandoverConn(f *os.File) *handoverConn { return &handoverConn{f, bufio.NewReader(f)} }

func (l *handoverConn) send(v any) error {
	b, err := jsonform.Marshal(v)
	if err != nil {
		return err
	}
	_, err = l.conn.Write(append(b, '\n'))
	return err
}

// sendWithFile sends v, and passes a file descriptor with it.
func (l *handoverConn) sendWithFile(v any, f *os.File) error {
	b, err := jsonform.Marshal(v)
	if err != nil {
		return err
	}
	to, err := l.conn.SyscallConn()
	if err != nil {
		return err
	}
	from, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var sent error
	err = from.Control(func(file uintptr) {
		err := to.Write(func(fd uintptr) bool {
			sent = unix.Sendmsg(int(fd), append(b, '\n'), unix.UnixRights(int(file)), nil, unix.MSG_NOSIGNAL)
			return sent != unix.EAGAIN
		})
		sent = errors.Join(sent, err)
	})
	return errors.Join(err, sent)
}

// receiveWithFile waits up to d for a message that may come with a file. The other process sends nothing else before
// this side has answered, so one read gets the whole message.
func (l *handoverConn) receiveWithFile(v any, d time.Duration) (*os.File, error) {
	if err := l.conn.SetReadDeadline(time.Now().Add(d)); err != nil {
		return nil, err
	}
	from, err := l.conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	b, rights := make([]byte, 64<<10), make([]byte, unix.CmsgSpace(4))
	var n, rn int
	var got error
	err = from.Read(func(fd uintptr) bool {
		n, rn, _, _, got = unix.Recvmsg(int(fd), b, rights, unix.MSG_CMSG_CLOEXEC)
		return got != unix.EAGAIN
	})
	if err := errors.Join(err, got); err != nil {
		return nil, err
	}
	if n == 0 {
		return nil, io.EOF
	}
	return handedFile(rights[:rn]), jsonform.Unmarshal(b[:n], v)
}

// handedFile returns the file that came with a message, or nil.
func handedFile(rights []byte) *os.File {
	fds := unixsock.Descriptors(rights)
	if len(fds) == 0 {
		return nil
	}
	return os.NewFile(uintptr(fds[0]), "netlink")
}

// receive waits up to d for a message. It returns io.EOF if the other process is gone.
func (l *handoverConn) receive(v any, d time.Duration) error {
	if err := l.conn.SetReadDeadline(time.Now().Add(d)); err != nil {
		return err
	}
	b, err := l.in.ReadBytes('\n')
	if err != nil {
		return err
	}
	return jsonform.Unmarshal(b, v)
}

func isEOF(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, unix.ECONNRESET) }
