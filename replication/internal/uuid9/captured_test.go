package uuid9

import (
	"slices"
	"testing"
)

// What DRBD 9.3.3 nodes had after a resync, as they announced it. We remember one more: the
// generation that the resync began with, where no slot names it.
func TestFinishTargetAsCaptured(t *testing.T) {
	const g1, g2, g3, r = genA, genB, genC, genD
	for _, c := range []struct {
		self, source int
		own          Table
		said         *Ancestry
		slots        map[int]uint64
		history      []uint64
	}{
		{2, 0, table(2, g2, map[int]uint64{0: g2}, r), other(said(g3, 0, 0, r), 2, g2), nil, []uint64{r}},
		{1, 0, table(1, g2, map[int]uint64{2: g1}, g1), other(other(said(g3, 0, 0, r), 1, g2), 2, g1), map[int]uint64{2: g2}, []uint64{r, g1}},
	} {
		c.own.FinishTarget(c.said, c.own.Current, 0)
		if c.own.Current != g3 {
			t.Errorf("node %d is at %x", c.self, c.own.Current)
		}
		for n, p := range c.own.Peers {
			if p.Bitmap != c.slots[n] {
				t.Errorf("node %d counts for %d since %x, not %x", c.self, n, p.Bitmap, c.slots[n])
			}
		}
		got := slices.DeleteFunc(c.own.History[:], func(h uint64) bool { return h == 0 || h == g2 })
		if !slices.Equal(got, c.history) {
			t.Errorf("node %d remembers %x, not %x", c.self, got, c.history)
		}
	}
}

func table(self int, current uint64, slots map[int]uint64, history ...uint64) Table {
	t := Table{Self: self, Slots: 2, Current: current}
	for n := range t.Peers {
		t.Peers[n] = Record{Bitmap: slots[n], Slot: -1}
		if n < 3 && n != self {
			t.Peers[n].Slot = n
		}
	}
	copy(t.History[:], history)
	return t
}
