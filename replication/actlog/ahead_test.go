package actlog

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication/unit"
)

// writeAtRandom does writes one after the other, and returns how many transactions they took. Each
// extent has to be in the ring on disk before its write starts.
func writeAtRandom(t *testing.T, slots, extents, writes int, ahead bool) Ticket {
	l, area, dice := New(slots, DefaultRing), make([]byte, DefaultRing.Blocks()*BlockSize), rand.New(rand.NewPCG(3, 6))
	for at := 0; at < len(area); at += BlockSize {
		Tally{}.EncodeInitialised(area[at:])
	}
	block := make([]byte, BlockSize)
	for i := range writes {
		e := unit.Extent(dice.IntN(extents))
		if state, _ := l.Begin(e, e); state == Cold {
			if ahead {
				l.MarkAhead(unit.Extent(extents))
			}
			copy(area[l.Prepare(block)*BlockSize:], block)
			l.Committed()
		}
		if i%500 == 0 {
			r, err := Replay(area, DefaultRing)
			if err != nil || !slices.Contains(r.Extents, e) || len(r.Extents) > slots || int(slices.Max(r.Extents)) >= extents {
				t.Fatalf("write %d to extent %d: the ring names %d extents, up to %d: %v", i, e, len(r.Extents), slices.Max(r.Extents), err)
			}
		}
		l.End(e, e)
	}
	return l.Durable()
}

func TestMarkAhead(t *testing.T) {
	slots := DefaultRing.SlotLimit()
	if n := writeAtRandom(t, slots, 6100, 10000, true); n != 96 {
		t.Errorf("%d transactions for a volume of 96 regions that fits the log", n)
	}
	plain, ahead := writeAtRandom(t, slots, 65536, 10000, false), writeAtRandom(t, slots, 65536, 10000, true)
	if ahead > plain {
		t.Errorf("on a volume of ten times the log, marking ahead took %d transactions instead of %d", ahead, plain)
	}
}

func TestUnusedExtentsAreEvictedFirst(t *testing.T) {
	l, block := New(3, DefaultRing), make([]byte, BlockSize)
	for _, e := range []unit.Extent{500, 0, 900} {
		l.Begin(e, e)
		if e == 0 && l.MarkAhead(1000) != 1 {
			t.Fatal("the last free slot was not used")
		}
		l.Prepare(block)
		if evicted := slices.Collect(l.Evicted); e == 900 && !slices.Equal(evicted, []unit.Extent{1}) {
			t.Errorf("evicted %v, want the extent that nobody wrote to", evicted)
		}
		l.Committed()
		l.End(e, e)
	}
}
