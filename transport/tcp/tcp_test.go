package tcp

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/transport/tcp/tcptest"
	"github.com/urbd/urbd/transport/usertls"
	"github.com/urbd/urbd/transport/wire"
)

// stretched is a millisecond, or more where everything is emulated, beside other guests:
// there, timeouts as short as here would end attempts that get on.
var stretched = func() time.Duration {
	if os.Getenv("URBD_GUEST") == "1" {
		return 5 * time.Millisecond
	}
	return time.Millisecond
}()

// quick is a pair of nodes that do not wait long.
func quick(t testing.TB) (a, b Params) {
	a = Params{Local: tcptest.Addr(t), Remote: tcptest.Addr(t), ConnectInt: 300 * stretched, PingTimeo: 100 * stretched, SockCheckTimeo: 20 * stretched, Log: zerolog.Nop()}
	b = a
	b.Local, b.Remote = a.Remote, a.Local
	return a, b
}

// unhurried is a ping-timeout where a node, or a peer driven by hand, has one try: a slow
// machine is no dead peer.
const unhurried = 5 * time.Second

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 60000*stretched)
	t.Cleanup(cancel)
	return ctx
}

// node is what becomes of one side.
type node struct {
	res *Result
	err error
}

// side dials until a byte came through both streams, as an engine would.
func side(ctx context.Context, c *Connector, p Params, out chan<- node) {
	for {
		res, err := c.Dial(ctx, p)
		if err == nil && !greet(res) {
			res.close()
			continue
		}
		out <- node{res, err}
		return
	}
}

func (r *Result) close() {
	unix.Close(r.Data)
	unix.Close(r.Control)
}

// greet exchanges a byte on both streams.
func greet(r *Result) bool {
	fds := [2]int{r.Data, r.Control}
	const words = "dc"
	for i, fd := range fds {
		b := []byte{words[i]}
		if cipher := r.Ciphers[i]; cipher != nil {
			b, _, _ = cipher.Encrypt(make([]byte, 0, usertls.RecordRoom), [][]byte{b})
		}
		if n, err := unix.Write(fd, b); n != len(b) || err != nil {
			return false
		}
	}
	return hearThrough(r.Ciphers[0], fds[0]) == words[0] && hearThrough(r.Ciphers[1], fds[1]) == words[1]
}

// hearThrough is hear for a socket that may have a cipher.
func hearThrough(cipher *usertls.Stream, fd int) byte {
	if cipher == nil {
		return hear(fd)
	}
	var b [1]byte
	room := make([]byte, usertls.RecordRoom)
	for cipher.Decrypt(b[:]) == 0 && cipher.Failure() == nil && readable(fd) {
		if n, _ := unix.Read(fd, cipher.Room(room)[:1]); n != 1 {
			return 0
		}
		cipher.Received(1)
	}
	return b[0]
}

func hear(fd int) byte {
	var b [1]byte
	if !readable(fd) {
		return 0
	}
	if n, err := unix.Read(fd, b[:]); n != 1 || err != nil {
		return 0
	}
	return b[0]
}

// readable waits until there is something to read.
func readable(fd int) bool {
	poll := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	for {
		n, err := unix.Poll(poll, 3000)
		if err != unix.EINTR {
			return n == 1 && err == nil
		}
	}
}

// pair runs both sides, the second one later.
func pair(ctx context.Context, a, b Params, later time.Duration) (na, nb node) {
	var ca, cb Connector
	ra, rb := make(chan node, 1), make(chan node, 1)
	go side(ctx, &ca, a, ra)
	_ = pause.For(ctx, later)
	go side(ctx, &cb, b, rb)
	return <-ra, <-rb
}

func connected(t *testing.T, na, nb node) {
	t.Helper()
	if na.err != nil || nb.err != nil {
		t.Fatalf("errors %v, %v", na.err, nb.err)
	}
	for _, r := range []*Result{na.res, nb.res} {
		if r.Version != 101 || r.Features != wire.Features84 {
			t.Errorf("agreed on %+v", r)
		}
	}
	if na.res.Resolve == nb.res.Resolve {
		t.Errorf("both have RESOLVE_CONFLICTS %v", na.res.Resolve)
	}
	na.res.close()
	nb.res.close()
}

