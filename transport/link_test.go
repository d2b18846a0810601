package transport

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
	"golang.org/x/sys/unix"
)

// traffic is packets of all shapes with their payloads, drawn from a seed.
type traffic struct {
	rnd *rand.Rand
	mem []byte // of payloads
}

func newTraffic(t testing.TB, seed uint64) *traffic {
	tr := &traffic{rnd: rand.New(rand.NewPCG(seed, 1)), mem: newMem(t, 4<<20).Bytes()}
	for i := range tr.mem {
		tr.mem[i] = byte(tr.rnd.Uint32())
	}
	return tr
}

// sizes of bulk data: none that crosses a boundary of the receiver is left out.
var sizes = []int{512, 4096, 4096, 4096, 8192, direct, direct + 512, large - 512, large, 128 << 10, 255 * 512, 1 << 20}

func (tr *traffic) draw() got {
	p := wire.Packet{Volume: uint16(tr.rnd.IntN(3)), Sector: unit.Sector(tr.rnd.Uint64() >> 16), BlockID: tr.rnd.Uint64(), Seq: tr.rnd.Uint32()}
	g := got{stream: wire.Data}
	switch tr.rnd.IntN(8) {
	case 0:
		p = wire.Packet{Code: wire.PBarrier, Volume: wire.VolumeNone, Barrier: tr.rnd.Uint32()}
	case 1:
		p.Code, p.Size, p.Seq = wire.PRSDataRequest, 4096, 0
	case 2:
		p = wire.Packet{Code: wire.PBitmap, Bytes: tr.mem[tr.rnd.IntN(1<<20):][:8*tr.rnd.IntN(511)]}
		if len(p.Bytes) == 0 {
			p.Bytes = nil
		}
	case 3, 4:
		p.Code, p.Size, g.stream = wire.PWriteAck, 4096, wire.Control
	default:
		p.Code, p.Flags = wire.PData, wire.DPSendWriteAck
		n := sizes[tr.rnd.IntN(len(sizes))]
		g.data = tr.mem[tr.rnd.IntN(3<<20):][:n]
		p.DataLen = uint32(n)
	}
	g.packet = p
	return g
}

// by returns the packets of one stream.
func by(all []got, s wire.Stream) (some []got) {
	for _, g := range all {
		if g.stream == s {
			g.packet.Digest = nil
			some = append(some, g)
		}
	}
	return some
}

func same(t *testing.T, have, want []got) {
	t.Helper()
	for _, s := range []wire.Stream{wire.Data, wire.Control} {
		h, w := by(have, s), by(want, s)
		for i := range min(len(h), len(w)) {
			if !bytes.Equal(h[i].data, w[i].data) {
				t.Fatalf("%v packet %d of %v: data differ", s, i, &w[i])
			}
			if d := cmp.Diff(w[i].packet, h[i].packet); d != "" {
				t.Fatalf("%v packet %d: %s", s, i, d)
			}
		}
		if len(h) != len(w) {
			t.Fatalf("%d of %d packets on the %v stream", len(h), len(w), s)
		}
	}
}

// Two Links talk to each other with all kinds of packets, both ways, while one
// of them is paused, or out of buffers, now and then.
func TestTraffic(t *testing.T) {
	for _, alg := range []string{"", "crc32c", "sha256"} {
		t.Run("integrity "+alg, func(t *testing.T) { trafficTest(t, alg, streams) })
	}
	t.Run("encrypted", func(t *testing.T) { trafficTest(t, "", encryptedStreams) })
}

func trafficTest(t *testing.T, alg string, streams connect) {
	r := newRing(t)
	fa, fb := streams(t)
	a, b := start(t, r, fa, 4, Options{RecvBatch: 7}), start(t, r, fb, 1, Options{})
	b.keep = true
	tr := newTraffic(t, 42)
	var fromA, fromB []got
	var cookies uint64
	send := func(e *end, out *[]got, g got) {
		*out = append(*out, g)
		cookies++
		e.link.Send(g.stream, &g.packet, g.data, cookies)
	}
	proto := got{stream: wire.Data, packet: wire.Packet{Code: wire.PProtocol, Volume: wire.VolumeNone, Protocol: &wire.Protocol{Protocol: wire.ProtocolC, IntegrityAlg: alg}}}
	send(a, &fromA, proto)
	send(b, &fromB, proto)
	for round := range 300 {
		for range tr.rnd.IntN(6) {
			send(a, &fromA, tr.draw())
			send(b, &fromB, tr.draw())
		}
		if round%10 == 0 {
			a.link.Pause()
		}
		if err := r.SubmitAndWait(1, time.Millisecond); err != nil {
			t.Fatal(err)
		}
		r.Dispatch()
		a.link.Resume()
		resume(b)
	}
	run(t, r, func() bool {
		resume(b)
		return len(a.got) == len(fromB) && len(b.got) == len(fromA) && uint64(len(a.sent)+len(b.sent)) == cookies
	})
	same(t, b.got, fromA)
	same(t, a.got, fromB)
	b.keep = false
	if len(b.pool.free) == 0 {
		b.pool.Put(1)
	}
	finish(t, r, a, b)
	expectDown(t, a, DownDropped, "end of test")
}

// resume gives the only buffer back, if it is out.
func resume(e *end) {
	if len(e.pool.free) == 0 && e.link.paused {
		e.pool.Put(1)
		e.link.Resume()
	}
}

// A peer whose bytes come one by one, or all at once.
func TestDribble(t *testing.T) {
	r := newRing(t)
	tr := newTraffic(t, 7)
	var want []got
	var bytesOf [2][]byte
	for range 40 {
		g := tr.draw()
		if len(g.data) > 8192 {
			continue
		}
		want = append(want, g)
		i := index(g.stream)
		bytesOf[i] = append(g.packet.Append(bytesOf[i], level101), g.data...)
	}
	for _, chunk := range []int{1, 7, 1000, 1 << 20} {
		fa, fb := streams(t)
		a := start(t, r, fa, 2, Options{})
		left := bytesOf
		for len(a.got) < len(want) {
			for i := range left {
				left[i] = left[i][dribble(t, fb[i], left[i][:min(chunk, len(left[i]))]):]
			}
			if err := r.SubmitAndWait(1, time.Second); err != nil {
				t.Fatal(err)
			}
			r.Dispatch()
		}
		same(t, a.got, want)
		unix.Close(fb[0])
		run(t, r, func() bool { return len(a.downs) > 0 })
		expectDown(t, a, DownEOF, "peer closed the data stream")
		unix.Close(fb[1])
		finish(t, r, a)
	}
}

// dribble writes what the socket takes of b.
func dribble(t *testing.T, fd int, b []byte) int {
	t.Helper()
	if len(b) == 0 {
		return 0
	}
	n, err := unix.Write(fd, b)
	if err == unix.EAGAIN {
		return 0
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}
