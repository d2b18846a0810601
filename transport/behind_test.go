package transport

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/transport/wire"
)

// writesOf is a stream of writes of these sizes, and their data. 0 stands for a barrier.
func writesOf(rnd *rand.Rand, sizes []uint32) (stream []byte, data [][]byte) {
	for _, size := range sizes {
		p, b := wire.Packet{Code: wire.PBarrier}, make([]byte, size)
		if size != 0 {
			p = wire.Packet{Code: wire.PData, DataLen: size}
		}
		for i := range b {
			b[i] = byte(rnd.Uint32())
		}
		stream, data = append(p.Append(stream, level101), b...), append(data, b)
	}
	return stream, data
}

// takes has the Link receive a stream that comes in pieces, and compares what it tells.
func (a *acker) takes(stream []byte, data [][]byte, piece func() int) {
	a.t.Helper()
	if err := unix.SetsockoptInt(a.peer[0], unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 2*len(stream)); err != nil {
		a.t.Skipf("a socket that holds %d bytes needs root: %v", len(stream), err)
	}
	for len(stream) > 0 {
		n, err := unix.Write(a.peer[0], stream[:min(piece(), len(stream))])
		if err != nil {
			a.t.Fatal(err)
		}
		stream = stream[n:]
		a.untilAsleep()
	}
	if len(a.got) != len(data) {
		a.t.Fatalf("%d of %d packets came", len(a.got), len(data))
	}
	for i := range data {
		if !bytes.Equal(a.got[i].data, data[i]) {
			a.t.Errorf("packet %d has other data than were sent", i)
		}
	}
}

// Large writes that wait in the socket take one receive each, also with tails and barriers between them.
func TestBehind_OneReceiveForAWrite(t *testing.T) {
	var sizes []uint32
	for range 8 {
		sizes = append(sizes, large, 2*large, large/2, large, 0)
	}
	a := newAcker(t).withoutReadingAhead()
	stream, data := writesOf(rand.New(rand.NewPCG(1, 0)), sizes)
	a.takes(stream, data, func() int { return len(stream) })
	if got, want := a.link.read[0].received, uint32(4*8+2); got > want {
		t.Errorf("%d receives, want %d at most", got, want)
	}
}

// No write waits for a header after it, wherever the stream pauses.
func TestBehind_AnyPieces(t *testing.T) {
	for seed := range uint64(20) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		sizes := make([]uint32, 30)
		for i := range sizes {
			sizes[i] = []uint32{0, 512, direct, direct + 512, large, large, large, 2 * large}[rnd.IntN(8)]
		}
		t.Run("", func(t *testing.T) {
			stream, data := writesOf(rnd, sizes)
			newAcker(t).takes(stream, data, func() int { return 1 + rnd.IntN([]int{100, large, 6 * large}[rnd.IntN(3)]) })
		})
	}
}
