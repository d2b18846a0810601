package transport

import (
	"errors"
	"testing"
	"time"

	"github.com/urbd/urbd/transport/digest"
	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// write sends raw bytes to a Link.
func write(t testing.TB, fd int, b []byte) {
	t.Helper()
	if n, err := unix.Write(fd, b); n != len(b) || err != nil {
		t.Fatalf("wrote %d of %d: %v", n, len(b), err)
	}
}

func shut(fds [2]int) {
	unix.Close(fds[0])
	unix.Close(fds[1])
}

func encode(p wire.Packet) []byte { return p.Append(nil, level101) }

// Everything illegal ends the connection with a reason that names it.
func TestProtocolErrors(t *testing.T) {
	protocol := func(alg string) []byte {
		return encode(wire.Packet{Code: wire.PProtocol, Protocol: &wire.Protocol{IntegrityAlg: alg}})
	}
	crc, err := digest.New("crc32c")
	if err != nil {
		t.Fatal(err)
	}
	data := make([]byte, 4096)
	block := wire.Packet{Code: wire.PData, Sector: 8, DataLen: 4096, Digest: crc.Sum(nil, data)}
	level := level101
	level.DigestLen = 4
	broken := append(block.Append(protocol("crc32c"), level), data...)
	broken[len(broken)-1] ^= 1
	for _, tc := range []struct {
		name   string
		stream int
		bytes  []byte
		text   string
	}{
		{"magic", 0, []byte("GET / HTTP/1.1\r\n"), "wrong magic 0x47455420"},
		{"magic", 1, make([]byte, 8), "wrong magic 0x00000000"},
		{"header 80", 0, []byte{0x83, 0x74, 0x02, 0x67, 0xff, 0xfe, 0, 72}, "P_CONNECTION_FEATURES: header of 8 bytes"},
		{"stream", 0, encode(wire.Packet{Code: wire.PPing}), "P_PING: came on the data stream"},
		{"stream", 1, encode(wire.Packet{Code: wire.PBarrier}), "P_BARRIER: came on the control stream"},
		{"length", 0, encode(wire.Packet{Code: wire.PData, DataLen: 1<<20 + 512}), "P_DATA: 1049112 bytes"},
		{"sectors", 0, encode(wire.Packet{Code: wire.PData, DataLen: 100}), "P_DATA: data of 100 bytes"},
		{"handshake", 0, encode(wire.Packet{Code: wire.PAuthChallenge, Bytes: make([]byte, 64)}), "P_AUTH_CHALLENGE: came after the handshake"},
		{"digest", 0, broken, "P_DATA: Digest integrity check FAILED: 8s +4096"},
		{"algorithm", 0, protocol("rot13"), "P_PROTOCOL: peer data-integrity-alg rot13 not supported"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := newRing(t)
			fa, fb := streams(t)
			defer shut(fb)
			a := start(t, r, fa, 1, Options{})
			write(t, fb[tc.stream], tc.bytes)
			run(t, r, func() bool { return len(a.downs) > 0 })
			expectDown(t, a, DownProtocol, tc.text)
			finish(t, r, a)
		})
	}
}

// The end of one stream lets the other one come to its end, for a while.
func TestEndOfFile(t *testing.T) {
	r := newRing(t)
	for i, text := range []string{"peer closed the data stream", "peer closed the control stream"} {
		fa, fb := streams(t)
		a := start(t, r, fa, 1, Options{StopTimeout: 30 * time.Millisecond})
		unix.Shutdown(fb[i], unix.SHUT_WR)
		turn(t, r)
		write(t, fb[1-i], encode([]wire.Packet{{Code: wire.PPing}, {Code: wire.PBarrier}}[i]))
		run(t, r, func() bool { return len(a.got) == 1 })
		if len(a.downs) != 0 {
			t.Error("down before the other stream ended")
		}
		if i == 0 {
			unix.Shutdown(fb[1], unix.SHUT_WR) // else it takes StopTimeout
		}
		run(t, r, func() bool { return len(a.downs) > 0 })
		expectDown(t, a, DownEOF, text)
		finish(t, r, a)
		shut(fb)
	}
}

