package bitmap

import (
	"fmt"
	"math/bits"

	"github.com/urbd/urbd/replication/unit"
)

const (
	wordBits  = 64
	wordShift = 6
)

// MaxSlots is the largest number of bitmap slots that fit the meta data
// (DRBD_PEERS_MAX).
const MaxSlots = 32

// Bitmap is the set of out-of-sync bits of one volume, for all bitmap slots.
// Mirrors struct drbd_bitmap.
//
// Invariants: bits at and above Bits() are zero in every slot, weight[s] is the
// number of set bits of slot s.
type Bitmap struct {
	bits   unit.Bit // per slot
	slots  int
	stride int      // words per slot
	words  []uint64 // slots * stride, slot after slot
	weight [MaxSlots]uint64
	pages  pages
	fold   int // a bit on disk stands for 1<<fold of these
}

// WordsFor returns the number of 64-bit words that a bitmap of bits bits in
// each of slots slots occupies: one peer of a 1 TiB device needs 4 Mi words,
// 32 MiB.
func WordsFor(bits unit.Bit, slots int) int {
	return strideFor(bits) * slots
}

func strideFor(bits unit.Bit) int { return int((bits + wordBits - 1) >> wordShift) }

// New returns a bitmap with all bits clear and all pages clean.
//
// words is its memory: WordsFor(bits, slots) zero words that belong to the
// bitmap until Resize replaces them; nil allocates them. Panics if the length
// is another one, or slots is not in 1..MaxSlots. Mirrors drbd_bm_init.
func New(bits unit.Bit, slots int, words []uint64) *Bitmap {
	if slots < 1 || slots > MaxSlots {
		panic(fmt.Sprintf("bitmap: %d slots", slots))
	}
	b := &Bitmap{bits: bits, slots: slots, stride: strideFor(bits)}
	b.words = b.memory(words)
	b.pages = newPages(PagesFor(bits, slots))
	return b
}

func (b *Bitmap) memory(words []uint64) []uint64 {
	n := b.stride * b.slots
	if words == nil {
		return make([]uint64, n)
	}
	if len(words) != n {
		panic(fmt.Sprintf("bitmap: %d words of memory for %d bits in %d slots, want %d", len(words), b.bits, b.slots, n))
	}
	return words
}

// Bits returns the number of bits of each slot (drbd_bm_bits).
func (b *Bitmap) Bits() unit.Bit { return b.bits }

// Slots returns the number of bitmap slots (bm_max_peers).
func (b *Bitmap) Slots() int { return b.slots }

// Weight returns the number of set bits of slot (drbd_bm_total_weight).
func (b *Bitmap) Weight(slot int) uint64 {
	b.checkSlot(slot)
	return b.weight[slot]
}

// Test reports whether bit i of slot is set (drbd_bm_test_bit).
func (b *Bitmap) Test(slot int, i unit.Bit) bool {
	b.check(slot, i, i+1)
	return b.slot(slot)[i>>wordShift]>>(i%wordBits)&1 != 0
}

// Set sets the bits [first, end) of slot and returns how many were clear.
//
// In memory only: the pages that changed become dirty, see DirtySet. Panics if
// the range leaves the bitmap. Mirrors drbd_bm_set_bits.
func (b *Bitmap) Set(slot int, first, end unit.Bit) (newly uint64) {
	b.check(slot, first, end)
	for first < end {
		w, mask, next := span(first, end)
		newly += b.or(slot, w, mask)
		first = next
	}
	return newly
}

// Clear clears the bits [first, end) of slot and returns how many were set.
//
// In memory only; a cleared bit that never reaches the disk costs a needless
// resync of its block and nothing else. Panics if the range leaves the bitmap.
// Mirrors drbd_bm_clear_bits.
func (b *Bitmap) Clear(slot int, first, end unit.Bit) (cleared uint64) {
	b.check(slot, first, end)
	for first < end {
		w, mask, next := span(first, end)
		cleared += b.andNot(slot, w, mask)
		first = next
	}
	return cleared
}

// SetAll sets every bit of slot (drbd_bm_set_all).
func (b *Bitmap) SetAll(slot int) { b.Set(slot, 0, b.bits) }

