package bitmap

import (
	"math/bits"

	"github.com/urbd/urbd/replication/unit"
)

// NewFolded is like New, for meta data in which one bit stands for bytesPerBit bytes. bytesPerBit must be a power of
// two and at least 4 KiB. In memory and on the wire, a bit still stands for 4 KiB. A bit on disk is set if any of
// its blocks is dirty, and reading a set bit from disk makes all of its blocks dirty.
func NewFolded(n unit.Bit, slots int, bytesPerBit uint32, words []uint64) *Bitmap {
	b := newBitmap(n, slots, Options{BytesPerBit: bytesPerBit})
	b.keep(words)
	return b
}

func (b *Bitmap) pagesOnDisk() int { return PagesFor((b.bits+1<<b.fold-1)>>b.fold, b.slots) }

// blocks returns the bits in memory for the bits [from, to) of a 32-bit word of the disk.
func (b *Bitmap) blocks(half, from, to int) (first, end unit.Bit) {
	at := unit.Bit(half) * halfBits
	return min((at+unit.Bit(from))<<b.fold, b.bits), min((at+unit.Bit(to))<<b.fold, b.bits)
}

// folded returns a 32-bit word of slot as the disk has it.
func (b *Bitmap) folded(slot, half int) (v uint32) {
	for at, end := b.blocks(half, 0, halfBits); at < end; {
		rest := b.word(slot, int(at>>wordShift)) >> (at % wordBits)
		if rest == 0 {
			at = (at | (wordBits - 1)) + 1
			continue
		}
		dirty := (at + unit.Bit(bits.TrailingZeros64(rest))) >> b.fold
		v |= 1 << (dirty % halfBits)
		at = (dirty + 1) << b.fold
	}
	return v
}

// unfold sets the bits in memory that v, a 32-bit word of slot on the disk, stands for.
func (b *Bitmap) unfold(slot, half int, v uint32) {
	if b.fold == 0 {
		b.orWord(slot, half/2, uint64(v)<<(half%2*halfBits)&b.valid(half/2))
		return
	}
	for ; v != 0; v &= v - 1 {
		i := bits.TrailingZeros32(v)
		first, end := b.blocks(half, i, i+1)
		b.MakeRoom()
		b.Set(slot, first, end)
	}
}
