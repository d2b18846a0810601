package store

import (
	"iter"

	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/internal/findings"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

// This file reads and changes the out-of-sync bitmap, which has one slot of bits for each other disk. To mark a block
// is to set its bit. A change is in memory only, until WriteBitmap is called or the block's extent leaves the activity
// log. The bitmap takes its memory from a reserve that is refilled in the background. If the reserve runs out, the
// bitmap marks coarsely: it sets more bits than were asked for, which needs no memory.

// Marks shows the bits of one slot. It cannot change them.
type Marks struct {
	bm   *bitmap.Bitmap
	slot int
}

// Marks returns the bits of a slot of an open Store.
func (s *Store) Marks(slot int) Marks { return Marks{s.bm, slot} }

// Bits returns how many bits each slot has.
func (s *Store) Bits() unit.Bit { return s.bm.Bits() }

// Weight returns how many bits are set.
func (m Marks) Weight() uint64 { return m.bm.Weight(m.slot) }

// Count returns how many bits of a range are set.
func (m Marks) Count(first, end unit.Bit) uint64 { return m.bm.Count(m.slot, first, end) }

// Has reports whether a bit is set.
func (m Marks) Has(bit unit.Bit) bool { return m.bm.Test(m.slot, bit) }

// NextSet returns the first set bit from a bit on, or the number of bits if there is none.
func (m Marks) NextSet(from unit.Bit) unit.Bit {
	if i, ok := m.bm.FindNext(m.slot, from); ok {
		return i
	}
	return m.bm.Bits()
}

// NextClear returns the first clear bit from a bit on, or the number of bits if there is none.
func (m Marks) NextClear(from unit.Bit) unit.Bit {
	if i, ok := m.bm.FindNextClear(m.slot, from); ok {
		return i
	}
	return m.bm.Bits()
}

// Runs returns the runs of set bits, in ascending order.
func (m Marks) Runs() iter.Seq2[unit.Bit, unit.Bit] {
	return func(yield func(first, end unit.Bit) bool) {
		for first := m.NextSet(0); first < m.bm.Bits(); {
			end := m.NextClear(first)
			if !yield(first, end) {
				return
			}
			first = m.NextSet(end)
		}
	}
}

// IsCoarse reports whether the bitmap has run out of memory, so that the slot may have bits that nobody asked for.
func (m Marks) IsCoarse() bool { return m.bm.Coarse(m.slot) }

// Mark sets a range of bits, and returns how many of them were clear.
func (s *Store) Mark(slot int, first, end unit.Bit) (newly uint64) {
	s.mustBeOpen()
	return s.bm.Set(slot, first, end)
}

// Unmark clears a range of bits, and returns how many of them were set.
func (s *Store) Unmark(slot int, first, end unit.Bit) (cleared uint64) {
	s.mustBeOpen()
	return s.bm.Clear(slot, first, end)
}

// MarkAll sets all bits of a slot.
func (s *Store) MarkAll(slot int) {
	s.mustBeOpen()
	s.bm.SetAll(slot)
}

// UnmarkAll clears all bits of a slot.
func (s *Store) UnmarkAll(slot int) {
	s.mustBeOpen()
	s.bm.ClearAll(slot)
}

// MakeRoom refills the bitmap's reserve of memory at once. A caller that marks many ranges in a row calls it between
// them, so that the bitmap need not mark coarsely.
func (s *Store) MakeRoom() { s.bm.MakeRoom() }

// OweFullSync sets all bits of a node's slot, and runs the callback then when the bits are stable. A flag in the
// superblock is set meanwhile, so that the next attach repeats this after a crash. Mirrors drbd_bmio_set_n_write.
func (s *Store) OweFullSync(node, slot int, then func(ok bool)) {
	s.MarkAll(slot)
	s.OweFullSyncLater(node)
	s.findings.Release(0, findings.End, nodes.Of(node)) // A disk may have been replaced since the last verify, so the resync must skip none of its findings.
	s.Sync(nil)
	s.WriteBitmap(func(ok bool) {
		if !ok {
			then(false)
			return
		}
		s.super.Peers[node].Flags &^= md.PeerFullSync
		s.Sync(then)
	})
}

// OweFullSyncLater sets only the flag for a full resync, for a node that is not configured. The bits are set when the
// node is configured.
func (s *Store) OweFullSyncLater(node int) {
	s.changePeerFlags(node, s.super.Peers[node].Flags|md.PeerFullSync)
}

// OwesFullSync reports whether a node has the flag for a full resync.
func (s *Store) OwesFullSync(node int) bool { return s.super.Peers[node].Flags&md.PeerFullSync != 0 }

// Shortages counts the changes for which the bitmap had no memory, and marked coarsely.
func (s *Store) Shortages() uint64 { return s.bm.Shortages() }

// CoarseMarksQueued notes that a write of the bitmap has been queued. That write has not begun, so it will include all
// coarse marks so far.
func (s *Store) CoarseMarksQueued() {
	if s.IsOpen() {
		s.savedShortages = s.bm.Shortages()
	}
}

// HasUnsavedCoarseMarks reports whether bits of a range may have been set by coarse marking, and not be on their way to
// the disk yet.
func (s *Store) HasUnsavedCoarseMarks(first, end unit.Bit) bool {
	if !s.IsOpen() || s.bm.Shortages() == s.savedShortages {
		return false
	}
	for page, last := s.bm.PagesOf(first, end); page < last; page++ {
		if s.bm.DirtySet(page) || s.bm.Writing(page) {
			return true
		}
	}
	return false
}
