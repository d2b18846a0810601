package uuid9

import (
	"slices"

	"github.com/urbd/urbd/replication/uuid"
)

// This file decides which generations a full history of UUIDs forgets. In a cluster that agrees on its Primary by Paxos
// (package record), each promotion begins a generation, so the history is soon full. A disk that comes back with a
// forgotten generation would be refused as a split brain, or as unrelated. The generations that absent disks may have
// are therefore kept in preference to others.

const (
	// oldFrom is the index from which an entry of the history is about to be forgotten.
	oldFrom = Nodes * 3 / 4

	// renewedAt is the index to which such an entry is moved. DRBD 8.4 takes the entries before it for the latest ones.
	renewedAt = 2

	// mayHaveFollowed is how many generations a disk is taken to be ahead of the bitmap UUID toward it, at most.
	mayHaveFollowed = 4
)

// ofAbsentDisks returns the ancestors of s that an absent disk may have. Those are the bitmap UUIDs, the
// one of day 0 among them, and the first generations after each of them.
func (s *Ancestry) ofAbsentDisks() (all []uint64) {
	for n, gen := range s.Bitmaps {
		if gen == Unknown || noData(gen) || slices.Contains(s.Bitmaps[:n], gen) {
			continue
		}
		all = append(all, gen&^uuid.PrimaryBit)
		for range mayHaveFollowed {
			i := slices.IndexFunc(s.History[:], func(child uint64) bool { return isChildByAnyNode(child, gen) })
			if i < 0 {
				break
			}
			gen = s.History[i]
			all = append(all, gen)
		}
	}
	return all
}

// Remember keeps a nearly full history from dropping generations that absent disks may have, and restores those that it
// has dropped. from is the ancestry of a disk with the same current generation. Remember reports whether it has changed
// t.
func (t *Table) Remember(from *Ancestry) (changed bool) {
	if t.History[oldFrom] == 0 || !same(from.Current, t.Current) {
		return false
	}
	for _, gen := range from.ofAbsentDisks() {
		isBitmap := slices.ContainsFunc(t.Peers[:], func(r Record) bool { return same(r.Bitmap, gen) })
		at := slices.IndexFunc(t.History[:], func(h uint64) bool { return same(h, gen) })
		if isBitmap || same(gen, t.Current) || at >= 0 && at < oldFrom {
			continue
		}
		if at < 0 {
			at = Nodes - 1
		}
		copy(t.History[renewedAt+1:at+1], t.History[renewedAt:at])
		t.History[renewedAt], changed = gen, true
	}
	return changed
}

// ShortHistory returns the two ancestors that are stored where there is no room for more, as in v08 meta data. They
// are the latest ones, unless the first generation after a bitmap UUID would then be forgotten.
func (t *Table) ShortHistory() (latest, second uint64) {
	for _, r := range t.Peers {
		if r.Slot < 0 || noData(r.Bitmap) {
			continue
		}
		if i := slices.IndexFunc(t.History[:], func(gen uint64) bool { return isChildByAnyNode(gen, r.Bitmap) }); i > 1 {
			return t.History[0], t.History[i]
		}
	}
	return t.History[0], t.History[1]
}

// ancestry returns the table's generation with its ancestors.
func (t *Table) ancestry() *Ancestry {
	s := &Ancestry{Current: t.Current, History: t.History}
	for n, r := range t.Peers {
		s.Bitmaps[n] = r.Bitmap
	}
	return s
}
