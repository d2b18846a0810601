package wire

import (
	"math/big"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/urbd/urbd/replication/unit"
)

// runList is a bitmap as its runs, the first one clear, so that runs of any
// length cost nothing.
type runList []unit.Bit // where each run ends

func (r runList) NextSet(from unit.Bit) unit.Bit   { return r.next(from, 1) }
func (r runList) NextClear(from unit.Bit) unit.Bit { return r.next(from, 0) }

func (r runList) next(from unit.Bit, parity int) unit.Bit {
	start := unit.Bit(0)
	for i, end := range r {
		if i%2 == parity && end > from {
			return max(from, start)
		}
		start = end
	}
	return start
}

// spans collects what a decoder sets, as pairs of first and end.
type spans []unit.Bit

func (s *spans) SetBits(from, end unit.Bit) { *s = append(*s, from, end) }

// naiveRLE encodes runs with a big integer, after the table as it is written
// down: total bits, prefix, prefix bits, first run.
func naiveRLE(runs []uint64, set bool) []byte {
	levels := []struct {
		total, prefix, prefixBits int
		first, last               uint64
	}{
		{2, 0, 1, 1, 2}, {3, 1, 2, 3, 4}, {5, 3, 3, 5, 8}, {7, 7, 4, 9, 16}, {10, 15, 5, 17, 48},
		{14, 31, 6, 49, 304}, {21, 63, 8, 305, 8496}, {29, 127, 8, 8497, 2105648},
		{42, 191, 8, 2105649, 0x400202130}, {64, 255, 8, 0x400202131, 0x100000400202130},
	}
	sum, used := new(big.Int), 0
	for _, run := range runs {
		for _, v := range levels {
			if run >= v.first && run <= v.last {
				code := new(big.Int).SetUint64((run-v.first)<<v.prefixBits | uint64(v.prefix))
				sum.Or(sum, code.Lsh(code, uint(used)))
				used += v.total
			}
		}
	}
	code := make([]byte, (used+7)/8)
	sum.FillBytes(code)
	slices.Reverse(code) // little endian
	head := byte(2 | (8*len(code)-used)<<4)
	if set {
		head |= 0x80
	}
	return append([]byte{head}, code...)
}

func TestRLEAgainstNaive(t *testing.T) {
	length := rapid.OneOf(rapid.Uint64Range(8, 400), rapid.Uint64Range(8, 3_000_000), rapid.Uint64Range(8, 0x100000400202130),
		rapid.SampledFrom([]uint64{8, 9, 16, 17, 48, 49, 304, 305, 8496, 8497, 2105648, 2105649, 0x400202130, 0x400202131, 0x100000400202130}))
	rapid.Check(t, func(t *rapid.T) {
		runs := rapid.SliceOfN(length, 1, 20).Draw(t, "runs")
		set := rapid.Bool().Draw(t, "first set")
		var bitmap runList
		if set {
			bitmap = append(bitmap, 0)
		}
		var want spans
		n := unit.Bit(0)
		for i, run := range runs {
			if set == (i%2 == 0) {
				want.SetBits(n, n+unit.Bit(run))
			}
			n += unit.Bit(run)
			bitmap = append(bitmap, n)
		}
		body, next, ok := EncodeRLE([]byte("head"), bitmap, 0, n, MaxPacket)
		if !ok || next != n || !slices.Equal(body[4:], naiveRLE(runs, set)) {
			t.Fatalf("EncodeRLE(%v) = %x, %d, %v; want %x, %d", runs, body[4:], next, ok, naiveRLE(runs, set), n)
		}
		var got spans
		if next, err := DecodeRLE(body[4:], &got, 0, n); err != nil || next != n || !slices.Equal(got, want) {
			t.Fatalf("DecodeRLE = %v, %d, %v; want %v, %d", got, next, err, want, n)
		}
	})
}

