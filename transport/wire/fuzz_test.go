package wire

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/urbd/urbd/replication/unit"
)

// fuzzLevel makes a level that a connection may have from any two numbers.
func fuzzLevel(version uint8, features uint16, digest uint8) Level {
	return Level{Version: uint32(version), Features: uint32(features), DigestLen: int(digest % (MaxDigest + 1))}
}

func addGolden(f *testing.F, add func(g golden)) {
	seen := map[string]bool{}
	for _, g := range loadGolden(f, "wire-*.jsonl") {
		if !seen[g.Name] {
			seen[g.Name] = true
			add(g)
		}
	}
}

func FuzzDecodeHeader(f *testing.F) {
	addGolden(f, func(g golden) { f.Add(g.bytes[:min(16, len(g.bytes))], uint8(g.Proto), g.Stream == "control") })
	f.Fuzz(func(t *testing.T, b []byte, version uint8, control bool) {
		l, s := Level{Version: uint32(version)}, Data
		if control {
			s = Control
		}
		h, err := DecodeHeader(b, l, s)
		var e *Error
		if err != nil {
			if err != ErrShort && !errors.As(err, &e) {
				t.Fatalf("%v is neither ErrShort nor an *Error", err)
			}
			return
		}
		if int(h.Len) > len(b) || h.Len == header100Len && h.Volume != be.Uint16(b[4:]) || h.Len != header100Len && h.Volume != 0 {
			t.Fatalf("%x: %+v", b, h)
		}
		if n, err := l.FixedLen(h); err == nil && (n > MaxPacket-int(h.Len) || n > int(h.Length)) {
			t.Fatalf("%+v needs %d bytes", h, n)
		}
	})
}

// FuzzDecode decodes any body, encodes what came out and decodes that: the two
// values must be equal.
func FuzzDecode(f *testing.F) {
	addGolden(f, func(g golden) {
		if _, body, _, err := g.split(); err == nil {
			p := decodeOne(f, g.where, g.bytes, g.level, g.stream())
			f.Add(uint16(p.Code), uint16(p.Volume), p.DataLen, uint8(g.Proto), uint16(g.level.Features), uint8(g.level.DigestLen), body)
		}
	})
	f.Fuzz(func(t *testing.T, code, volume uint16, bulk uint32, version uint8, features uint16, digest uint8, body []byte) {
		r := rowOf(Code(code))
		if r == nil || len(body) > MaxPacket {
			return
		}
		l := fuzzLevel(version, features, digest)
		h := Header{Code: Code(code), Volume: volume, Length: uint32(len(body)), Stream: streamOf(Code(code))}
		if r.Layout == layoutData {
			h.Length += bulk % (MaxBioSize + 1)
		}
		if n, err := l.FixedLen(h); err != nil || n > len(body) {
			return
		}
		var first Packet
		if err := Decode(h, body, l, &first); err != nil {
			if _, ok := errors.AsType[*Error](err); !ok {
				t.Fatalf("%v is no *Error", err)
			}
			return
		}
		b := first.Append(nil, l)
		h2 := h
		h2.Length = uint32(len(b)-l.headerLen(h.Code)) + first.DataLen
		var second Packet
		if err := Decode(h2, b[l.headerLen(h.Code):], l, &second); err != nil {
			t.Fatalf("%+v encodes to %x: %v", first, b, err)
		}
		if !cmp.Equal(first, second) {
			t.Fatalf("%x: %s", b, cmp.Diff(first, second))
		}
	})
}

// FuzzRLE decodes any code. What it accepts must, encoded again, have the same
// bits, and go through a naive decoder alike.
func FuzzRLE(f *testing.F) {
	addGolden(f, func(g golden) {
		if g.Name == "P_COMPRESSED_BITMAP" {
			f.Add(g.bytes[header100Len:], uint16(4086), uint16(0))
		}
	})
	for name, b := range loadConstructed(f) {
		if name == "V18" || name == "V19" {
			f.Add(b[header100Len:], uint16(65535), uint16(100))
		}
	}
	f.Fuzz(func(t *testing.T, body []byte, length, from uint16) {
		n, start := unit.Bit(length), unit.Bit(min(from, length))
		got := newBitset(n)
		next, err := DecodeRLE(body, got, start, n)
		var e *Error
		if err != nil && !errors.As(err, &e) {
			t.Fatalf("%v is no *Error", err)
		}
		if next < start || next > n {
			t.Fatalf("position %d, began at %d of %d", next, start, n)
		}
		if err != nil || next == start {
			return
		}
		if !slices.Equal(got.bits, naiveDecode(body, start, n)) {
			t.Fatalf("%x gives other bits than one bit at a time", body)
		}
		checkEncodeRLE(t, got, start, next)
	})
}

// checkEncodeRLE encodes the bits [from, n) of src, which may take plain chunks,
// and compares what arrives.
func checkEncodeRLE(t *testing.T, src *bitset, from, n unit.Bit) {
	dst := newBitset(unit.Bit(len(src.bits)))
	for from < n {
		body, next, ok := EncodeRLE(nil, src, from, n, 64)
		if !ok {
			return // plain would be shorter
		}
		if back, err := DecodeRLE(body, dst, from, n); err != nil || back != next || len(body) > 64 {
			t.Fatalf("%x for bits %d to %d: back %d, %v", body, from, next, back, err)
		}
		from = next
	}
	if !dst.equal(src.bits) {
		t.Fatal("other bits arrive")
	}
}

// naiveDecode is DecodeRLE one bit at a time, without its checks.
func naiveDecode(body []byte, at, n unit.Bit) []bool {
	out := make([]bool, n)
	left := 8*(len(body)-1) - int(body[0]>>4&7)
	bit := func(i int) uint64 { return uint64(body[1+i/8] >> (i % 8) & 1) }
	set := body[0]&0x80 != 0
	for pos := 0; pos < left; set = !set {
		v := levelByBits(bit, pos, left)
		var data uint64
		for i := int(v.prefixBits); i < int(v.total); i++ {
			data |= bit(pos+i) << (i - int(v.prefixBits))
		}
		for end := at + unit.Bit(v.first+data); at < end && at < n; at++ {
			out[at] = set
		}
		pos += int(v.total)
	}
	return out
}

// levelByBits compares the bits at pos with every prefix.
func levelByBits(bit func(int) uint64, pos, left int) vliLevel {
	for _, v := range vliLevels {
		same := true
		for i := range int(v.prefixBits) {
			same = same && pos+i < left && bit(pos+i) == uint64(v.prefix>>i&1)
		}
		if same {
			return v
		}
	}
	panic("no level")
}

// TestStreamOfBytes cuts a stream of packets at every byte: a header is either
// short or the one that is there.
func TestStreamOfBytes(t *testing.T) {
	for _, g := range loadGolden(t, "wire-84.jsonl") {
		whole, err := DecodeHeader(g.bytes, g.level, g.stream())
		if err != nil {
			t.Fatal(err)
		}
		for n := range min(len(g.bytes), 17) {
			h, err := DecodeHeader(bytes.Clone(g.bytes[:n]), g.level, g.stream())
			if short := n < int(whole.Len); short != (err == ErrShort) || !short && h != whole {
				t.Errorf("%s: first %d bytes: %+v, %v", g.where, n, h, err)
			}
		}
	}
}
