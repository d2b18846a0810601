package bitmap

import (
	"encoding/binary"
	"fmt"

	"github.com/urbd/urbd/replication/unit"
)

// Words returns the number of 64-bit words of a slot: what a complete
// P_BITMAP transfer carries (drbd_bm_words).
func (b *Bitmap) Words() int { return b.stride }

// AppendWords appends the words [at, at+n) of slot to dst, as the payload of one P_BITMAP. The words are
// little-endian, and bit 0 of a word is its lowest block. AppendWords panics if the range exceeds the slot. Mirrors
// drbd_bm_get_lel.
func (b *Bitmap) AppendWords(dst []byte, slot, at, n int) []byte {
	b.checkWords(slot, at, n)
	for w := at; w < at+n; w++ {
		dst = binary.LittleEndian.AppendUint64(dst, b.word(slot, w))
	}
	return dst
}

// MergeWords sets in slot every bit that is set in p, the payload of a
// P_BITMAP that starts at word at, and returns how many were clear. Bits beyond
// the end of the bitmap are ignored.
//
// MergeWords panics if p is not a whole number of words or exceeds the slot, so the caller must check the length
// when the packet arrives. Mirrors drbd_bm_merge_lel.
func (b *Bitmap) MergeWords(slot, at int, p []byte) (newly uint64) {
	if len(p)%8 != 0 {
		panic(fmt.Sprintf("bitmap: %d bytes are no words", len(p)))
	}
	b.checkWords(slot, at, len(p)/8)
	before := b.Weight(slot)
	for ; len(p) > 0; p, at = p[8:], at+1 {
		b.orWord(slot, at, binary.LittleEndian.Uint64(p)&b.valid(at))
	}
	return b.Weight(slot) - before
}

// valid returns the mask of the bits of word w that exist.
func (b *Bitmap) valid(w int) uint64 {
	first := unit.Bit(w) << wordShift
	switch {
	case first >= b.bits:
		return 0
	case b.bits-first >= wordBits:
		return ^uint64(0)
	}
	return 1<<(b.bits-first) - 1
}

func (b *Bitmap) checkWords(slot, at, n int) {
	b.checkSlot(slot)
	if at < 0 || n < 0 || at+n > b.stride {
		panic(fmt.Sprintf("bitmap: words [%d, %d) of %d", at, at+n, b.stride))
	}
}
