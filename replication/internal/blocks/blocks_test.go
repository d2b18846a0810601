package blocks

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication/unit"
)

func TestSetHasWhatWasAdded(t *testing.T) {
	var s Set
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		want, got, extents := map[unit.Bit]int{}, map[unit.Bit]int{}, []unit.Extent{}
		s.Clear()
		for range r.IntN(40) {
			from, n := unit.Sector(r.IntN(5*unit.SectorsPerExtent)), unit.Sector(1+r.IntN(1<<r.IntN(12)))
			for e := unit.ExtentOf(from); e <= unit.ExtentOf(from+n-1); e++ {
				if added := s.Add(e, from, n); added == slices.Contains(extents, e) {
					t.Fatalf("seed %d: extent %d is new: %v", seed, e, added)
				} else if added {
					extents = append(extents, e)
				}
			}
			for i := range n {
				want[unit.BitOf(from+i)] = 1
			}
		}
		s.Each(func(from, n unit.Sector) {
			for b := unit.BitOf(from); b < unit.BitOf(from+n); b++ {
				got[b]++
			}
		})
		if !maps.Equal(got, want) || !slices.Equal(slices.Collect(s.Extents()), extents) {
			t.Fatalf("seed %d: %d blocks, want %d in %v", seed, len(got), len(want), extents)
		}
	}
}
