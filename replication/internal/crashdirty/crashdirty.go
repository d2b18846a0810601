// Package crashdirty tracks, for one attached disk, which bits of the bitmap are set only because of a crash. After a
// crash all extents of the activity log are marked, although few of their blocks were being written. If the copies of
// such a crash-dirty block differ, one of them may be corrupt, so a resync must save the other before it overwrites it.
//
// The bitmap does not say where a bit came from, and another program may have applied the log. So crash-dirty blocks
// are recognised by their pattern, and these invariants hold:
//
//  1. Only a crash leaves crash-dirty extents, and an attach finds them: they look as if they were marked as a whole.
//     As long as any extent is crash-dirty, another one is added when this disk sends one of its blocks unverified.
//  2. A block ceases to be crash-dirty when it is known to have been written. If that is uncertain, it stays so.
//  3. A bit in a peer's bitmap proves a write only until our own bitmap may have been merged into that bitmap.
//
// A block that is wrongly taken for crash-dirty costs a read and a saved copy. No bit and no write depends on this
// package.
//
// Marks live as long as their disk is attached. The package is pure.
package crashdirty

import (
	"slices"
	"sort"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

const (
	extentBits = unit.Bit(unit.SectorsPerExtent / unit.SectorsPerBit)
	// maxWritten is the number of extents per slot for which written blocks are tracked. They take 2 MiB.
	maxWritten = 16384
)

// Bitmap is the bitmap toward one peer. Both searches return the number of bits if they find nothing.
type Bitmap interface {
	NextSet(from unit.Bit) unit.Bit
	NextClear(from unit.Bit) unit.Bit
	Count(first, end unit.Bit) uint64
}

// Marks has the crash-dirty blocks of one disk. The zero value has none.
type Marks struct {
	hasCrashed   bool
	isConsistent bool // The disk is not the target of a resync.
	isShared     bool // A peer's bitmap may contain our crash-dirty bits.
	slots        map[int]*slot
}

type run struct{ first, end unit.Bit }

type slot struct {
	runs    []run // They are whole extents, in ascending order.
	written map[unit.Bit]*[extentBits / 64]uint64
}

// AtAttach returns the marks of a disk whose superblock has these flags. PRIMARY_IND lasts only until the first attach
// after a crash, and a resync target is not consistent. So unless both flags are set, a resync may have begun already.
func AtAttach(f md.Flags) Marks {
	const first = md.PrimaryInd | md.Consistent
	return Marks{hasCrashed: f&(md.PrimaryInd|md.CrashedPrimary) != 0, isConsistent: f&md.Consistent != 0, isShared: f&first != first}
}

// Find searches a slot with the given number of bits for crash-dirty extents.
//
// The flags of a Secondary show its crash only at the first attach. mayBeOfSecondary says that the bits look like those
// of such a crash: they have no bitmap UUID, whereas the bits of a missed write would have one.
func (m *Marks) Find(index int, b Bitmap, bits unit.Bit, mayBeOfSecondary bool) {
	if !m.hasCrashed && !(mayBeOfSecondary && m.isConsistent) {
		return
	}
	s := &slot{written: map[unit.Bit]*[extentBits / 64]uint64{}}
	for at := b.NextSet(0); at < bits; {
		first := at - at%extentBits
		end := min(first+extentBits, bits)
		// An interrupted resync has cleared the beginning of an extent, and the writes beside it a few blocks anywhere.
		if b.NextSet(end-1) == end-1 || 2*b.Count(first, end) > uint64(end-first) {
			clear := b.NextClear(end - 1)
			end = max(end, clear-clear%extentBits)
			s.add(first, end)
		}
		if at = end; at < bits {
			at = b.NextSet(at)
		}
	}
	if m.slots == nil {
		m.slots = map[int]*slot{}
	}
	m.slots[index] = s
	if len(s.runs) == 0 {
		delete(m.slots, index)
	}
}

func (s *slot) add(first, end unit.Bit) {
	if n := len(s.runs); n > 0 && s.runs[n-1].end == first {
		s.runs[n-1].end = end
	} else {
		s.runs = append(s.runs, run{first, end})
	}
}

// from returns the runs that end behind a bit.
func (s *slot) from(bit unit.Bit) []run {
	return s.runs[sort.Search(len(s.runs), func(i int) bool { return s.runs[i].end > bit }):]
}

// AddExtents makes the extents of a range crash-dirty, if the slot has any such extent. A crash of the peer may have
// marked them, and the peer may have forgotten that.
func (m *Marks) AddExtents(index int, first, end unit.Bit) {
	s := m.slots[index]
	for at := first - first%extentBits; s != nil && at < end; at += extentBits {
		if later := s.from(at); len(later) == 0 || later[0].first > at {
			s.runs = slices.Insert(s.runs, len(s.runs)-len(later), run{at, at + extentBits})
		}
	}
}

// Any reports whether a slot may have crash-dirty blocks.
func (m *Marks) Any(index int) bool { return m.slots[index] != nil }

// Has reports whether a range of a slot has a crash-dirty block.
func (m *Marks) Has(index int, first, end unit.Bit) bool {
	s := m.slots[index]
	if s == nil {
		return false
	}
	for _, r := range s.from(first) {
		if r.first >= end {
			break
		}
		for bit := max(first, r.first); bit < min(end, r.end); bit++ {
			if w := s.written[bit/extentBits]; w == nil || w[bit%extentBits/64]&(1<<(bit%64)) == 0 {
				return true
			}
		}
	}
	return false
}

// Written notes that one of the two disks has got a write to a range that the other lacks.
func (m *Marks) Written(index int, first, end unit.Bit) {
	s := m.slots[index]
	if s == nil {
		return
	}
	for _, r := range s.from(first) {
		if r.first >= end {
			break
		}
		for bit, limit := max(first, r.first), min(end, r.end); bit < limit; {
			extent := bit / extentBits
			w, next := s.written[extent], min(limit, (extent+1)*extentBits)
			if w == nil && len(s.written) < maxWritten {
				w = new([extentBits / 64]uint64)
				s.written[extent] = w
			}
			for w != nil && bit < next {
				n := min(next-bit, 64-bit%64)
				w[bit%extentBits/64] |= (uint64(1)<<n - 1) << (bit % 64)
				bit += n
			}
			bit = next
		}
	}
}

// MarkedByPeer notes a range that the peer's bitmap has.
func (m *Marks) MarkedByPeer(index int, first, end unit.Bit) {
	if !m.isShared {
		m.Written(index, first, end)
	}
}

// Share is called before our bitmap is sent to any peer.
func (m *Marks) Share() { m.isShared = true }

// Forget drops the crash-dirty blocks of a slot, because the two disks are equal.
func (m *Marks) Forget(index int) { delete(m.slots, index) }
