package interval

import (
	"math/rand/v2"
	"testing"

	"github.com/urbd/urbd/replication/unit"
)

// held is a busy range as a test knows it.
type held struct {
	from, end unit.Sector
	kind      Kind
	owner     uint32
	handle    int32
	stamp     int
}

// The set says what a list of all ranges says, however large they are and wherever they lie.
func TestSetIsAList(t *testing.T) {
	kinds := []Kind{Write, PeerWrite, Resync, Request, Read, Verify}
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 2))
		var s Set
		s.Init(8)
		var list []held
		span := func() (from, end unit.Sector) {
			from = unit.Sector(rng.IntN(20000))
			size := 1 + rng.IntN(300)
			if rng.IntN(10) == 0 {
				size = 1 + rng.IntN(20000) // more than a request has: a discard
			}
			return from, from + unit.Sector(size)
		}
		for step := range 500 {
			if from, end := span(); len(list) < 40 && rng.IntN(2) == 0 {
				v := held{from: from, end: end, kind: kinds[rng.IntN(len(kinds))], owner: uint32(step), stamp: step}
				v.handle = s.Add(from, end, v.kind, v.owner)
				list = append(list, v)
			} else if len(list) > 0 && rng.IntN(2) == 0 {
				i := rng.IntN(len(list))
				s.Remove(list[i].handle)
				list = append(list[:i], list[i+1:]...)
			}
			from, end := span()
			of := Kind(rng.IntN(64))
			overlaps, owners := false, 0
			for _, v := range list {
				meets := v.from < end && from < v.end
				overlaps = overlaps || meets && v.kind&of != 0
				if meets && v.kind == Write {
					owners += int(v.owner)
				}
			}
			if got := s.Overlaps(from, end, of); got != overlaps {
				t.Fatalf("seed %d, step %d: %d to %d, kinds %b: overlaps %v", seed, step, from, end, of, got)
			}
			s.Each(from, end, Write, func(_, _ unit.Sector, owner uint32) { owners -= int(owner) })
			if owners != 0 || s.Len() != len(list) {
				t.Fatalf("seed %d, step %d: other writes than there are, or not %d ranges but %d", seed, step, len(list), s.Len())
			}
			if len(list) == 0 {
				continue
			}
			v, before := list[rng.IntN(len(list))], false
			for _, w := range list {
				before = before || w.stamp < v.stamp && w.kind&of != 0 && w.from < v.end && v.from < w.end
			}
			if got := s.OverlapsBefore(v.handle, of); got != before {
				t.Fatalf("seed %d, step %d: somebody came before %+v: %v", seed, step, v, got)
			}
			if owner, ok := s.Owner(v.from, v.kind, func(uint32) bool { return true }); v.end-v.from < 256 && (!ok || s.all[v.handle].from != v.from || !known(list, v, owner)) {
				t.Fatalf("seed %d, step %d: %+v belongs to %d, %v", seed, step, v, owner, ok)
			}
		}
	}
}

// known tells whether somebody holds a range of that kind which begins where v does.
func known(list []held, v held, owner uint32) bool {
	for _, w := range list {
		if w.from == v.from && w.kind == v.kind && w.owner == owner {
			return true
		}
	}
	return false
}