// leaks fails the test if it leaves goroutines or descriptors behind.
func leaks(t *testing.T) {
	t.Helper()
	l, err := net.Listen("tcp4", "127.0.0.1:0") // the runtime's poller has descriptors of its own from now on
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	goroutines, fds := runtime.NumGoroutine(), descriptors(t)
	t.Cleanup(func() {
		for end := time.Now().Add(20 * time.Second); time.Now().Before(end); {
			if runtime.NumGoroutine() <= goroutines && descriptors(t) <= fds {
				return
			}
			time.Sleep(time.Millisecond)
		}
		var b [1 << 16]byte
		t.Errorf("%d goroutines, were %d; %d descriptors, were %d\n%s", runtime.NumGoroutine(), goroutines,
			descriptors(t), fds, b[:runtime.Stack(b[:], true)])
	})
}

func descriptors(t *testing.T) int {
	d, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(d)
}

func TestOrders(t *testing.T) {
	leaks(t)
	for _, later := range []time.Duration{0, 5 * time.Millisecond, 100 * time.Millisecond, 700 * time.Millisecond} {
		a, b := quick(t)
		na, nb := pair(testContext(t), a, b, later)
		connected(t, na, nb)
	}
}

func TestInterleavings(t *testing.T) {
	leaks(t)
	const seed, runs, wide = 1, 200, 40
	rnd := rand.New(rand.NewPCG(seed, 0))
	done := make(chan [2]node, runs)
	slots := make(chan struct{}, wide)
	ctx := testContext(t)
	for i := range runs {
		a, b := quick(t)
		a.Rand, b.Rand = rand.New(rand.NewPCG(seed, uint64(2*i))), rand.New(rand.NewPCG(seed, uint64(2*i+1)))
		later := time.Duration(rnd.IntN(40000)) * time.Microsecond
		slots <- struct{}{}
		go func() {
			na, nb := pair(ctx, a, b, later)
			<-slots
			done <- [2]node{na, nb}
		}()
	}
	for range runs {
		n := <-done
		connected(t, n[0], n[1])
	}
}

func TestAuthenticated(t *testing.T) {
	leaks(t)
	for _, alg := range []string{"sha1", "sha256", "md5"} {
		a, b := quick(t)
		a.CramAlg, a.Secret = alg, "wire-spec-secret"
		b.CramAlg, b.Secret = a.CramAlg, a.Secret
		na, nb := pair(testContext(t), a, b, 0)
		connected(t, na, nb)
	}
}

func TestIPv6(t *testing.T) {
	leaks(t)
	l, err := net.Listen("tcp6", "[::1]:0")
	if err != nil {
		t.Skip("no IPv6 on loopback:", err)
	}
	l2, err := net.Listen("tcp6", "[::1]:0")
	if err != nil {
		t.Fatal(err)
	}
	a, b := quick(t)
	a.Local, b.Local = l.Addr().(*net.TCPAddr).AddrPort(), l2.Addr().(*net.TCPAddr).AddrPort()
	a.Remote, b.Remote = b.Local, a.Local
	l.Close()
	l2.Close()
	na, nb := pair(testContext(t), a, b, 0)
	connected(t, na, nb)
}

// Without the secret, or with another one, nobody gets a connection for long.
func TestWrongSecret(t *testing.T) {
	leaks(t)
	a, b := quick(t)
	a.CramAlg, a.Secret = "sha256", "one"
	b.CramAlg, b.Secret = "sha256", "another"
	ctx, cancel := context.WithCancel(testContext(t))
	var ca, cb Connector
	res := make(chan node, 2)
	go side(ctx, &ca, a, res)
	go side(ctx, &cb, b, res)
	refused(t, <-res, "Authentication of peer failed") // the other one may have seen the end first, and then tries on
	cancel()
	n := <-res
	var r *Refused
	if !errors.As(n.err, &r) && !errors.Is(n.err, context.Canceled) {
		t.Errorf("other side: %v", n.err)
	}
}

