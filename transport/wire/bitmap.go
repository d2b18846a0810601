package wire

import (
	"encoding/binary"
	"math/bits"

	"github.com/urbd/urbd/replication/unit"
)

// This file sends and receives a whole out-of-sync bitmap, as two nodes do before a resync. The bitmap travels in
// order, as a series of packets. Each is either a P_COMPRESSED_BITMAP with run lengths (rle.go), or, where those would
// be longer, a P_BITMAP with a plain chunk of 64-bit words. If the last packet was plain, an empty P_BITMAP ends the
// series.

const (
	wordBits  = 64
	wordBytes = 8
)

// BitmapSender cuts a bitmap into P_COMPRESSED_BITMAP and P_BITMAP packets.
// Mirrors send_bitmap_rle_or_plain.
type BitmapSender struct {
	level Level
	rle   bool
	n     unit.Bit // bits in all
	pos   unit.Bit // bits sent
	state bitmapState
}

type bitmapState uint8

const (
	bitmapRuns    bitmapState = iota // Bits are left to send, or the bitmap is empty and nothing has been sent yet.
	bitmapDone                       // nothing left
	bitmapClosing                    // The last bits went in a plain chunk, so an empty P_BITMAP has to follow.
)

// NewBitmapSender prepares to send a bitmap of n bits; rle is the option use-rle.
func NewBitmapSender(n unit.Bit, rle bool, l Level) BitmapSender {
	return BitmapSender{level: l, rle: rle && l.Version >= 90, n: n}
}

// Next fills Code and Bytes of p with the next packet and returns true, or
// returns false if there is none left. Bytes is written over buf from its start
// on, which needs a capacity of Level.BitmapChunk.
//
// The bits may change between two calls; what a later packet has already passed
// keeps the value it was sent with.
func (s *BitmapSender) Next(p *Packet, src BitSource, buf []byte) bool {
	switch {
	case s.state == bitmapDone:
		return false
	case s.state == bitmapClosing || s.n == 0:
		p.Code, p.Bytes = PBitmap, nil
		s.state = bitmapDone
		return true
	}
	if s.rle && s.nextRuns(p, src, buf) {
		return true
	}
	s.nextWords(p, src, buf)
	return true
}

func (s *BitmapSender) nextRuns(p *Packet, src BitSource, buf []byte) bool {
	body, next, ok := EncodeRLE(buf[:0], src, s.pos, s.n, s.level.BitmapChunk())
	if !ok {
		return false
	}
	p.Code, p.Bytes = PCompressedBitmap, body
	s.pos = next
	if next == s.n {
		s.state = bitmapDone
	}
	return true
}

func (s *BitmapSender) nextWords(p *Packet, src BitSource, buf []byte) {
	first := s.pos / wordBits * wordBits
	words := chunkWords(first, s.n, s.level)
	s.pos = min(first+unit.Bit(words)*wordBits, s.n)
	p.Code, p.Bytes = PBitmap, appendWords(buf[:0], src, first, s.pos)
	if s.pos == s.n {
		s.state = bitmapClosing
	}
}

// chunkWords returns the number of words of a plain chunk that begins at bit
// first of n.
func chunkWords(first, n unit.Bit, l Level) int {
	left := (n - first + wordBits - 1) / wordBits
	return int(min(unit.Bit(l.BitmapChunk()/wordBytes), left))
}

// appendWords appends the bits [from, end) as little-endian 64-bit words, the
// unused bits of the last one zero.
func appendWords(b []byte, src BitSource, from, end unit.Bit) []byte {
	start := len(b)
	for n := end - from; n > 0; n -= min(n, wordBits) {
		b = append(b, 0, 0, 0, 0, 0, 0, 0, 0)
	}
	words := b[start:]
	for at := src.NextSet(from); at < end; {
		stop := min(src.NextClear(at), end)
		setBytes(words, int(at-from), int(stop-from))
		at = src.NextSet(stop)
	}
	return b
}

// setBytes sets bits [from, end) of the byte string b, the lowest bit of a byte
// first.
func setBytes(b []byte, from, end int) {
	for from < end {
		n := min(8-from&7, end-from)
		b[from>>3] |= byte(1<<n-1) << (from & 7)
		from += n
	}
}

// BitmapReceiver puts the packets of a bitmap together. Mirrors receive_bitmap.
type BitmapReceiver struct {
	level Level
	n     unit.Bit
	pos   unit.Bit
}

// NewBitmapReceiver prepares to receive a bitmap of n bits.
func NewBitmapReceiver(n unit.Bit, l Level) BitmapReceiver {
	return BitmapReceiver{level: l, n: n}
}

// Take merges the packet p, P_BITMAP or P_COMPRESSED_BITMAP, into dst and tells
// whether the bitmap is complete. The error is an *Error.
func (r *BitmapReceiver) Take(p *Packet, dst BitSink) (done bool, err error) {
	if p.Code == PCompressedBitmap {
		r.pos, err = DecodeRLE(p.Bytes, dst, r.pos, r.n)
		return err == nil && r.pos == r.n, err
	}
	first := r.pos / wordBits * wordBits
	if r.pos == r.n {
		first = (r.n + wordBits - 1) / wordBits * wordBits
	}
	words := 0
	if first < r.n {
		words = chunkWords(first, r.n, r.level)
	}
	if len(p.Bytes) != words*wordBytes {
		return false, malformed(p.Code, "chunk of %d bytes at bit %d of %d, must have %d", len(p.Bytes), first, r.n, words*wordBytes)
	}
	if words == 0 {
		return true, nil
	}
	r.pos = min(first+unit.Bit(words)*wordBits, r.n)
	mergeWords(p.Bytes, dst, first, r.pos)
	return false, nil
}

// mergeWords sets in dst the bits that are set in words, which stand for
// [first, end). Bits behind the end are ignored, as the kernel does.
func mergeWords(words []byte, dst BitSink, first, end unit.Bit) {
	for at := first; len(words) > 0; at += wordBits {
		w := binary.LittleEndian.Uint64(words)
		words = words[wordBytes:]
		if end-at < wordBits {
			w &= 1<<(end-at) - 1
		}
		for w != 0 {
			from := unit.Bit(bits.TrailingZeros64(w))
			run := unit.Bit(bits.TrailingZeros64(^(w >> from)))
			dst.SetBits(at+from, at+from+run)
			w &^= (1<<run - 1) << from
		}
	}
}
