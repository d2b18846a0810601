package unixsock

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/jsonform"
)

// This file lets a command ask a running service one question. The request and the reply are one JSON value each.

// ErrNoServer says that no program listens at a socket.
var ErrNoServer = errors.New("no program listens")

const (
	requestLimit   = 1 << 20
	requestTimeout = 10 * time.Second
)

// withShortPath calls use with an address for path, which may be longer than the 107 bytes that an address can have.
func withShortPath(path string, use func(*net.UnixAddr) error) error {
	if len(path) < len(unix.RawSockaddrUnix{}.Path) {
		return use(&net.UnixAddr{Net: "unix", Name: path})
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	return use(&net.UnixAddr{Net: "unix", Name: fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path))})
}

// Serve replaces the socket at path, and answers the calls of root and of this process's user. stop removes the socket,
// and waits for the calls that are under way.
func Serve[Request, Reply any](path string, answer func(Request) Reply) (stop func(), _ error) {
	_ = os.Remove(path) // A server that was killed has left its socket. Listening reports any other obstacle.
	var l *net.UnixListener
	err := withShortPath(path, func(address *net.UnixAddr) (err error) {
		l, err = net.ListenUnix("unix", address)
		return err
	})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false) // A short path is valid only for a moment.
	var tasks sync.WaitGroup
	tasks.Go(func() {
		AcceptAll(l, func(c *net.UnixConn) { tasks.Go(func() { answerOne(c, answer) }) })
	})
	return func() {
		_, _ = os.Remove(path), l.Close() // A socket that stays behind refuses all calls.
		tasks.Wait()
	}, nil
}

// answerOne reports no error, because the caller notices that its reply is missing.
func answerOne[Request, Reply any](c *net.UnixConn, answer func(Request) Reply) {
	defer c.Close()
	who := Peer(c)
	if who == nil || who.Uid != 0 && int(who.Uid) != os.Geteuid() {
		return
	}
	var q Request
	_ = c.SetDeadline(time.Now().Add(requestTimeout))
	if jsonform.NewReader(io.LimitReader(c, requestLimit)).Read(&q) != nil {
		return
	}
	reply := answer(q)
	_ = c.SetDeadline(time.Now().Add(requestTimeout))
	_ = jsonform.Write(c, reply)
}

// Call sends a request to the Serve at path, and waits for the reply until ctx ends.
func Call(ctx context.Context, path string, request, reply any) error {
	var c *net.UnixConn
	err := withShortPath(path, func(address *net.UnixAddr) (err error) {
		c, err = net.DialUnix("unix", nil, address)
		return err
	})
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ECONNREFUSED) {
		return ErrNoServer
	} else if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Now()) })()
	if err := jsonform.Write(c, request); err != nil {
		return err
	}
	return jsonform.NewReader(c).Read(reply)
}
