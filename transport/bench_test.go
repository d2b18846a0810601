package transport

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/ublk/uring"
)

// sink is an owner that counts, and acknowledges each P_DATA.
type sink struct {
	*pool
	packets, sent int
	ack           bool
	down          bool
}

func (s *sink) Packet(l *Link, _ wire.Stream, p *wire.Packet, buf uint32) {
	s.packets++
	if buf != 0 {
		s.Put(buf)
	}
	if s.ack && p.Code == wire.PData {
		l.Send(wire.Control, &wire.Packet{Code: wire.PWriteAck, Sector: p.Sector, BlockID: p.BlockID, Size: p.DataLen, Seq: 1}, nil, 0)
	}
}

func (s *sink) Sent(*Link, uint64)      { s.sent++ }
func (s *sink) Down(*Link, Down, error) { s.down = true }

// rig is two Links on one ring, over loopback: a writes, b acknowledges.
type rig struct {
	ring   *uring.Ring
	la, lb *Link
	a, b   sink
	mem    []byte
	block  wire.Packet
}

func newRig(t testing.TB, size int, alg string) *rig { return newRigOn(t, size, alg, tcpStreams) }

func newRigOn(t testing.TB, size int, alg string, streams connect) *rig {
	g := &rig{ring: newRing(t), mem: newMem(t, 1<<20).Bytes()[:size]}
	g.a.pool, g.b.pool, g.b.ack = newPool(t, 1), newPool(t, 1), true
	fa, fb := streams(t)
	g.la, g.lb = New(g.ring, &g.a, &g.a, withCiphers(Options{}, fa)), New(g.ring, &g.b, &g.b, withCiphers(Options{}, fb))
	for l, fds := range map[*Link][2]int{g.la: fa, g.lb: fb} {
		if err := l.Start(fds[0], fds[1], level101); err != nil {
			t.Fatal(err)
		}
	}
	g.block = wire.Packet{Code: wire.PData, Flags: wire.DPSendWriteAck, DataLen: uint32(size)}
	g.la.Send(wire.Data, &wire.Packet{Code: wire.PProtocol, Protocol: &wire.Protocol{IntegrityAlg: alg}}, nil, 0)
	t.Cleanup(g.end)
	return g
}

// write has n blocks written and acknowledged, all at once.
func (g *rig) write(n int) {
	want := g.a.packets + n
	for i := range n {
		g.la.Send(wire.Data, &g.block, g.mem, uint64(i+1))
	}
	for g.a.packets < want {
		g.turn()
	}
}

func (g *rig) turn() {
	if err := g.ring.SubmitAndWait(1, -1); err != nil {
		panic(err)
	}
	g.ring.Dispatch()
}

func (g *rig) end() {
	g.la.Drop("end of test")
	g.lb.Drop("end of test")
	for !g.a.down || !g.b.down {
		g.turn()
	}
}

func TestNoAllocation(t *testing.T) {
	for _, alg := range []string{"", "crc32c", "sha256"} {
		for _, size := range []int{4096, 128 << 10} {
			g := newRig(t, size, alg)
			g.write(32)
			if n := testing.AllocsPerRun(50, func() { g.write(32) }); n != 0 {
				t.Errorf("integrity %q, %d bytes: %v allocations for 32 writes", alg, size, n)
			}
		}
	}
}

// BenchmarkWrite is a write and its acknowledgement, with both nodes on one
// thread: the packets of depth writes under way at a time.
func BenchmarkWrite(b *testing.B) { benchmarkWrite(b, tcpStreams) }

// BenchmarkEncryptedWrite is the same where the Links encrypt.
func BenchmarkEncryptedWrite(b *testing.B) {
	benchmarkWrite(b, func(t testing.TB) (x, y [2]int) {
		x, y = tcpStreams(t)
		giveCiphers(t, x, y)
		return x, y
	})
}

func benchmarkWrite(b *testing.B, streams connect) {
	for _, size := range []int{4 << 10, 128 << 10, 1 << 20} {
		for _, depth := range []int{1, 32} {
			b.Run(fmt.Sprintf("%dKiB/depth%d", size>>10, depth), func(b *testing.B) {
				g := newRigOn(b, size, "", streams)
				g.write(depth)
				before := g.ring.Stats()
				b.SetBytes(int64(size * depth))
				b.ReportAllocs()
				n := 0
				for b.Loop() {
					g.write(depth)
					n += depth
				}
				now := g.ring.Stats()
				b.ReportMetric(float64(now.Enters-before.Enters)/float64(n), "enters/write")
				b.ReportMetric(float64(now.SQEs-before.SQEs)/float64(n), "sqes/write")
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(n), "ns/write")
			})
		}
	}
}