// A peer that sends much, and closes while we send and read slowly: all of it
// arrives, and the reason is its end.
func TestLastWords(t *testing.T) {
	r := newRing(t)
	fa, fb := tcpStreams(t)
	a := start(t, r, fa, 1, Options{StopTimeout: 2 * time.Minute})
	tr := newTraffic(t, 9)
	var want []got
	for len(want) < 50 {
		if g := tr.draw(); len(g.data) <= 4096 {
			write(t, fb[index(g.stream)], append(encode(g.packet), g.data...))
			want = append(want, g)
		}
	}
	shut(fb)
	a.onPacket = func(*wire.Packet) { a.link.Send(wire.Control, &wire.Packet{Code: wire.PPing}, nil, 0) }
	run(t, r, func() bool { return len(a.downs) > 0 })
	same(t, a.got, want)
	expectDown(t, a, DownEOF, "peer closed the")
	finish(t, r, a)
}

// tcpStreams is streams over loopback.
func tcpStreams(t testing.TB) (a, b [2]int) {
	t.Helper()
	l, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(l)
	if err := errors.Join(unix.Bind(l, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}), unix.Listen(l, 2)); err != nil {
		t.Fatal(err)
	}
	to, err := unix.Getsockname(l)
	if err != nil {
		t.Fatal(err)
	}
	for i := range a {
		if a[i], err = unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0); err != nil {
			t.Fatal(err)
		}
		if err := unix.Connect(a[i], to); err != nil {
			t.Fatal(err)
		}
		if b[i], _, err = unix.Accept4(l, unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK); err != nil {
			t.Fatal(err)
		}
		for _, fd := range []int{a[i], b[i]} {
			if err := unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1); err != nil {
				t.Fatal(err)
			}
		}
	}
	return a, b
}

func TestReset(t *testing.T) {
	r := newRing(t)
	fa, fb := tcpStreams(t)
	a := start(t, r, fa, 1, Options{})
	if err := unix.SetsockoptLinger(fb[0], unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}); err != nil {
		t.Fatal(err)
	}
	shut(fb)
	run(t, r, func() bool { return len(a.downs) > 0 })
	if a.downs[0] == DownNetwork { // or the control stream's end came first
		expectDown(t, a, DownNetwork, "receive on the data stream: connection reset by peer")
	}
	finish(t, r, a)
}

// A peer that does not read: the queue's bound ends the connection, with the
// SENDMSG still in the kernel.
func TestOverflow(t *testing.T) {
	r := newRing(t)
	for _, o := range []Options{{Packets: 64}, {HeaderBytes: 1}} {
		fa, fb := streams(t)
		a := start(t, r, fa, 1, o)
		mem := newMem(t, 1<<20).Bytes()
		n := 0
		for ; a.link.phase == up && n < 1e5; n++ {
			a.link.Send(wire.Data, &wire.Packet{Code: wire.PData, DataLen: 1 << 20}, mem, uint64(n+1))
			if err := r.SubmitAndWait(0, 0); err != nil {
				t.Fatal(err)
			}
			r.Dispatch()
		}
		run(t, r, func() bool { return len(a.downs) > 0 })
		if want := min(a.link.o.Packets, a.link.o.HeaderBytes/40); n < want/2 || n > want+want/2 {
			t.Errorf("down after %d packets, room for %d", n, want)
		}
		expectDown(t, a, DownNetwork, "wait on the data stream, there is no room for P_DATA: the peer is too slow")
		finish(t, r, a)
		shut(fb)
	}
}

