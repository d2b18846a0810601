package tcp

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/urbd/urbd/transport/ktls"
	"github.com/urbd/urbd/transport/tcp/tcptest"
	"github.com/urbd/urbd/transport/wire"
)

// roaming returns a node that the other one can dial, and a node whose address it does not know.
func roaming(t *testing.T) (open, hidden Params) {
	open, hidden = encrypting(t)
	open.NodeID, open.PeerNodeID, hidden.NodeID, hidden.PeerNodeID = 0, 2, 2, 0
	open.Roams, hidden.Roams, open.Secret, hidden.Secret = true, true, "s", "s"
	open.Remote = tcptest.Addr(t)
	return open, hidden
}

func TestPeerCallsFromAnywhere(t *testing.T) {
	for name, change := range map[string]func(t *testing.T, open, hidden *Params){
		"only one can dial": func(*testing.T, *Params, *Params) {},
		"both can dial, and neither is known": func(t *testing.T, open, hidden *Params) {
			open.Remote, hidden.Remote = forward(t, hidden.Local), forward(t, open.Local)
		},
		"both can dial, and one is known": func(t *testing.T, open, hidden *Params) {
			open.Remote, open.PingTimeo, hidden.PingTimeo = forwardFrom(t, open.Local.Addr(), hidden.Local), 100*stretched, 100*stretched
		},
		"the caller has lost its address": func(_ *testing.T, _, hidden *Params) {
			hidden.Local = netip.MustParseAddrPort("192.0.2.1:7788") // It is only bound, which fails.
		},
	} {
		t.Run(name, func(t *testing.T) {
			leaks(t)
			open, hidden := roaming(t)
			change(t, &open, &hidden)
			na, nb := pair(testContext(t), open, hidden, 0)
			connected(t, na, nb)
			if !na.res.Encrypted || !nb.res.Encrypted {
				t.Error("the connection is in clear")
			}
		})
	}
}

func forward(t *testing.T, to netip.AddrPort) netip.AddrPort {
	return forwardFrom(t, tcptest.Addr(t).Addr(), to)
}

// forwardFrom returns an address whose connections go on to another one, and come from the address from there.
func forwardFrom(t *testing.T, from netip.Addr, to netip.AddrPort) netip.AddrPort {
	at := tcptest.Addr(t)
	l, err := net.Listen("tcp4", at.String())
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
			out, err := dialAs(from, to)
			if err != nil {
				in.Close()
				continue
			}
			pump := func(dst, src net.Conn) {
				io.Copy(struct{ io.Writer }{dst}, struct{ io.Reader }{src}) // No splice, whose pipes would count as leaks.
				dst.Close()
			}
			go pump(in, out)
			go pump(out, in)
		}
	}()
	return at
}

func dialAs(from netip.Addr, to netip.AddrPort) (*net.TCPConn, error) {
	return net.DialTCP("tcp4", net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0)), net.TCPAddrFromAddrPort(to))
}

