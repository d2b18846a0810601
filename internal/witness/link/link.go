package link

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/release"
)

// A Link is a server's connection to its witness. Its owner gets a Unix socket for each of DRBD's streams, and uses them as
// it would use TCP sockets. A Link has no Close: it ends when the owner has closed both.
type Link struct {
	Data, Control int           // They do not block, are closed on exec, and are the owner's.
	Release       release.Level // Of the witness.

	authenticatedConn
	streams [2]*net.UnixConn // Our ends, by Channel.
	status  atomic.Pointer[Status]

	mu        sync.Mutex
	described []byte // The frame of the newest description.
	changed   chan struct{}
}

// linger is how long the witness gets to receive the owner's last packets, and to close its end.
const linger = 3 * time.Second

// stalledAfter is the write timeout. Without it, a blocked write would never notice that the owner has closed the link.
const stalledAfter = time.Minute

func start(c authenticatedConn, level release.Level, r *Resource) (_ *Link, err error) {
	l := &Link{Release: level, authenticatedConn: c, described: MessageFrame(r), changed: make(chan struct{}, 1)}
	if l.Data, l.streams[Data], err = socketPair(); err != nil {
		return nil, err
	}
	if l.Control, l.streams[Control], err = socketPair(); err != nil {
		return nil, errors.Join(err, unix.Close(l.Data), l.streams[Data].Close())
	}
	_ = c.tcp.SetDeadline(time.Time{}) // It fails only for a closed socket, which ends the link.
	go l.run()
	return l, nil
}

func socketPair() (owners int, ours *net.UnixConn, err error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, nil, fmt.Errorf("sockets for a link to a witness: %w", err)
	}
	file := os.NewFile(uintptr(pair[1]), "link to a witness")
	defer file.Close() // FileConn makes a duplicate.
	c, err := net.FileConn(file)
	if err != nil {
		return -1, nil, errors.Join(err, unix.Close(pair[0]))
	}
	return pair[0], c.(*net.UnixConn), nil
}

// Describe tells the witness of the resource's configuration, if that has changed. It never waits. r must have passed its Check.
func (l *Link) Describe(r *Resource) {
	frame := MessageFrame(r)
	l.mu.Lock()
	defer l.mu.Unlock()
	if !bytes.Equal(frame, l.described) {
		l.described = frame
		select {
		case l.changed <- struct{}{}:
		default:
		}
	}
}

// Status returns the last status that the witness has sent, or nil.
func (l *Link) Status() *Status { return l.status.Load() }

// IsLocal reports whether the witness is at an address of this machine. A connection to such an address comes from it too.
func (l *Link) IsLocal() bool {
	ours, _ := l.tcp.LocalAddr().(*net.TCPAddr)
	theirs, _ := l.tcp.RemoteAddr().(*net.TCPAddr)
	return ours != nil && theirs != nil && (theirs.IP.IsLoopback() || theirs.IP.Equal(ours.IP))
}

// Break ends the link as a failing network would.
func (l *Link) Break() { _ = l.tcp.Close() }

func (l *Link) run() {
	var receiver sync.WaitGroup
	receiver.Go(l.receive)
	ended := make(chan struct{})
	for c := range l.streams {
		go func() {
			l.forward(Channel(c))
			ended <- struct{}{}
		}()
	}
	for open := len(l.streams); open > 0; {
		select {
		case <-ended:
			open--
		case <-l.changed:
			l.mu.Lock()
			frame := l.described
			l.mu.Unlock()
			l.send(frame)
		}
	}
	// To close at once could reset the connection, and take the last packets with it. None of these errors changes anything.
	_ = l.tcp.SetDeadline(time.Now().Add(linger))
	_ = l.secure.(*tls.Conn).CloseWrite()
	_, _ = l.streams[Data].Close(), l.streams[Control].Close()
	receiver.Wait()
	_ = l.tcp.Close()
}

// forward sends what the owner writes to a stream, until the owner ends that stream.
func (l *Link) forward(c Channel) {
	body := make([]byte, 2048)
	var frame []byte
	for {
		n, err := l.streams[c].Read(body)
		if err != nil {
			return
		}
		frame = AppendFrame(frame[:0], c, body[:n])
		l.send(frame)
	}
}

// send may be called by several goroutines. After an error the owner learns of the end through receive.
func (l *Link) send(frame []byte) {
	_ = l.tcp.SetWriteDeadline(time.Now().Add(stalledAfter))
	if _, err := l.secure.Write(frame); err != nil {
		_ = l.tcp.Close()
	}
}

// receive gives the owner what the witness sends, and then the end of both streams.
func (l *Link) receive() {
	var room []byte
	for {
		c, body, err := ReadFrame(l.secure, room)
		if err != nil {
			break
		}
		room = body
		if c != Message {
			_, _ = l.streams[c].Write(body) // It fails when the owner has gone, which forward notices.
		} else if status := new(Status); jsonform.Unmarshal(body, status) == nil {
			l.status.Store(status)
		}
	}
	_, _ = l.streams[Data].CloseWrite(), l.streams[Control].CloseWrite()
}