// Drop with all kinds of things in flight: one Down, after which nothing comes.
func TestDrop(t *testing.T) {
	mem := newMem(t, 1<<20).Bytes()
	for name, before := range map[string]func(r *uring.Ring, a *end, fb [2]int){
		"nothing": func(*uring.Ring, *end, [2]int) {},
		"not even submitted": func(_ *uring.Ring, a *end, _ [2]int) {
			a.link.Send(wire.Data, &wire.Packet{Code: wire.PBarrier}, nil, 1)
		},
		"a send": func(r *uring.Ring, a *end, _ [2]int) {
			for range 3 {
				a.link.Send(wire.Data, &wire.Packet{Code: wire.PData, DataLen: 1 << 20}, mem, 1)
			}
			turn(a.t, r)
		},
		"half a payload": func(r *uring.Ring, a *end, fb [2]int) {
			write(a.t, fb[0], append(encode(wire.Packet{Code: wire.PData, DataLen: 1 << 20}), mem[:70000]...))
			turn(a.t, r)
			turn(a.t, r)
		},
		"a pause": func(r *uring.Ring, a *end, fb [2]int) {
			a.link.Pause()
			write(t, fb[0], encode(wire.Packet{Code: wire.PBarrier}))
			turn(a.t, r)
			a.link.Resume()
		},
		"a stop": func(_ *uring.Ring, a *end, _ [2]int) { a.link.Stop("first") },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRing(t)
			fa, fb := streams(t)
			defer shut(fb)
			a := start(t, r, fa, 1, Options{})
			before(r, a, fb)
			a.link.Drop("first")
			a.link.Drop("second")
			a.link.Stop("third")
			a.link.Send(wire.Data, &wire.Packet{Code: wire.PBarrier}, nil, 99)
			if len(a.downs) != 0 {
				t.Error("Down was told from within Drop")
			}
			run(t, r, func() bool { return len(a.downs) > 0 })
			expectDown(t, a, DownDropped, "first")
			a.link.Drop("after the end")
			a.link.Resume()
			finish(t, r, a)
		})
	}
}

func turn(t testing.TB, r *uring.Ring) {
	t.Helper()
	if err := r.SubmitAndWait(1, 20*time.Millisecond); err != nil {
		t.Fatal(err)
	}
	r.Dispatch()
}

// Events may end the Link they come from.
func TestDropFromEvents(t *testing.T) {
	r := newRing(t)
	for _, act := range []func(l *Link){
		func(l *Link) { l.Drop("asked") },
		func(l *Link) { l.Stop("asked"); l.Drop("again") },
	} {
		fa, fb := streams(t)
		a := start(t, r, fa, 1, Options{})
		a.onPacket = func(*wire.Packet) { act(a.link) }
		write(t, fb[0], append(encode(wire.Packet{Code: wire.PBarrier}), encode(wire.Packet{Code: wire.PBarrier})...))
		run(t, r, func() bool { return len(a.downs) > 0 })
		expectDown(t, a, DownDropped, "asked")
		if len(a.got) != 1 {
			t.Errorf("%d packets told", len(a.got))
		}
		finish(t, r, a)
		shut(fb)
	}
}

// Stop: all that was queued arrives, whatever the peer has under way.
func TestStop(t *testing.T) {
	r := newRing(t)
	tr := newTraffic(t, 3)
	fa, fb := tcpStreams(t)
	a, b := start(t, r, fa, 1, Options{StopTimeout: 2 * time.Minute}), start(t, r, fb, 4, Options{})
	var want []got
	for range 100 {
		g, back := tr.draw(), tr.draw()
		want = append(want, g)
		a.link.Send(g.stream, &g.packet, g.data, 1)
		b.link.Send(back.stream, &back.packet, back.data, 0)
	}
	a.link.Stop("enough")
	began := time.Now()
	run(t, r, func() bool { return len(a.downs) > 0 && len(b.downs) > 0 })
	same(t, b.got, want)
	expectDown(t, a, DownDropped, "enough")
	if len(a.sent) != len(want) {
		t.Errorf("%d of %d packets sent", len(a.sent), len(want))
	}
	if b.downs[0] != DownEOF && b.downs[0] != DownNetwork {
		t.Errorf("peer: %v, %v", b.downs, b.err)
	}
	if d := time.Since(began); d > 30*time.Second {
		t.Errorf("took %v", d)
	}
	finish(t, r, a, b)
}