// callAs opens a socket from an address as soon as somebody listens. It names node 2, unless first is CodeNone.
func callAs(t *testing.T, from netip.Addr, to netip.AddrPort, first wire.Code) *net.TCPConn {
	t.Helper()
	ctx := testContext(t)
	c, err := dialAs(from, to)
	for ; err != nil && ctx.Err() == nil; c, err = dialAs(from, to) {
		time.Sleep(time.Millisecond)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if first != wire.CodeNone {
		b := (&wire.Packet{Code: first}).Append(nil, wire.Level{})
		nameSender(b, 2)
		c.Write(b) // The listener may have hung up already.
	}
	return c
}

// TestCallerWithoutProof has callers fail in several ways. The node that they call neither gives up nor tries anew, and
// then connects with its peer.
func TestCallerWithoutProof(t *testing.T) {
	for name, change := range map[string]func(stranger *Params){
		"another secret":       func(s *Params) { s.Secret = "t" },
		"the secret, in clear": func(s *Params) { s.Encryption, s.CramAlg = nil, "sha256" },
		"no secret":            func(s *Params) { s.Secret = "" },
	} {
		t.Run(name, func(t *testing.T) {
			leaks(t)
			open, hidden := roaming(t)
			open.CramAlg = "sha256"
			open.Trouble = func(err error) {
				if _, isOfDial := errors.AsType[*net.OpError](err); !isOfDial {
					t.Errorf("the caller has ended an attempt: %v", err)
				}
			}
			ctx, ours, theirs := testContext(t), make(chan node, 1), make(chan node, 1)
			go side(ctx, new(Connector), open, ours)

			stranger := hidden.withDefaults()
			change(&stranger)
			from := tcptest.Addr(t).Addr()
			a := &attempt{p: &stranger, dialed: true, challenges: new(challenges), kernel: new(kernelTLS),
				data: callAs(t, from, open.Local, wire.PInitialData), control: callAs(t, from, open.Local, wire.PInitialMeta)}
			if _, err := a.handshake(ctx); err == nil {
				t.Error("the caller has got through")
			} else if name == "another secret" && !errors.Is(err, ErrAuthentication) {
				t.Errorf("the caller is not told that it is the secret: %v", err)
			}
			go side(ctx, new(Connector), hidden, theirs)
			connected(t, <-ours, <-theirs)
		})
	}
}

// Whoever has seen a node's key can try guesses of the secret without asking again.
func TestCallerSeesNoKeyBeforeItsProof(t *testing.T) {
	open, hidden := roaming(t)
	ctx, cancel := context.WithCancel(testContext(t))
	var dial sync.WaitGroup
	dial.Go(func() { new(Connector).Dial(ctx, open) })
	defer dial.Wait()
	defer cancel()
	for _, isServer := range []bool{false, true} {
		from, p := tcptest.Addr(t).Addr(), hidden.withDefaults()
		a := &attempt{p: &p, data: callAs(t, from, open.Local, wire.PInitialData), control: callAs(t, from, open.Local, wire.PInitialMeta)}
		if _, err := a.greet(ctx, nil); err != nil {
			t.Fatal(err)
		}
		if d, err := ktls.Derive(a.data, []byte("guess"), "data", isServer); err == nil {
			t.Errorf("as the server: %v. The handshake has ended, and shows that the secret is s: %v", isServer, d.PeerKnows([]byte("s")))
		}
	}
}

// TestIdleCallersKeepNobodyOut holds more sockets open than a listener takes. They use up no descriptors, and do not cost
// the peer the stream that it has brought before them.
func TestIdleCallersKeepNobodyOut(t *testing.T) {
	leaks(t)
	open, hidden := roaming(t)
	open.ConnectInt, open.PingTimeo = time.Hour, time.Hour
	ctx, ours := testContext(t), make(chan node, 1)
	go side(ctx, new(Connector), open, ours)

	p := hidden.withDefaults()
	a := &attempt{p: &p, dialed: true, kernel: new(kernelTLS), data: callAs(t, hidden.Local.Addr(), open.Local, wire.PInitialData)}
	stranger, hungUp := tcptest.Addr(t).Addr(), make(chan struct{}, 3*mostCallers)
	for i := range cap(hungUp) {
		c := callAs(t, stranger, open.Local, []wire.Code{wire.CodeNone, wire.PInitialMeta}[i%2])
		go func() {
			io.Copy(io.Discard, c)
			hungUp <- struct{}{}
		}()
	}
	for range cap(hungUp) - mostCallers {
		select {
		case <-hungUp:
		case <-ctx.Done():
			t.Fatal("the listener keeps more callers than it may")
		}
	}
	a.control = callAs(t, hidden.Local.Addr(), open.Local, wire.PInitialMeta)
	res, err := a.handshake(ctx)
	if err == nil {
		err = a.handOver(res)
	}
	if err != nil || !greet(res) {
		t.Fatalf("the peer has not got through: %v", err)
	}
	connected(t, <-ours, node{res: res})
}

func TestNobodyRoamsWithoutProof(t *testing.T) {
	for name, change := range map[string]func(*Params){
		"no secret":  func(p *Params) { p.Secret = "" },
		"any secret": func(p *Params) { p.AnySecret = true },
		"tls no":     func(p *Params) { p.Encryption = nil },
	} {
		p, _ := roaming(t)
		change(&p)
		if p.roams() {
			t.Errorf("%s: callers are taken from anywhere", name)
		}
	}
}
