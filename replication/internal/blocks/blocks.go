// Package blocks implements a set of a volume's 4 KiB blocks. It is meant for blocks that lie in few extents.
package blocks

import (
	"iter"
	"math/bits"

	"github.com/urbd/urbd/replication/unit"
)

// Set is a set of blocks. It takes 140 bytes for each extent in which it has a block. The zero value is empty.
type Set struct {
	extents []extent
	places  map[unit.Extent]int
}

type extent struct {
	number unit.Extent
	words  [unit.BitsPerExtent / 64]uint64
}

// Add adds the blocks of extent e that the sectors [from, from+n) touch. It reports whether e is new to the set.
func (s *Set) Add(e unit.Extent, from, n unit.Sector) (added bool) {
	i, had := s.places[e]
	if !had {
		if s.places == nil {
			s.places = map[unit.Extent]int{}
		}
		i = len(s.extents)
		s.places[e], s.extents = i, append(s.extents, extent{number: e})
	}
	base := unit.BitOf(e.Sector())
	first, end := unit.Outward(from, n)
	for b := max(first, base); b < min(end, base+unit.BitsPerExtent); b++ {
		s.extents[i].words[(b-base)/64] |= 1 << (b % 64)
	}
	return !had
}

// Extents yields the extents in which the set has a block, in the order in which they were added.
func (s *Set) Extents() iter.Seq[unit.Extent] {
	return func(yield func(unit.Extent) bool) {
		for i := range s.extents {
			if !yield(s.extents[i].number) {
				return
			}
		}
	}
}

// Each calls f for runs of sectors that cover the set.
func (s *Set) Each(f func(from, n unit.Sector)) {
	for i := range s.extents {
		e := &s.extents[i]
		for k, w := range e.words {
			for w != 0 {
				first := bits.TrailingZeros64(w)
				n := bits.TrailingZeros64(^(w >> first))
				f(e.number.Sector()+unit.Bit(64*k+first).Sector(), unit.Bit(n).Sector())
				w &^= 1<<(first+n) - 1
			}
		}
	}
}

// Clear empties the set, which keeps its memory.
func (s *Set) Clear() {
	s.extents = s.extents[:0]
	clear(s.places)
}