func refused(t *testing.T, n node, text string) {
	t.Helper()
	var r *Refused
	if !errors.As(n.err, &r) || !strings.Contains(r.Why, text) {
		t.Errorf("error %v; want a refusal with %q", n.err, text)
	}
}

func TestSecretOnOneSide(t *testing.T) {
	leaks(t)
	a, b := quick(t)
	a.CramAlg, a.Secret = "sha1", "one"
	a.PingTimeo, b.PingTimeo = unhurried, unhurried
	ctx, cancel := context.WithCancel(testContext(t))
	defer cancel()
	var ca, cb Connector
	ra, rb := make(chan node, 1), make(chan node, 1)
	go side(ctx, &ca, a, ra)
	go func() { // sends P_PROTOCOL, as an engine does
		res, err := cb.Dial(ctx, b)
		if err == nil {
			p := wire.Packet{Code: wire.PProtocol, Volume: wire.VolumeNone, Protocol: &wire.Protocol{}}
			unix.Write(res.Data, p.Append(nil, res.Level()))
		}
		rb <- node{res, err}
	}()
	refused(t, <-ra, "expected AuthChallenge packet, received: P_PROTOCOL (0x000b)")
	n := <-rb
	if n.err != nil {
		t.Fatal(n.err)
	}
	n.res.close()
}

func TestUnusableParams(t *testing.T) {
	var c Connector
	a, _ := quick(t)
	for text, change := range map[string]func(p *Params){
		"families":     func(p *Params) { p.Remote = netip.MustParseAddrPort("[::1]:7788") },
		"missing":      func(p *Params) { p.Local = netip.AddrPort{} },
		"without":      func(p *Params) { p.CramAlg = "sha1" },
		"no such hash": func(p *Params) { p.CramAlg, p.Secret = "crc32c", "x" },
	} {
		p := a
		change(&p)
		_, err := c.Dial(context.Background(), p)
		refused(t, node{err: err}, text)
	}
}

func TestCancel(t *testing.T) {
	leaks(t)
	var c Connector
	a, _ := quick(t)
	a.ConnectInt = time.Hour
	ctx, cancel := context.WithCancel(context.Background())
	out := make(chan node, 1)
	go side(ctx, &c, a, out)
	eventually(t, func() bool { return dialable(a.Local) })
	cancel()
	if n := <-out; !errors.Is(n.err, context.Canceled) {
		t.Errorf("error %v", n.err)
	}
	if dialable(a.Local) {
		t.Error("somebody listens still")
	}
}

func dialable(to netip.AddrPort) bool {
	c, err := net.Dial("tcp", to.String())
	if err == nil {
		c.Close()
	}
	return err == nil
}

func eventually(t *testing.T, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); {
		if ok() {
			return
		}
		time.Sleep(time.Millisecond)
	}
	t.Fatal("waited in vain")
}

// fake is a peer that is driven by hand.
type fake struct {
	t  *testing.T
	ln net.Listener
	p  Params
}

func newFake(t *testing.T, p Params) *fake {
	ln, err := net.Listen("tcp", p.Local.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return &fake{t, ln, p}
}

// connect makes both streams as the side that connects.
func (f *fake) connect() (data, control net.Conn) {
	f.ln.Close()
	var c [2]net.Conn
	for i, first := range []wire.Code{wire.PInitialData, wire.PInitialMeta} {
		eventually(f.t, func() bool {
			d := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(f.p.Local.Addr(), 0))}
			var err error
			c[i], err = d.Dial("tcp", f.p.Remote.String())
			return err == nil
		})
		f.t.Cleanup(func() { c[i].Close() })
		p := wire.Packet{Code: first}
		c[i].Write(p.Append(nil, wire.Level{}))
	}
	return c[0], c[1]
}

// offer sends the feature packet and reads the other one.
func offer(t *testing.T, c net.Conn, low, high uint32) wire.Features {
	t.Helper()
	p := wire.Packet{Code: wire.PConnectionFeatures, Features: &wire.Features{ProtocolMin: low, ProtocolMax: high, Flags: 0x0f}}
	c.Write(p.Append(nil, wire.Level{}))
	b := make([]byte, 80)
	if _, err := io.ReadFull(c, b); err != nil {
		t.Fatal(err)
	}
	h, err := wire.DecodeHeader(b, wire.Level{}, wire.Data)
	if err != nil {
		t.Fatal(err)
	}
	if err := wire.Decode(h, b[8:], wire.Level{}, &p); err != nil {
		t.Fatal(err)
	}
	return *p.Features
}

