package bitmap

// This file has the pool of leaves. A leaf is the array of bits for one chunk of a slot whose set bits are scattered
// (chunk.go). The pool grows and shrinks by segments, which it gets from a Memory. If no leaf is available, the bitmap
// marks coarsely, which means that it sets more bits than were asked for.

// SegmentWords is the number of words in a segment, the unit that a Memory hands out. A segment has 256 KiB.
const SegmentWords = 32 << 10

// Memory supplies a sparse bitmap with room for leaves, a segment at a time.
type Memory interface {
	// Take returns SegmentWords words of any content, or nil if there are none. Unless mayWait
	// is set, the caller may be an application's write: Take must not block or allocate then.
	Take(mayWait bool) []uint64

	// Give takes back a segment that the bitmap no longer uses.
	Give(segment []uint64)
}

// heap is the Memory that never runs out.
type heap struct{}

func (heap) Take(bool) []uint64 { return make([]uint64, SegmentWords) }
func (heap) Give([]uint64)      {}

// leaf is one word of header, followed by the bits of a chunk. The header holds the number of set bits, and the slot
// and chunk that the leaf belongs to.
type leaf []uint64

const (
	headerSlotShift  = 24
	headerChunkShift = 32
)

func (l leaf) words() []uint64 { return l[1:] }
func (l leaf) count() uint32   { return uint32(l[0]) & (1<<headerSlotShift - 1) }

func (l leaf) owner() (slot, chunk int) {
	return int(uint32(l[0]) >> headerSlotShift), int(l[0] >> headerChunkShift)
}

func (l leaf) reset(slot, chunk int) {
	clear(l)
	l[0] = uint64(slot)<<headerSlotShift | uint64(chunk)<<headerChunkShift
}

// leaves is the pool of a bitmap's leaves. Those in use are always the first ones, so that whole
// segments become free at the end.
type leaves struct {
	memory     Memory     // If memory is nil, own has room for a leaf for every chunk.
	size       int        // The number of words in a leaf.
	perSegment int        // The number of leaves in a segment.
	own        []uint64   // The first leaves, which the bitmap never gives back.
	owned      int        // The number of leaves in own.
	segments   [][]uint64 // The further leaves. The capacity is reserved, so appending never allocates.
	used       int
}

// fit prepares the pool for a bitmap with the given number of chunks, counted over all slots.
func (p *leaves) fit(chunks int) {
	owned := max(p.owned, chunks)
	if p.memory != nil {
		owned = min(owned, p.perSegment)
		room := max(len(p.segments), chunks/p.perSegment)
		p.segments = append(make([][]uint64, 0, room), p.segments...)
	}
	if owned == p.owned {
		return
	}
	old := p.own[:p.used*p.size] // There are no segments while own can still grow.
	if p.memory != nil {
		p.own = resident[uint64](owned * p.size)
	} else {
		p.own = make([]uint64, owned*p.size)
	}
	p.owned = owned
	copy(p.own, old)
}

func (p *leaves) at(i int) leaf {
	if i < p.owned {
		return p.own[i*p.size:][:p.size]
	}
	i -= p.owned
	return p.segments[i/p.perSegment][i%p.perSegment*p.size:][:p.size]
}

func (p *leaves) free() int { return p.owned + len(p.segments)*p.perSegment - p.used }

// grow tries to add a segment to the pool, and reports whether it has succeeded.
func (p *leaves) grow(mayWait bool) bool {
	if len(p.segments) == cap(p.segments) {
		return false
	}
	segment := p.memory.Take(mayWait)
	if segment != nil {
		p.segments = append(p.segments, segment)
	}
	return segment != nil
}

// shrink gives unused segments back to the Memory, as long as at least keep leaves remain free.
func (p *leaves) shrink(keep int) {
	for last := len(p.segments) - 1; last >= 0 && p.free()-p.perSegment >= keep; last-- {
		p.memory.Give(p.segments[last])
		p.segments[last] = nil
		p.segments = p.segments[:last]
	}
}

// MakeRoom reserves enough leaves that the next Set or Clear of one range in each slot is exact, unless the machine
// has no memory left. MakeRoom may wait for the allocator. It is meant for callers that mark many ranges at once,
// such as the exchange of bitmaps, and not for the path of a write.
func (b *Bitmap) MakeRoom() {
	const endsOfARange = 2
	p := &b.leaves
	wanted := min(endsOfARange*b.slots, len(b.dirs[0].chunks)*b.slots-p.used)
	for p.free() < wanted && p.grow(true) {
	}
}

// Coarse reports whether slot may have more bits set than necessary, because no leaf was available. A slot stays
// coarse until all its bits are clear.
func (b *Bitmap) Coarse(slot int) bool { return b.dirs[slot].coarse }

// Shortages counts the times that a leaf was lacking, in any slot.
func (b *Bitmap) Shortages() uint64 { return b.shortages }

// Release gives all segments back to the Memory. The bitmap must not be used afterwards.
func (b *Bitmap) Release() {
	b.leaves.used = 0
	b.leaves.shrink(0)
}