// TestBitmapTransfer sends bitmaps of any look, in chunks as small as they get,
// and compares what arrives bit by bit.
func TestBitmapTransfer(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		src := drawBitset(t)
		n := unit.Bit(len(src.bits))
		l := Level{Version: rapid.SampledFrom([]uint32{89, 94, 101, 124}).Draw(t, "version")}
		s := NewBitmapSender(n, rapid.Bool().Draw(t, "use-rle"), l)
		r, dst := NewBitmapReceiver(n, l), newBitset(n)
		buf := make([]byte, 0, l.BitmapChunk())
		done, p := false, Packet{}
		for s.Next(&p, src, buf) {
			if done || cap(p.Bytes) > cap(buf) {
				t.Fatalf("%v of %d bytes, complete before: %v", p.Code, len(p.Bytes), done)
			}
			got := decodeBack(t, p.Append(nil, l), l, Data)
			var err error
			if done, err = r.Take(&got, dst); err != nil {
				t.Fatal(err)
			}
		}
		if !done || !dst.equal(src.bits) {
			t.Fatalf("complete: %v, equal: %v", done, dst.equal(src.bits))
		}
	})
}

// drawBitset draws stretches of dense noise, of alternating bits and of long runs.
func drawBitset(t *rapid.T) *bitset {
	s := &bitset{}
	for range rapid.IntRange(1, 6).Draw(t, "stretches") {
		n := rapid.IntRange(1, 40_000).Draw(t, "length")
		kind := rapid.IntRange(0, 3).Draw(t, "kind")
		x := rapid.Uint32().Draw(t, "seed")
		for i := range n {
			x = x*1664525 + 1013904223
			s.bits = append(s.bits, kind == 1 || kind == 2 && i%2 == 0 || kind == 3 && x>>30 == 0)
		}
	}
	return s
}

func TestDecodeRLERefuses(t *testing.T) {
	for _, v := range []struct {
		why  string
		body []byte
		n    unit.Bit
	}{
		{"no code", []byte{0x02}, 100},
		{"other encoding", []byte{0x03, 0}, 100},
		{"code cut short", []byte{0x02, 0xff}, 100},
		{"less than a code", []byte{0x72, 0x00}, 100},
		{"set run past the end", naiveRLE([]uint64{90, 11}, false), 100},
		{"long set run", naiveRLE([]uint64{1 << 50}, true), 100},
	} {
		if next, err := DecodeRLE(v.body, &spans{}, 0, v.n); err == nil {
			t.Errorf("%s: DecodeRLE = %d, nil", v.why, next)
		}
	}
	var got spans
	next, err := DecodeRLE(naiveRLE([]uint64{90, 10, 60}, false), &got, 0, 100)
	if next != 100 || err != nil || !slices.Equal(got, spans{90, 100}) {
		t.Errorf("clear run past the end: %v, %d, %v", got, next, err)
	}
}

func TestBitmapReceiverRefuses(t *testing.T) {
	for _, bytes := range []int{0, 8, 4072} {
		r := NewBitmapReceiver(100_000, level101)
		if _, err := r.Take(&Packet{Code: PBitmap, Bytes: make([]byte, bytes)}, &spans{}); err == nil {
			t.Errorf("a first chunk of %d bytes is taken", bytes)
		}
	}
	r := NewBitmapReceiver(4, level101) // one word, and bits behind the end
	var got spans
	done, err := r.Take(&Packet{Code: PBitmap, Bytes: counting(8)[1:][:7:7]}, &got)
	if err == nil || done {
		t.Errorf("seven bytes: %v, %v", done, err)
	}
	done, err = r.Take(&Packet{Code: PBitmap, Bytes: []byte{0xfe, 1, 1, 1, 1, 1, 1, 1}}, &got)
	if err != nil || done || !slices.Equal(got, spans{1, 4}) {
		t.Errorf("surplus bits: %v, %v, %v", got, done, err)
	}
	if done, err = r.Take(&Packet{Code: PBitmap}, &got); err != nil || !done {
		t.Errorf("empty end: %v, %v", done, err)
	}
}
