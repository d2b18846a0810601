package relay

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// linger is how long a peer may take nothing of what an owner has left behind who has hung up.
const linger = 3 * time.Second

// lateAcksEvery is after how many batches TCP is asked again to acknowledge only every other segment, as a
// transport.Link does on a socket of its own.
const lateAcksEvery = 64

type relay struct {
	tcp, local *socket
	conn       *tls.Conn
	records    *Records
	failure    atomic.Pointer[error] // The first one.
}

// relays has those that run, by the inode of their owner's socket. A descriptor's number would be used again too soon.
var relays sync.Map

// Start takes over a TCP socket that does not block, also if it fails, and returns the socket for the owner. conn was
// made on records, has done its handshake on that TCP socket, and is no longer the caller's.
func Start(tcp int, conn *tls.Conn, records *Records) (owner int, err error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, errors.Join(fmt.Errorf("sockets for an encrypted stream: %w", err), unix.Close(tcp))
	}
	records.isRelayed = true
	r := &relay{tcp: poll(tcp), local: poll(pair[1]), conn: conn, records: records}
	key := inode(pair[0])
	relays.Store(key, r)
	go func() {
		r.run()
		relays.CompareAndDelete(key, r)
		_, _ = r.tcp.file.Close(), r.local.file.Close() // The close of a socket reports nothing of its data.
	}()
	return pair[0], nil
}

func inode(fd int) uint64 {
	var s unix.Stat_t
	_ = unix.Fstat(fd, &s) // No relay has the inode 0.
	return s.Ino
}

func of(owner int) *relay {
	found, _ := relays.Load(inode(owner))
	r, _ := found.(*relay)
	return r
}

// Socket returns the TCP socket behind an owner's socket, for questions to the kernel. It is good until the owner shuts
// its socket down. For a socket that has no relay, Socket returns that socket.
func Socket(owner int) int {
	if r := of(owner); r != nil {
		return r.tcp.fd
	}
	return owner
}

// Failure says why a socket has come to its end. It returns nil if the peer has closed the stream, or if the socket
// has no relay.
func Failure(owner int) error {
	if r := of(owner); r != nil {
		if err := r.failure.Load(); err != nil {
			return *err
		}
	}
	return nil
}

func (r *relay) fail(err error) {
	if err != nil {
		r.failure.CompareAndSwap(nil, &err)
	}
}

func (r *relay) run() {
	var receiver sync.WaitGroup
	receiver.Go(r.receive)
	if err := r.local.eachBatch(r.send); err != nil {
		// The owner learns of it at the end of what has been received. Until then its sends go nowhere.
		r.fail(err)
		r.tcp.shutdown(unix.SHUT_RDWR)
		_ = r.local.eachBatch(func([]byte) error { return nil }) // It ends when the owner does.
	}
	r.tcp.shutdown(unix.SHUT_WR) // No alert close_notify goes before it, because the kernel's TLS would report an error.
	r.local.awaitHangUp()
	_ = r.tcp.file.SetReadDeadline(time.Unix(1, 0)) // The file is in the poller.
	receiver.Wait()
}

// send encrypts a batch, and waits until TCP has taken it.
func (r *relay) send(batch []byte) error {
	room := buffers.Get().(*buffer)
	defer buffers.Put(room)
	r.records.collectIn(room[:])
	_, err := r.conn.Write(batch)
	rest := r.records.take()
	if err == nil {
		rest, err = r.tcp.offer(rest)
	}
	if err != nil || len(rest) == 0 {
		return err
	}
	defer r.tcp.file.SetWriteDeadline(time.Time{})
	for {
		_ = r.tcp.file.SetWriteDeadline(time.Now().Add(linger)) // The file is in the poller.
		n, err := r.tcp.file.Write(rest)
		if !errors.Is(err, os.ErrDeadlineExceeded) || n == 0 && r.local.isHungUp() {
			return err
		}
		rest = rest[n:]
	}
}

// receive gives the owner what has passed the check of crypto/tls, and then the end of the stream.
func (r *relay) receive() {
	batches := 0
	r.fail(r.tcp.eachBatch(func(batch []byte) error {
		if batches%lateAcksEvery == 0 {
			_ = unix.SetsockoptInt(r.tcp.fd, unix.IPPROTO_TCP, unix.TCP_QUICKACK, 0) // It only saves packets.
		}
		batches++
		return r.deliver(batch)
	}))
	r.local.shutdown(unix.SHUT_WR)
}

// deliver decrypts the records that a batch completes, and waits until the owner's socket has taken them.
func (r *relay) deliver(batch []byte) error {
	room := buffers.Get().(*buffer)
	defer buffers.Put(room)
	r.records.received = batch
	defer func() { r.records.received = nil }()
	for {
		filled, err := 0, error(nil)
		for err == nil && filled < len(room) {
			var n int
			n, err = r.conn.Read(room[filled:])
			filled += n
		}
		if filled > 0 {
			if _, err := r.local.file.Write(room[:filled]); err != nil {
				return err
			}
		}
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			return nil
		case err == io.EOF:
			return err
		case err != nil:
			return fmt.Errorf("encrypted data were changed on their way: %w", err)
		}
	}
}
