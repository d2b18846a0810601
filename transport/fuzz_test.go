package transport

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/urbd/urbd/transport/wire"
)

// heap is Buffers that count.
type heap struct {
	t     testing.TB
	out   map[uint32]int
	last  uint32
	limit int
}

func (h *heap) Get(n uint32) (uint32, []byte, bool) {
	if n == 0 || n > wire.MaxBioSize {
		h.t.Fatalf("buffer of %d bytes", n)
	}
	if len(h.out) == h.limit {
		return 0, nil, false
	}
	h.last++
	h.out[h.last] = int(n)
	return h.last, make([]byte, n), true
}

func (h *heap) Put(id uint32) {
	if h.out[id] == 0 {
		h.t.Fatalf("buffer %d is not out", id)
	}
	delete(h.out, id)
}

// FuzzParser feeds what a peer may send, in pieces of any size, to the parser
// of either stream: packets or an error, never more than one buffer at a time.
func FuzzParser(f *testing.F) {
	for seed := range uint64(4) {
		tr := newTraffic(f, seed)
		var b [2][]byte
		for range 6 {
			if g := tr.draw(); len(g.data) <= 8192 {
				b[index(g.stream)] = append(g.packet.Append(b[index(g.stream)], level101), g.data...)
			}
		}
		f.Add(uint64(7), seed, b[0]) // level 101
		f.Add(uint64(6), seed, b[1])
	}
	f.Fuzz(func(t *testing.T, shape, seed uint64, in []byte) {
		h := &heap{t: t, out: map[uint32]int{}, limit: 1}
		q := &parser{stream: wire.Data, level: wire.Level{Version: []uint32{90, 95, 100, 101, 118, 124}[shape>>1%6], Features: uint32(shape >> 8)},
			buffers: h, buf: make([]byte, 4*wire.MaxPacket)}
		if shape&1 == 0 {
			q.stream = wire.Control
		}
		if shape>>4&1 != 0 {
			if err := q.integrity(wire.PProtocol, "crc32c"); err != nil {
				t.Fatal(err)
			}
		}
		feed(t, q, h, rand.New(rand.NewPCG(seed, 0)), in)
		q.drop()
		if len(h.out) != 0 {
			t.Fatalf("%d buffers are out", len(h.out))
		}
	})
}

func feed(t *testing.T, q *parser, h *heap, rnd *rand.Rand, in []byte) {
	for {
		v, err := q.next()
		switch {
		case err != nil:
			if bad := (*wire.Error)(nil); !errors.As(err, &bad) {
				t.Fatalf("%T: %v", err, err)
			}
			return
		case v == ready:
			if id := q.take(); id != 0 {
				if h.out[id] != int(q.pkt.DataLen) {
					t.Fatalf("%v with %d bytes in a buffer of %d", q.pkt.Code, q.pkt.DataLen, h.out[id])
				}
				h.Put(id)
			} else if q.pkt.DataLen != 0 {
				t.Fatalf("%v without its data", q.pkt.Code)
			}
		case v == starved:
			t.Fatal("no buffer, although all are free")
		default:
			b, _ := q.room()
			if len(b) == 0 {
				t.Fatal("no room")
			}
			if len(in) == 0 {
				return
			}
			n := copy(b[:1+rnd.IntN(len(b))], in)
			if q.into && n == len(b) {
				n += copy(q.beyond()[:rnd.IntN(peekBytes+1)], in[n:])
			}
			in = in[n:]
			q.filled(n)
		}
	}
}
