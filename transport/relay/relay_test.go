package relay_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/transport/ktls"
	"github.com/urbd/urbd/transport/relay"
	"github.com/urbd/urbd/transport/tcpstate"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// relayed is an owner's socket, and a peer that uses crypto/tls without a relay.
type relayed struct {
	fd      int
	owner   *os.File
	peer    *ktls.Derived
	peerTCP *net.TCPConn
	tamper  func([]byte) // It may change what the peer sends.
}

type tampered struct {
	net.Conn
	r *relayed
}

func (c tampered) Write(b []byte) (int, error) {
	c.r.tamper(b)
	return c.Conn.Write(b)
}

func start(t *testing.T) *relayed {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	r := &relayed{peerTCP: must(net.Dial("tcp", l.Addr().String())).(*net.TCPConn), tamper: func([]byte) {}}
	ours := must(l.Accept()).(*net.TCPConn)
	defer ours.Close()
	peer := make(chan *ktls.Derived)
	go func() { peer <- must(ktls.Derive(tampered{r.peerTCP, r}, nil, "test", false)) }()
	d := must(ktls.Derive(ours, nil, "test", true))
	r.peer = <-peer
	_ = must(ours.SyscallConn()).Control(func(fd uintptr) { r.fd = must(d.Relay(must(unix.Dup(int(fd))))) })
	r.owner = os.NewFile(uintptr(r.fd), "owner")
	deadline := time.Now().Add(time.Minute)
	_, _ = r.owner.SetDeadline(deadline), r.peerTCP.SetDeadline(deadline)
	t.Cleanup(func() { _, _ = r.owner.Close(), r.peerTCP.Close() })
	return r
}

// All bytes arrive in both directions, and each direction ends on its own behind its last byte.
func TestCarries(t *testing.T) {
	r := start(t)
	if _, isTCP := tcpstate.Of(relay.Socket(r.fd)); !isTCP {
		t.Error("TCP cannot be asked")
	}
	data := make([]byte, 5<<20+17)
	rand.Read(data)
	go func() {
		must(r.owner.Write(data))
		_ = unix.Shutdown(r.fd, unix.SHUT_WR)
	}()
	if got := must(io.ReadAll(r.peer)); !bytes.Equal(got, data) {
		t.Fatalf("the peer got %d other bytes", len(got))
	}
	go func() {
		must(r.peer.Write(data))
		_ = r.peerTCP.CloseWrite()
	}()
	if got := must(io.ReadAll(r.owner)); !bytes.Equal(got, data) {
		t.Fatalf("the owner got %d other bytes", len(got))
	}
}

func TestLastWordsArrive(t *testing.T) {
	r := start(t)
	must(r.owner.WriteString("last words"))
	_ = r.owner.Close()
	if got := must(io.ReadAll(r.peer)); string(got) != "last words" {
		t.Errorf("the peer got %q", got)
	}
}

func TestWhyItEnds(t *testing.T) {
	for name, c := range map[string]struct {
		end func(*relayed)
		fit func(error) bool
	}{
		"closed": {func(r *relayed) { _ = r.peerTCP.Close() }, func(err error) bool { return err == nil }},
		"reset": {func(r *relayed) { _, _ = r.peerTCP.SetLinger(0), r.peerTCP.Close() },
			func(err error) bool { return errors.Is(err, unix.ECONNRESET) }},
		"changed": {func(r *relayed) {
			r.tamper = func(record []byte) { record[7] ^= 1 }
			must(r.peer.Write([]byte("changed")))
		}, func(err error) bool { return err != nil }},
	} {
		t.Run(name, func(t *testing.T) {
			r := start(t)
			must(r.peer.Write([]byte("good")))
			c.end(r)
			if got := must(io.ReadAll(r.owner)); string(got) != "good" || !c.fit(relay.Failure(r.fd)) {
				t.Errorf("the owner got %q, and then %v", got, relay.Failure(r.fd))
			}
		})
	}
}

// A peer that reads nothing stops the owner's sends soon, and does not keep the relay alive after the owner has gone.
func TestDeafPeer(t *testing.T) {
	t.Parallel()
	r := start(t)
	tcp := relay.Socket(r.fd)
	_, _ = unix.SetsockoptInt(tcp, unix.SOL_SOCKET, unix.SO_SNDBUF, 64<<10), r.peerTCP.SetReadBuffer(64<<10)
	_ = r.owner.SetWriteDeadline(time.Now().Add(500 * time.Millisecond))
	if n, err := r.owner.Write(make([]byte, 16<<20)); n > 1<<20 || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("%d bytes were taken: %v", n, err)
	}
	_ = unix.Shutdown(r.fd, unix.SHUT_RDWR)
	for deadline := time.Now().Add(time.Minute); relay.Socket(r.fd) == tcp; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the relay goes on")
		}
	}
}
