package wire

import (
	"encoding/binary"
	"math/bits"

	"github.com/urbd/urbd/replication/unit"
)

// This file has DRBD's run-length encoding of a bitmap, the body of a P_COMPRESSED_BITMAP. Runs of clear and of set
// bits alternate, and the length of each is a variable-length integer (VLI) in a stream of bits. bitmap.go calls it for
// each packet.

// BitSource is a bitmap that can be asked for its runs.
type BitSource interface {
	// NextSet returns the first set bit at or behind from, and any number not
	// below the length of the bitmap if there is none.
	NextSet(from unit.Bit) unit.Bit
	// NextClear returns the first clear bit in the same way.
	NextClear(from unit.Bit) unit.Bit
}

// BitSink is a bitmap that received bits are merged into.
type BitSink interface {
	// SetBits sets the bits of the half-open range [from, end).
	SetBits(from, end unit.Bit)
}

// The first byte of a P_COMPRESSED_BITMAP, struct p_compressed_bm.
const (
	rleCodeMask = 0x0f // enum drbd_bitmap_code
	rleVLIBits  = 0x02 // RLE_VLI_Bits, the only one there is
	rlePadShift = 4    // three bits: unused bits in the last byte of code
	rlePadMask  = 0x07
	rleFirstSet = 0x80 // the first run is one of set bits
)

// vliLevel is one line of the table of run lengths, drbd_vli.h: prefix stands in
// the low bits, the rest of total holds run-first.
type vliLevel struct {
	first      uint64
	prefix     uint8
	prefixBits uint8
	total      uint8
}

var vliLevels = [...]vliLevel{
	{1, 0x00, 1, 2},
	{3, 0x01, 2, 3},
	{5, 0x03, 3, 5},
	{9, 0x07, 4, 7},
	{17, 0x0f, 5, 10},
	{49, 0x1f, 6, 14},
	{305, 0x3f, 8, 21},
	{8497, 0x7f, 8, 29},
	{2105649, 0xbf, 8, 42},
	{0x400202131, 0xff, 8, 64},
}

// vliFor returns the level of a run of n bits, n > 0.
func vliFor(n uint64) *vliLevel {
	i := len(vliLevels) - 1
	for n < vliLevels[i].first {
		i--
	}
	return &vliLevels[i]
}

// vliOf returns the level of the code in the low bits of v.
func vliOf(v uint64) *vliLevel {
	ones := bits.TrailingZeros64(^v)
	switch {
	case ones < 6:
		return &vliLevels[ones]
	case ones >= 8:
		return &vliLevels[9]
	case ones == 7:
		return &vliLevels[7]
	case v&0x80 == 0:
		return &vliLevels[6]
	}
	return &vliLevels[8]
}

func (v *vliLevel) encode(n uint64) uint64 { return (n-v.first)<<v.prefixBits | uint64(v.prefix) }

func (v *vliLevel) decode(code uint64) uint64 {
	return code<<(64-v.total)>>(64-v.total+v.prefixBits) + v.first
}

// EncodeRLE appends the body of a P_COMPRESSED_BITMAP with the bits of src from
// the given one on, of n in all, and returns the position behind them. The body
// has at most room bytes, Level.BitmapChunk.
//
// ok is false if the code would be longer than the bits it stands for; then b
// comes back as it was and a plain chunk has to be sent instead, beginning at
// the 64-bit word that holds from. Mirrors fill_bitmap_rle_bits.
func EncodeRLE(b []byte, src BitSource, from, n unit.Bit, room int) (out []byte, next unit.Bit, ok bool) {
	start, used := len(b), 0
	set := src.NextSet(from) == from
	out = append(b, rleVLIBits|boolByte(set)<<7)
	for next = from; next < n; set = !set {
		end := runEnd(src, next, n, set)
		v := vliFor(uint64(end - next))
		if used+int(v.total) > 8*(room-1) {
			break
		}
		out = appendBits(out, used, v.encode(uint64(end-next)), int(v.total))
		used += int(v.total)
		next = end
	}
	code := len(out) - start - 1
	if uint64(next-from) < uint64(8*code) || code == 0 {
		return b, from, false
	}
	out[start] |= byte(8*code-used) << rlePadShift
	return out, next, true
}

// runEnd returns the end of the run of equal bits at from, at most n.
func runEnd(src BitSource, from, n unit.Bit, set bool) unit.Bit {
	if set {
		return min(src.NextClear(from), n)
	}
	return min(src.NextSet(from), n)
}

// appendBits appends the low n bits of code to b, whose last byte is full up to
// bit used&7.
func appendBits(b []byte, used int, code uint64, n int) []byte {
	for n > 0 {
		off := used & 7
		if off == 0 {
			b = append(b, 0)
		}
		b[len(b)-1] |= byte(code << off)
		step := 8 - off
		code >>= step
		used += step
		n -= step
	}
	return b
}

// DecodeRLE merges the body of a P_COMPRESSED_BITMAP into dst, a bitmap of n
// bits, from the given position on, and returns the position behind it. A run of
// clear bits may point past the end, which nodes with a coarser bitmap do; a run
// of set bits may not. Mirrors recv_bm_rle_bits.
func DecodeRLE(body []byte, dst BitSink, from, n unit.Bit) (next unit.Bit, err error) {
	if len(body) < 2 || body[0]&rleCodeMask != rleVLIBits {
		return from, malformed(PCompressedBitmap, "body of %d bytes without a known encoding", len(body))
	}
	set, code := body[0]&rleFirstSet != 0, body[1:]
	left := 8*len(code) - int(body[0]>>rlePadShift&rlePadMask)
	for used := 0; left > 0; set = !set {
		ahead := peekBits(code, used, left)
		v := vliOf(ahead)
		if int(v.total) > left {
			return from, malformed(PCompressedBitmap, "code ends within a run, %d of %d bits are there", left, v.total)
		}
		run := unit.Bit(v.decode(ahead))
		if set && run > n-from {
			return from, malformed(PCompressedBitmap, "sets %d bits from %d on, there are %d", run, from, n)
		}
		run = min(run, n-from)
		if set {
			dst.SetBits(from, from+run)
		}
		from += run
		used += int(v.total)
		left -= int(v.total)
	}
	return from, nil
}

// peekBits returns up to 64 bits of code from bit pos on, zeros behind the left
// ones that are valid.
func peekBits(code []byte, pos, left int) uint64 {
	var v uint64
	i, off := pos/8, pos%8
	if i+9 <= len(code) {
		v = binary.LittleEndian.Uint64(code[i:])>>off | uint64(code[i+8])<<(64-off)
	} else {
		for j, c := range code[i:] {
			v |= shift(uint64(c), 8*j-off)
		}
	}
	if left < 64 {
		v &= 1<<left - 1
	}
	return v
}

// shift moves v to the left, or to the right if n is negative.
func shift(v uint64, n int) uint64 {
	if n < 0 {
		return v >> -n
	}
	return v << n
}
