package bitmap

import (
	"math/bits"

	"github.com/urbd/urbd/replication/unit"
)

// This file changes the bits of one chunk, which is a fixed range of one slot, 128 MiB of the volume as a rule. A chunk
// whose set bits form a single run is stored as the bounds of that run. Any other chunk has a leaf, a plain array of
// bits from the pool in leaves.go. Set and Clear cut their range into chunks, and call setIn and clearIn, which convert
// between the two forms.

// maxChunkShift makes a chunk 32768 bits: 128 MiB of the volume, and a leaf of 4 KiB.
const maxChunkShift = 15

// chunk is the directory's entry for a fixed range of a slot's bits. It holds either the bounds of the only run of
// set bits in that range, or the number of a leaf. The zero value is a clean chunk.
type chunk uint32

const hasLeaf chunk = 1 << 31

func runOf(from, to uint32) chunk {
	if from == to {
		return 0
	}
	return chunk(from<<16 | to)
}

func (c chunk) run() (from, to uint32) { return uint32(c >> 16), uint32(c & 0xffff) }
func (c chunk) isLeaf() bool           { return c&hasLeaf != 0 }
func (c chunk) leaf() int              { return int(c &^ hasLeaf) }

// directory is one slot of the bitmap.
type directory struct {
	chunks   []chunk
	anySet   bitset // the chunks that have a set bit
	anyClear bitset // the chunks that have a clear bit, which may lie beyond the end of the bitmap
	weight   uint64 // set bits
	coarse   bool   // see Bitmap.Coarse
}

func (b *Bitmap) chunkBits() uint32 { return 1 << b.shift }

// sizeDirectories gives every slot as many chunks as b.bits needs. The chunks that it drops must be clean.
func (b *Bitmap) sizeDirectories() {
	n := int((b.bits + unit.Bit(b.chunkBits()) - 1) >> b.shift)
	for s := range b.dirs {
		d := &b.dirs[s]
		old := d.chunks
		d.chunks, d.anySet, d.anyClear = resident[chunk](n), newBitset(n), newBitset(n)
		copy(d.chunks, old)
		for i, c := range d.chunks {
			b.store(s, i, c)
		}
	}
	b.leaves.fit(n * b.slots)
}

// store sets chunk i of slot to c, and updates anySet and anyClear.
func (b *Bitmap) store(slot, i int, c chunk) {
	d := &b.dirs[slot]
	d.chunks[i] = c
	d.anySet.put(i, c != 0)
	d.anyClear.put(i, c != runOf(0, b.chunkBits()))
}

// piece cuts [first, end) after the chunk that holds first. It returns the number of that chunk,
// the part of the range in it, and where the rest of the range starts.
func (b *Bitmap) piece(first, end unit.Bit) (i int, from, to uint32, next unit.Bit) {
	base := first >> b.shift << b.shift
	next = min(end, base+unit.Bit(b.chunkBits()))
	return int(first >> b.shift), uint32(first - base), uint32(next - base), next
}

// skipClean may advance first over chunks of slot that have no set bit. It returns the new position, at most end.
func (b *Bitmap) skipClean(slot int, first, end unit.Bit) unit.Bit {
	d, i := &b.dirs[slot], int(first>>b.shift)
	if end-first <= unit.Bit(b.chunkBits()) || d.chunks[i] != 0 {
		return first
	}
	if i, ok := d.anySet.next(i); ok {
		return min(end, unit.Bit(i)<<b.shift)
	}
	return end
}

// setIn sets the bits [from, to) of chunk i.
func (b *Bitmap) setIn(slot, i int, from, to uint32) {
	c := b.dirs[slot].chunks[i]
	lo, hi := c.run()
	if c == 0 {
		lo, hi = from, from
	}
	if c.isLeaf() || (from > hi || to < lo) && b.giveLeaf(slot, i) {
		b.changeLeaf(slot, i, from, to, true)
		return
	}
	b.account(slot, i, from, lo, true)
	b.account(slot, i, hi, to, true)
	b.store(slot, i, runOf(min(from, lo), max(to, hi)))
}

// clearIn clears the bits [from, to) of chunk i.
func (b *Bitmap) clearIn(slot, i int, from, to uint32) {
	c := b.dirs[slot].chunks[i]
	if c.isLeaf() {
		b.changeLeaf(slot, i, from, to, false)
		return
	}
	lo, hi := c.run()
	from, to = max(from, lo), min(to, hi)
	switch {
	case from >= to:
	case from == lo:
		b.account(slot, i, from, to, false)
		b.store(slot, i, runOf(to, hi))
	case to == hi:
		b.account(slot, i, from, to, false)
		b.store(slot, i, runOf(lo, from))
	case b.giveLeaf(slot, i):
		b.changeLeaf(slot, i, from, to, false)
	}
}