// Stop does not wait for ever for a peer that does not read.
func TestStopTimeout(t *testing.T) {
	r := newRing(t)
	mem := newMem(t, 1<<20).Bytes()
	for _, packets := range []int{0, 3} {
		fa, fb := streams(t)
		a := start(t, r, fa, 1, Options{StopTimeout: 30 * time.Millisecond})
		for range packets {
			a.link.Send(wire.Data, &wire.Packet{Code: wire.PData, DataLen: 1 << 20}, mem, 1)
		}
		a.link.Stop("enough")
		began := time.Now()
		run(t, r, func() bool { return len(a.downs) > 0 })
		if d := time.Since(began); d < 25*time.Millisecond || d > 10*time.Second {
			t.Errorf("took %v", d)
		}
		expectDown(t, a, DownDropped, "enough")
		finish(t, r, a)
		shut(fb)
	}
}

// A peer that goes on sending does not keep a stopped Link from ending.
func TestStopHalfPayload(t *testing.T) {
	r := newRing(t)
	fa, fb := streams(t)
	a := start(t, r, fa, 1, Options{StopTimeout: 2 * time.Minute})
	mem := make([]byte, 1<<20)
	write(t, fb[0], append(encode(wire.Packet{Code: wire.PData, DataLen: 1 << 20}), mem[:70000]...))
	turn(t, r)
	turn(t, r)
	a.link.Stop("enough")
	for left := mem[70000:]; len(left) > 0; turn(t, r) {
		left = left[dribble(t, fb[0], left):]
	}
	shut(fb)
	run(t, r, func() bool { return len(a.downs) > 0 })
	expectDown(t, a, DownDropped, "enough")
	finish(t, r, a)
}

// Several connections on one ring; one that ends does not touch the others.
func TestManyLinks(t *testing.T) {
	r := newRing(t)
	var ends []*end
	tr := newTraffic(t, 5)
	var want [5][]got
	for range want {
		fa, fb := streams(t)
		ends = append(ends, start(t, r, fa, 1, Options{}), start(t, r, fb, 2, Options{}))
	}
	for round := range 60 {
		for i := range want {
			if i == 0 && round > 30 {
				continue
			}
			g := tr.draw()
			want[i] = append(want[i], g)
			ends[2*i].link.Send(g.stream, &g.packet, g.data, 7)
		}
		turn(t, r)
		if round == 30 {
			ends[0].link.Drop("one of them")
		}
	}
	for i := 1; i < len(want); i++ {
		b := ends[2*i+1]
		run(t, r, func() bool { return len(b.got) == len(want[i]) })
		same(t, b.got, want[i])
	}
	finish(t, r, ends...)
}

// An idle connection submits nothing and completes nothing.
func TestIdle(t *testing.T) {
	r := newRing(t)
	fa, fb := streams(t)
	a, b := start(t, r, fa, 1, Options{}), start(t, r, fb, 1, Options{})
	a.link.Send(wire.Control, &wire.Packet{Code: wire.PPing}, nil, 1)
	run(t, r, func() bool { return len(b.got) == 1 && len(a.sent) == 1 })
	before := r.Stats()
	if err := r.SubmitAndWait(1, 50*time.Millisecond); err != nil {
		t.Fatal(err)
	}
	r.Dispatch()
	if now := r.Stats(); now.CQEs != before.CQEs || now.SQEs > before.SQEs+2 { // the two receives, once
		t.Errorf("idle: %+v, were %+v", now, before)
	}
	finish(t, r, a, b)
}

// What is queued before the ring is entered goes out in one SENDMSG per stream.
func TestOneSend(t *testing.T) {
	r := newRing(t)
	fa, fb := streams(t)
	defer shut(fb)
	a := start(t, r, fa, 1, Options{})
	turn(t, r)
	mem := newMem(t, 1<<16).Bytes()
	before := r.Stats()
	for i := range uint64(32) {
		a.link.Send(wire.Data, &wire.Packet{Code: wire.PData, DataLen: 512}, mem[:512], i+1)
		a.link.Send(wire.Control, &wire.Packet{Code: wire.PWriteAck}, nil, 0)
	}
	run(t, r, func() bool { return len(a.sent) == 32 })
	if n := r.Stats().SQEs - before.SQEs; n != 2 {
		t.Errorf("%d submissions for 64 packets on two streams", n)
	}
	if n := a.link.send[1].msg.Hdr.Iovlen; n != 1 {
		t.Errorf("32 acknowledgements in %d iovecs", n)
	}
	finish(t, r, a)
}