// handshaken plays talk to a Dial.
func handshaken(t *testing.T, p Params, talk func(data, control net.Conn)) node {
	t.Helper()
	var c Connector
	a, b := p, p
	b.Local, b.Remote = p.Remote, p.Local
	f := newFake(t, b)
	out := make(chan node, 1)
	again := make(logWatch, 1)
	a.Log = zerolog.New(again)
	ctx, cancel := context.WithCancel(testContext(t))
	defer cancel()
	go func() {
		res, err := c.Dial(ctx, a)
		out <- node{res, err}
	}()
	talk(f.connect())
	select {
	case n := <-out:
		return n
	case <-again:
		cancel()
		return <-out
	}
}

// logWatch is a log that tells when an attempt failed.
type logWatch chan struct{}

func (w logWatch) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("trying again")) {
		select {
		case w <- struct{}{}:
		default:
		}
	}
	return len(b), nil
}

// What lies between the two dialects is spoken by nobody today.
func TestDialectsBetween(t *testing.T) {
	for high, want := range map[uint32]uint32{101: 101, 110: 0, 117: 0, 118: 118, 124: 118} {
		p := Params{MinVersion: 100, MaxVersion: 118, NodeID: 1, PeerNodeID: 2}
		if want == 0 {
			p.Connections = 2 // A pair would fall back to 101, as TestDRBD90 shows.
		}
		l, err := p.agree(&greeting{Features: &wire.Features{ProtocolMin: 86, ProtocolMax: high, Sender: 2, Receiver: 1}}, 0)
		var refused *Refused
		if want == 0 && !errors.As(err, &refused) || want != 0 && (err != nil || l.Version != want) {
			t.Errorf("a peer that speaks up to %d: %d, %v", high, l.Version, err)
		}
	}
}

// A later DRBD offers a level and features that we don't know. It gets the highest level that we speak.
func TestLaterDialect(t *testing.T) {
	p := Params{MinVersion: 100, MaxVersion: 124, Features: wire.Features84, NodeID: 1, PeerNodeID: 2}
	for _, high := range []uint32{124, 125, 200} {
		l, err := p.agree(&greeting{Features: &wire.Features{ProtocolMin: 86, ProtocolMax: high, Flags: 0xffff, Sender: 2, Receiver: 1}}, 0)
		if want := (wire.Level{Version: 124, Features: wire.Features84}); err != nil || l != want {
			t.Errorf("a peer that speaks up to %d: %+v, %v; want %+v", high, l, err, want)
		}
	}
}

// The kernel of 8.4 offers 86 to 101.
func TestDialects(t *testing.T) {
	leaks(t)
	for _, tc := range []struct {
		low, high uint32
		version   uint32
		why       string
	}{
		{86, 101, 101, ""},
		{86, 100, 100, ""},
		{101, 0, 101, ""},
		{86, 124, 101, ""},
		{86, 99, 0, "incompatible DRBD dialects: I support 100-101, peer supports 86-99"},
		{110, 124, 0, "incompatible DRBD dialects: I support 100-101, peer supports 110-124"},
	} {
		a, _ := quick(t)
		a.PingTimeo = unhurried
		var seen wire.Features
		n := handshaken(t, a, func(data, control net.Conn) {
			seen = offer(t, data, tc.low, tc.high)
			control.Write([]byte("early")) // must not be lost
		})
		if seen.ProtocolMin != 100 || seen.ProtocolMax != 101 || seen.Flags != wire.Features84 {
			t.Errorf("offered %+v", seen)
		}
		if tc.why != "" {
			refused(t, n, tc.why)
			continue
		}
		if n.err != nil || n.res.Version != tc.version || !n.res.Resolve {
			t.Fatalf("%d-%d: %+v, %v", tc.low, tc.high, n.res, n.err)
		}
		b := make([]byte, 5)
		if hear(n.res.Control) != 'e' {
			t.Error("early bytes on the control stream were lost")
		}
		if _, err := unix.Read(n.res.Control, b); err != nil || !bytes.HasPrefix(b, []byte("arly")) {
			t.Errorf("read %q, %v", b, err)
		}
		n.res.close()
	}
}