// account updates the slot's weight and the pages' state for the bits [from, to) of chunk i, all of which change.
func (b *Bitmap) account(slot, i int, from, to uint32, set bool) {
	if from >= to {
		return
	}
	if set {
		b.dirs[slot].weight += uint64(to - from)
	} else {
		b.dirs[slot].weight -= uint64(to - from)
	}
	base := unit.Bit(i) << b.shift
	b.touchRange(slot, base+unit.Bit(from), base+unit.Bit(to), set)
}

// giveLeaf turns the run of chunk i into a leaf. If no leaf is available, it marks the slot as coarse and returns
// false.
func (b *Bitmap) giveLeaf(slot, i int) bool {
	p, d := &b.leaves, &b.dirs[slot]
	if p.free() == 0 && !p.grow(false) {
		d.coarse = true
		b.shortages++
		return false
	}
	l := p.at(p.used)
	l.reset(slot, i)
	from, to := d.chunks[i].run()
	l[0] += uint64(to - from)
	for from < to {
		w, mask, next := span(from, to)
		l.words()[w] = mask
		from = next
	}
	b.store(slot, i, hasLeaf|chunk(p.used))
	p.used++
	return true
}

// changeLeaf sets or clears the bits [from, to) of chunk i, which has a leaf.
func (b *Bitmap) changeLeaf(slot, i int, from, to uint32, set bool) {
	l := b.leaves.at(b.dirs[slot].chunks[i].leaf())
	for from < to {
		w, mask, next := span(from, to)
		b.changeWord(slot, i, l, w, mask, set)
		from = next
	}
	b.dropUniformLeaf(slot, i, l)
}

// changeWord sets or clears mask in word w of l, the leaf of chunk i. It updates the slot's weight and the pages'
// state.
func (b *Bitmap) changeWord(slot, i int, l leaf, w int, mask uint64, set bool) {
	word, d := &l.words()[w], &b.dirs[slot]
	if set {
		mask &^= *word
	} else {
		mask &= *word
	}
	if mask == 0 {
		return
	}
	*word ^= mask
	n := uint64(bits.OnesCount64(mask))
	if !set {
		n = -n
	}
	l[0] += n
	d.weight += n
	b.touch(slot, i<<(b.shift-wordShift)+w, mask, set)
}

// dropUniformLeaf frees l, the leaf of chunk i, if its bits are all clear or all set. The last
// leaf of the pool moves into its place.
func (b *Bitmap) dropUniformLeaf(slot, i int, l leaf) {
	n, p := l.count(), &b.leaves
	if n != 0 && n != b.chunkBits() {
		return
	}
	p.used--
	last := p.at(p.used)
	lastSlot, lastChunk := last.owner()
	b.dirs[lastSlot].chunks[lastChunk] = b.dirs[slot].chunks[i]
	copy(l, last)
	b.store(slot, i, runOf(0, n))
	p.shrink(p.perSegment)
}

// countIn counts the set bits among [from, to) of chunk c.
func (b *Bitmap) countIn(c chunk, from, to uint32) (n uint64) {
	if !c.isLeaf() {
		lo, hi := c.run()
		from, to = max(from, lo), min(to, hi)
		return uint64(max(from, to) - from)
	}
	words := b.leaves.at(c.leaf()).words()
	for from < to {
		w, mask, next := span(from, to)
		n += uint64(bits.OnesCount64(words[w] & mask))
		from = next
	}
	return n
}

// word returns the 64 bits of slot from bit 64*w on.
func (b *Bitmap) word(slot, w int) uint64 {
	c := b.dirs[slot].chunks[w>>(b.shift-wordShift)]
	at := uint32(w<<wordShift) & (b.chunkBits() - 1)
	if c.isLeaf() {
		return b.leaves.at(c.leaf()).words()[at>>wordShift]
	}
	lo, hi := c.run()
	lo, hi = max(lo, at), min(hi, at+wordBits)
	if lo >= hi {
		return 0
	}
	_, mask, _ := span(lo, hi)
	return mask
}

// orWord sets mask in word w of slot. It may wait for memory.
func (b *Bitmap) orWord(slot, w int, mask uint64) {
	i := w >> (b.shift - wordShift)
	if c := b.dirs[slot].chunks[i]; c.isLeaf() {
		l := b.leaves.at(c.leaf())
		b.changeWord(slot, i, l, w-i<<(b.shift-wordShift), mask, true)
		b.dropUniformLeaf(slot, i, l)
		return
	}
	for mask != 0 {
		from := bits.TrailingZeros64(mask)
		n := bits.TrailingZeros64(^(mask >> from))
		b.MakeRoom()
		b.Set(slot, unit.Bit(w<<wordShift+from), unit.Bit(w<<wordShift+from+n))
		mask &^= (1<<n - 1) << from
	}
}

// span cuts [from, to) after the word that holds from. It returns the index of that word, the mask of the range's
// bits in the word, and the start of the rest of the range.
func span(from, to uint32) (w int, mask uint64, next uint32) {
	next = min(to, (from|(wordBits-1))+1)
	mask = ^uint64(0) << (from % wordBits)
	if next%wordBits != 0 {
		mask &= 1<<(next%wordBits) - 1
	}
	return int(from >> wordShift), mask, next
}