// ClearAll clears every bit of slot (drbd_bm_clear_all).
func (b *Bitmap) ClearAll(slot int) { b.Clear(slot, 0, b.bits) }

// Count returns the number of set bits of slot in [first, end)
// (drbd_bm_count_bits). Panics if the range leaves the bitmap.
func (b *Bitmap) Count(slot int, first, end unit.Bit) (n uint64) {
	b.check(slot, first, end)
	words := b.slot(slot)
	for first < end {
		w, mask, next := span(first, end)
		n += uint64(bits.OnesCount64(words[w] & mask))
		first = next
	}
	return n
}

// CopySlot makes slot to equal to slot from (drbd_bm_copy_slot): a day-0 slot
// becomes the bitmap of a new peer.
func (b *Bitmap) CopySlot(from, to int) {
	b.checkSlot(from)
	b.checkSlot(to)
	for w, v := range b.slot(from) {
		b.or(to, w, v)
		b.andNot(to, w, ^v)
	}
}

// Resize changes the number of bits, in every slot. Bits that are new become
// set if setNew, clear otherwise; bits beyond the new end are dropped.
//
// words is the new memory, as for New; the old memory is returned and free.
// The part of the disk area beyond the bits that stay counts as unknown: its
// pages become dirty as if bits had been set. Panics while page writes are in
// flight. Mirrors drbd_bm_resize.
func (b *Bitmap) Resize(to unit.Bit, words []uint64, setNew bool) (old []uint64) {
	was := *b
	b.bits, b.stride = to, strideFor(to)
	b.words = b.memory(words)
	b.weight = [MaxSlots]uint64{}
	b.pages = was.pages.resized(b.pagesOnDisk())
	keep := min(to, was.bits)
	for s := range b.slots {
		b.adopt(s, was.slot(s), keep)
		if setNew {
			b.Set(s, keep, to)
		}
	}
	b.markUnknown(keep)
	return was.words
}

// adopt copies the first n bits of from into the zero slot.
func (b *Bitmap) adopt(slot int, from []uint64, n unit.Bit) {
	to := b.slot(slot)
	copy(to, from)
	if tail := strideFor(n); tail > 0 && n%wordBits != 0 {
		to[tail-1] &= 1<<(n%wordBits) - 1
	}
	for _, w := range to {
		b.weight[slot] += uint64(bits.OnesCount64(w))
	}
}

// or sets mask in word w of slot and keeps weight and page state.
func (b *Bitmap) or(slot, w int, mask uint64) uint64 {
	p := &b.words[slot*b.stride+w]
	fresh := mask &^ *p
	if fresh == 0 {
		return 0
	}
	*p |= fresh
	n := uint64(bits.OnesCount64(fresh))
	b.weight[slot] += n
	b.touch(slot, w, fresh, true)
	return n
}

// andNot clears mask in word w of slot and keeps weight and page state.
func (b *Bitmap) andNot(slot, w int, mask uint64) uint64 {
	p := &b.words[slot*b.stride+w]
	gone := mask & *p
	if gone == 0 {
		return 0
	}
	*p &^= gone
	n := uint64(bits.OnesCount64(gone))
	b.weight[slot] -= n
	b.touch(slot, w, gone, false)
	return n
}

// span cuts [first, end) after the word that holds first: its index, the mask
// of the range's bits in it, and where the rest of the range starts.
func span(first, end unit.Bit) (w int, mask uint64, next unit.Bit) {
	next = min(end, (first|(wordBits-1))+1)
	mask = ^uint64(0) << (first % wordBits)
	if next%wordBits != 0 {
		mask &= 1<<(next%wordBits) - 1
	}
	return int(first >> wordShift), mask, next
}

func (b *Bitmap) slot(s int) []uint64 { return b.words[s*b.stride:][:b.stride:b.stride] }

func (b *Bitmap) checkSlot(s int) {
	if s < 0 || s >= b.slots {
		panic(fmt.Sprintf("bitmap: slot %d of %d", s, b.slots))
	}
}

func (b *Bitmap) check(slot int, first, end unit.Bit) {
	b.checkSlot(slot)
	if first > end || end > b.bits {
		panic(fmt.Sprintf("bitmap: bits [%d, %d) of %d", first, end, b.bits))
	}
}