func TestSeveralConnections(t *testing.T) {
	a, _ := quick(t)
	a.Connections, a.PingTimeo = 2, unhurried
	n := handshaken(t, a, func(data, _ net.Conn) { offer(t, data, 86, 101) })
	refused(t, n, "Peer supports protocols 86-101, but multiple connections are only supported in protocol 110 and above")
}

func TestNodeIDs(t *testing.T) {
	leaks(t)
	ids := func(ab, ba uint8) (Params, Params) {
		a, b := quick(t)
		a.MinVersion, a.MaxVersion, a.NodeID, a.PeerNodeID = 118, 118, 1, ab
		b.MinVersion, b.MaxVersion, b.NodeID, b.PeerNodeID = 118, 118, 2, ba
		a.CramAlg, a.Secret = "sha1", "s"
		b.CramAlg, b.Secret = "sha1", "s"
		return a, b
	}
	a, b := ids(2, 1)
	na, nb := pair(testContext(t), a, b, 0)
	if na.err != nil || nb.err != nil || na.res.Version != 118 {
		t.Fatal(na.err, nb.err)
	}
	na.res.close()
	nb.res.close()
	a, b = ids(3, 1)
	ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
	defer cancel()
	if na, nb = pair(ctx, a, b, 0); !errors.Is(na.err, context.DeadlineExceeded) || !errors.Is(nb.err, context.DeadlineExceeded) {
		t.Errorf("wrong ids: %v, %v", na.err, nb.err)
	}
}

// A peer that breaks the rules at some point: refused for good, or tried again.
func TestBadPeers(t *testing.T) {
	leaks(t)
	packet := func(l wire.Level, p wire.Packet) []byte { return p.Append(nil, l) }
	l101 := wire.Level{Version: 101}
	features := packet(wire.Level{}, wire.Packet{Code: wire.PConnectionFeatures, Features: &wire.Features{ProtocolMin: 86, ProtocolMax: 101}})
	challenge := packet(l101, wire.Packet{Code: wire.PAuthChallenge, Bytes: make([]byte, 64)})
	long := bytes.Clone(challenge)
	binary.BigEndian.PutUint32(long[8:], 1<<30)
	for _, tc := range []struct {
		name  string
		bytes []byte
		why   string // "": tried again
	}{
		{"nothing", nil, ""},
		{"half a packet", features[:40], ""},
		{"garbage", []byte("GET / HTTP/1.1\r\n\r\n"), ""},
		{"another packet", packet(wire.Level{}, wire.Packet{Code: wire.PInitialData}), "expected ConnectionFeatures packet, received: P_INITIAL_DATA (0xfff2)"},
		{"other length", append([]byte{0x83, 0x74, 2, 0x67, 0xff, 0xfe, 0, 71}, make([]byte, 71)...), "expected ConnectionFeatures length: 72, received: 71"},
		{"no challenge", append(bytes.Clone(features), packet(l101, wire.Packet{Code: wire.PPing})...), "expected AuthChallenge packet, received: P_PING (0x0013)"},
		{"long challenge", append(bytes.Clone(features), long...), "AuthChallenge payload of 1073741824 bytes"},
		{"no response", append(append(bytes.Clone(features), challenge...), challenge...), ""},
		{"short response", append(append(bytes.Clone(features), challenge...), packet(l101, wire.Packet{Code: wire.PAuthResponse, Bytes: make([]byte, 19)})...), ""},
		{"wrong response", append(append(bytes.Clone(features), challenge...), packet(l101, wire.Packet{Code: wire.PAuthResponse, Bytes: make([]byte, 20)})...), "Authentication of peer failed"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			a, _ := quick(t)
			a.CramAlg, a.Secret = "sha1", "secret"
			if tc.why != "" {
				a.PingTimeo = unhurried
			}
			n := handshaken(t, a, func(data, _ net.Conn) { data.Write(tc.bytes) })
			if tc.why != "" {
				refused(t, n, tc.why)
			} else if !errors.Is(n.err, context.Canceled) {
				t.Errorf("%+v, %v; want another attempt", n.res, n.err)
			}
		})
	}
}

