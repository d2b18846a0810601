package tcp

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/urbd/urbd/transport/wire"
)

// TestCrossedSettle: nodes that come up at the same moment do not end up waiting for
// each other as long as connect-int, or crossing for ever.
func TestCrossedSettle(t *testing.T) {
	leaks(t)
	const runs = 200
	ctx := testContext(t) // ends long before connect-int
	done := make(chan [2]node, runs)
	for i := range runs {
		go func() {
			a, b := quick(t)
			a.ConnectInt, b.ConnectInt = time.Hour, time.Hour
			a.PingTimeo, b.PingTimeo = unhurried, unhurried
			na, nb := pair(ctx, a, b, time.Duration(i)*time.Microsecond)
			done <- [2]node{na, nb}
		}()
	}
	for range runs {
		n := <-done
		connected(t, n[0], n[1])
	}
}

// A peer whose connection crossed ours may wait for us, as we do for it. We
// connect long before connect-int is over.
func TestBothWait(t *testing.T) {
	_, p := quick(t)
	if p.Local.Compare(p.Remote) < 0 { // it is we who yield
		p.Local, p.Remote = p.Remote, p.Local
	}
	p.ConnectInt = time.Minute
	peer := p
	peer.Local, peer.Remote = p.Remote, p.Local
	f := newFake(t, peer)
	ctx, cancel := context.WithCancel(testContext(t))
	defer cancel()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		var c Connector
		_, _ = c.Dial(ctx, p) // ends with ctx
	}()
	first := func(want wire.Code) {
		t.Helper()
		if err := f.ln.(*net.TCPListener).SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
			t.Fatal(err)
		}
		c, err := f.ln.Accept()
		if err != nil {
			t.Fatalf("no connection for %v: %v", want, err)
		}
		t.Cleanup(func() { c.Close() })
		b := make([]byte, wire.FirstHeaderLen)
		if _, err := io.ReadFull(c, b); err != nil {
			t.Fatal(err)
		}
		if h, err := wire.DecodeHeader(b, wire.Level{}, wire.Data); err != nil || h.Code != want {
			t.Fatalf("%v, %v; want %v", h.Code, err, want)
		}
	}
	first(wire.PInitialData)
	d := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(p.Remote.Addr(), 0))}
	c, err := d.Dial("tcp", p.Local.String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	own := wire.Packet{Code: wire.PInitialData}
	if _, err := c.Write(own.Append(nil, wire.Level{})); err != nil {
		t.Fatal(err)
	}
	first(wire.PInitialMeta)
	cancel()
	<-ended
}

// TestYields: where the addresses do not say which of two nodes waits, chance does.
func TestYields(t *testing.T) {
	a, b := quick(t)
	for _, remote := range []string{"127.200.0.1:1", "127.1.0.1:1"} {
		a.Remote, b.Remote = netip.MustParseAddrPort(remote), netip.MustParseAddrPort(remote)
		a.Rand, b.Rand = rand.New(rand.NewPCG(1, 2)), rand.New(rand.NewPCG(3, 4))
		one, other := attempt{p: &a, path: a.withDefaults().Paths[0]}, attempt{p: &b, path: b.withDefaults().Paths[0]}
		crossings := 1
		for one.yields() == other.yields() {
			crossings++
			if crossings > 20 {
				t.Fatalf("by way of %s: they cross for ever", remote)
			}
		}
	}
}

// relay passes connections to its address on to another one, from a third.
func relay(t *testing.T, via netip.Addr, to netip.AddrPort) netip.AddrPort {
	l, err := net.Listen("tcp4", netip.AddrPortFrom(via, 0).String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			d := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(via, 0))}
			out, err := d.Dial("tcp4", to.String())
			if err != nil {
				in.Close()
				continue
			}
			for _, way := range [][2]net.Conn{{in, out}, {out, in}} {
				go func() {
					io.Copy(way[0], way[1])
					in.Close()
					out.Close()
				}()
			}
		}
	}()
	return l.Addr().(*net.TCPAddr).AddrPort()
}

// TestCrossedBehindRelays: whose addresses do not say which of them waits find each
// other all the same, though they do everything at the same moments.
func TestCrossedBehindRelays(t *testing.T) {
	leaks(t)
	const runs = 40
	ctx := testContext(t)
	done := make(chan [2]node, runs)
	for i := range runs {
		a, b := quick(t)
		a.Rand, b.Rand = rand.New(rand.NewPCG(1, uint64(2*i))), rand.New(rand.NewPCG(1, uint64(2*i+1)))
		a.SockCheckTimeo, b.SockCheckTimeo = 200*time.Millisecond, 200*time.Millisecond
		via := netip.AddrFrom4([4]byte{127, 200, 0, byte(i + 1)}) // above both, or below both
		if i%2 == 1 {
			via = netip.AddrFrom4([4]byte{127, 1, 0, byte(i + 1)})
		}
		a.Remote, b.Remote = relay(t, via, b.Local), relay(t, via, a.Local)
		go func() {
			na, nb := pair(ctx, a, b, 0)
			done <- [2]node{na, nb}
		}()
	}
	for range runs {
		n := <-done
		connected(t, n[0], n[1])
	}
}
