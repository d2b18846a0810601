package bitmap

import (
	"cmp"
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
// Invariants: bits at and above Bits() are zero in every slot, and a leaf has both
// set and clear bits.
type Bitmap struct {
	bits      unit.Bit // per slot
	slots     int
	stride    int   // words per slot
	shift     uint8 // a chunk has 1<<shift bits
	dirs      []directory
	leaves    leaves
	shortages uint64
	given     []uint64 // The argument words of New or Resize.
	pages     pages
	zeroPages int // The disk has zeroes in the pages [Pages(), zeroPages).
	fold      int // One bit on disk stands for 1<<fold bits in memory.
}

// WordsFor returns the number of 64-bit words in a bitmap with the given number of slots and of bits per slot. For
// example, one peer of a 1 TiB device needs 4 Mi words, which is 32 MiB.
func WordsFor(bits unit.Bit, slots int) int {
	return strideFor(bits) * slots
}

// SparseBytes returns about how much memory a sparse bitmap takes before it has any leaf.
func SparseBytes(bits unit.Bit, slots int) int64 {
	const perChunk = 5 // Bytes for the directory's entry, and for the status bits of a chunk and a page.
	return int64(bits>>maxChunkShift) * int64(slots) * perChunk
}

// SelfSufficient reports whether a sparse bitmap of that size has a leaf of its own for every
// chunk, so that it needs nothing of its Memory.
func SelfSufficient(bits unit.Bit, slots int) bool {
	const chunkBits = 1 << maxChunkShift
	return int((bits+chunkBits-1)/chunkBits)*slots <= SegmentWords/(1+chunkBits/wordBits)
}

func strideFor(bits unit.Bit) int { return int((bits + wordBits - 1) >> wordShift) }

// New returns a bitmap with all bits clear and all pages clean. It allocates room
// for all leaves at once, so it never marks coarsely; NewSparse is for large volumes.
//
// words must be nil or have the length WordsFor(bits, slots). The bitmap does not use words, but keeps the slice
// until Resize returns it. New panics if words has another length, or if slots is not in 1..MaxSlots. Mirrors
// drbd_bm_init.
func New(bits unit.Bit, slots int, words []uint64) *Bitmap {
	return NewFolded(bits, slots, unit.BlockSize, words)
}

// Options say how NewSparse makes a bitmap. Every field may be zero.
type Options struct {
	BytesPerBit uint32 // How many bytes one bit on disk stands for. See NewFolded.
	Memory      Memory // The source of memory for leaves. If it is nil, the Go heap is used.

	// These let tests run short of leaves on small volumes.
	ChunkBits     int // a power of two from 64 to 32768
	SegmentLeaves int // how many leaves of a segment are used, and how many the bitmap has of its own
}

// NewSparse is like New, but the bitmap takes memory for leaves only when it needs them, and gives that memory back.
// The bitmap marks coarsely while o.Memory is exhausted.
func NewSparse(n unit.Bit, slots int, o Options) *Bitmap {
	if o.Memory == nil {
		o.Memory = heap{}
	}
	o.BytesPerBit = cmp.Or(o.BytesPerBit, unit.BlockSize)
	return newBitmap(n, slots, o)
}

func newBitmap(n unit.Bit, slots int, o Options) *Bitmap {
	chunkBits := uint(cmp.Or(o.ChunkBits, 1<<maxChunkShift))
	switch {
	case slots < 1 || slots > MaxSlots:
		panic(fmt.Sprintf("bitmap: %d slots", slots))
	case o.BytesPerBit < unit.BlockSize || bits.OnesCount32(o.BytesPerBit) != 1:
		panic(fmt.Sprintf("bitmap: %d bytes per bit", o.BytesPerBit))
	case chunkBits < wordBits || chunkBits > 1<<maxChunkShift || bits.OnesCount(chunkBits) != 1:
		panic(fmt.Sprintf("bitmap: chunks of %d bits", chunkBits))
	}
	b := &Bitmap{bits: n, slots: slots, stride: strideFor(n), shift: uint8(bits.TrailingZeros(chunkBits)),
		dirs: make([]directory, slots), fold: bits.TrailingZeros32(o.BytesPerBit / unit.BlockSize)}
	size := int(1 + chunkBits/wordBits)
	b.leaves = leaves{memory: o.Memory, size: size, perSegment: min(cmp.Or(o.SegmentLeaves, SegmentWords), SegmentWords/size)}
	b.sizeDirectories()
	b.pages = newPages(b.pagesOnDisk())
	return b
}

// keep stores the argument words of New or Resize, and returns the slice that was stored before.
func (b *Bitmap) keep(words []uint64) (old []uint64) {
	if n := b.stride * b.slots; words != nil && len(words) != n {
		panic(fmt.Sprintf("bitmap: %d words of memory for %d bits in %d slots, want %d", len(words), b.bits, b.slots, n))
	}
	old, b.given = b.given, words
	return old
}

// Bits returns the number of bits of each slot (drbd_bm_bits).
func (b *Bitmap) Bits() unit.Bit { return b.bits }

// Slots returns the number of bitmap slots (bm_max_peers).
func (b *Bitmap) Slots() int { return b.slots }

// Weight returns the number of set bits of slot (drbd_bm_total_weight).
func (b *Bitmap) Weight(slot int) uint64 {
	b.checkSlot(slot)
	return b.dirs[slot].weight
}

// Test reports whether bit i of slot is set (drbd_bm_test_bit).
func (b *Bitmap) Test(slot int, i unit.Bit) bool {
	b.check(slot, i, i+1)
	return b.word(slot, int(i>>wordShift))>>(i%wordBits)&1 != 0
}

// Set sets the bits [first, end) of slot and returns how many bits became set. A
// bitmap that lacks a leaf sets further bits of the chunk, see Coarse.
//
// Set changes only memory, and marks the changed pages dirty (see DirtySet). It panics if the range exceeds the
// bitmap. Mirrors drbd_bm_set_bits.
func (b *Bitmap) Set(slot int, first, end unit.Bit) (newly uint64) {
	b.check(slot, first, end)
	before := b.dirs[slot].weight
	for first < end {
		i, from, to, next := b.piece(first, end)
		b.setIn(slot, i, from, to)
		first = next
	}
	return b.dirs[slot].weight - before
}

// Clear clears the bits [first, end) of slot and returns how many bits became clear.
// A bitmap that lacks a leaf leaves them set if they lie in the middle of a run, see Coarse.
//
// Clear changes only memory. If a cleared bit never reaches the disk, the only cost is a needless resync of its
// block. Clear panics if the range exceeds the bitmap. Mirrors drbd_bm_clear_bits.
func (b *Bitmap) Clear(slot int, first, end unit.Bit) (cleared uint64) {
	b.check(slot, first, end)
	d := &b.dirs[slot]
	before := d.weight
	for first = b.skipClean(slot, first, end); first < end; {
		i, from, to, next := b.piece(first, end)
		b.clearIn(slot, i, from, to)
		first = b.skipClean(slot, next, end)
	}
	d.coarse = d.coarse && d.weight > 0
	return before - d.weight
}

// SetAll sets every bit of slot (drbd_bm_set_all).
func (b *Bitmap) SetAll(slot int) { b.Set(slot, 0, b.bits) }

// ClearAll clears every bit of slot (drbd_bm_clear_all).
func (b *Bitmap) ClearAll(slot int) { b.Clear(slot, 0, b.bits) }

// Count returns the number of set bits of slot in [first, end)
// (drbd_bm_count_bits). Panics if the range leaves the bitmap.
func (b *Bitmap) Count(slot int, first, end unit.Bit) (n uint64) {
	b.check(slot, first, end)
	for first = b.skipClean(slot, first, end); first < end; {
		i, from, to, next := b.piece(first, end)
		n += b.countIn(b.dirs[slot].chunks[i], from, to)
		first = b.skipClean(slot, next, end)
	}
	return n
}

// Resize changes the number of bits, in every slot. Bits that are new become
// set if setNew, clear otherwise; bits beyond the new end are dropped.
//
// words has the same meaning as for New, and Resize returns the previous slice. The disk's content beyond the bits
// that are kept counts as unknown, so those pages become dirty as if bits had been set. Pages that NoteZeroes has
// reported are exempt. Resize panics while page writes are in flight. Mirrors drbd_bm_resize.
func (b *Bitmap) Resize(to unit.Bit, words []uint64, setNew bool) (old []uint64) {
	keep, pagesBefore := min(to, b.bits), b.Pages()
	if to < b.bits {
		b.zeroPages = 0
	}
	for s := range b.slots {
		b.Clear(s, keep, b.bits) // Clearing the end of a run needs no leaf.
	}
	b.bits, b.stride = to, strideFor(to)
	b.pages = b.pages.resized(b.pagesOnDisk())
	b.sizeDirectories()
	for s := 0; setNew && s < b.slots; s++ {
		b.MakeRoom()
		b.Set(s, keep, to)
	}
	b.markUnknown(keep, pagesBefore)
	return b.keep(words)
}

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