// Initial packets that are none cost one socket, not the attempt.
func TestBadFirstPackets(t *testing.T) {
	leaks(t)
	a, b := quick(t)
	var c Connector
	ctx := testContext(t)
	out := make(chan node, 1)
	go side(ctx, &c, a, out)
	for _, first := range []string{"GET / HTTP/1.1\r\n\r\n", "\x83\x74\x02\x67\x00\x00\x00\x00", "\x83\x74", ""} {
		eventually(t, func() bool {
			d := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(b.Local.Addr(), 0))}
			x, err := d.Dial("tcp", b.Remote.String())
			if err == nil {
				x.Write([]byte(first))
				t.Cleanup(func() { x.Close() })
			}
			return err == nil
		})
	}
	var cb Connector
	outB := make(chan node, 1)
	go side(ctx, &cb, b, outB)
	connected(t, <-out, <-outB)
}

// Two connections share a listener; a stranger is turned away.
func TestSharedListener(t *testing.T) {
	leaks(t)
	var log lockedBuffer
	hub, b1, b2 := tcptest.Addr(t), tcptest.Addr(t), tcptest.Addr(t)
	var c, c1, c2 Connector
	ctx := testContext(t)
	base, _ := quick(t)
	out := make([]chan node, 4)
	for i, e := range []struct {
		c             *Connector
		local, remote netip.AddrPort
	}{{&c, hub, b1}, {&c, hub, b2}, {&c1, b1, hub}, {&c2, b2, hub}} {
		p := base
		p.Local, p.Remote = e.local, e.remote
		if e.c == &c {
			p.Log = zerolog.New(&log)
		}
		out[i] = make(chan node, 1)
		go side(ctx, e.c, p, out[i])
		if i == 1 {
			eventually(t, func() bool { return dialable(hub) }) // comes from 127.0.0.1
		}
	}
	connected(t, <-out[0], <-out[2])
	connected(t, <-out[1], <-out[3])
	if !strings.Contains(log.String(), "Closing unexpected connection") {
		t.Errorf("log: %s", log.String())
	}
}

// lockedBuffer is a log that several goroutines write.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

func TestSocketOptions(t *testing.T) {
	a, b := quick(t)
	a.Sndbuf, a.Rcvbuf = 128<<10, 64<<10
	b.Sndbuf, b.Rcvbuf = a.Sndbuf, a.Rcvbuf
	na, nb := pair(testContext(t), a, b, 0)
	if na.err != nil || nb.err != nil {
		t.Fatal(na.err, nb.err)
	}
	for _, o := range []struct {
		fd, level, name, want int
	}{
		{na.res.Data, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1},
		{na.res.Control, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1},
		{na.res.Data, unix.SOL_SOCKET, unix.SO_PRIORITY, 4},
		{na.res.Control, unix.SOL_SOCKET, unix.SO_PRIORITY, 6},
		{na.res.Data, unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1},
		{na.res.Data, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, 23},
		{na.res.Control, unix.SOL_SOCKET, unix.SO_KEEPALIVE, 0},
		{na.res.Data, unix.SOL_SOCKET, unix.SO_SNDBUF, 128 << 10},
		{na.res.Data, unix.SOL_SOCKET, unix.SO_RCVBUF, 64 << 10},
		{nb.res.Data, unix.SOL_SOCKET, unix.SO_SNDBUF, 128 << 10},
		{nb.res.Control, unix.SOL_SOCKET, unix.SO_RCVBUF, 64 << 10},
	} {
		if v, err := unix.GetsockoptInt(o.fd, o.level, o.name); v != o.want || err != nil {
			t.Errorf("option %d/%d of %d is %d, %v; want %d", o.level, o.name, o.fd, v, err, o.want)
		}
	}
	connected(t, na, nb)
}

// Level is how packets look on the connection.
func (r *Result) Level() wire.Level { return wire.Level{Version: r.Version, Features: r.Features} }
