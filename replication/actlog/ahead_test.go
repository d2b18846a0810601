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
		Seq{}.EncodeInitialised(area[at:])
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

// follow does one write, and all transactions that are due before and after it. It reports whether the write was cold.
func follow(l *Log, from, n unit.Sector, limit unit.Extent) bool {
	first, last := unit.ExtentOf(from), unit.ExtentOf(from+n-1)
	state, _ := l.Begin(first, last)
	l.FollowStream(from, from+n, limit)
	if l.Pending() > 0 {
		l.Prepare(make([]byte, BlockSize))
		l.Committed()
	}
	l.End(first, last)
	return state != Hot
}

func TestFollowStream(t *testing.T) {
	const extent, piece = unit.SectorsPerExtent, unit.SectorsPerExtent / 32
	for name, c := range map[string]struct {
		writes               unit.Sector
		at                   func(i unit.Sector) unit.Sector
		misses, transactions int // The most that are allowed.
	}{
		"in order":                     {200 * 32, func(i unit.Sector) unit.Sector { return i * piece }, 2, 29},
		"across the bounds of extents": {200 * 32, func(i unit.Sector) unit.Sector { return extent/4 + 7 + i*piece }, 2, 29},
		"reversed in groups of eight":  {200 * 32, func(i unit.Sector) unit.Sector { return (i ^ 7) * piece }, 2, 29},
		"four streams":                 {4 * 200 * 32, func(i unit.Sector) unit.Sector { return i%4*250*extent + i/4*piece }, 8, 116},
		"twice over more than the log": {2 * 270 * 32, func(i unit.Sector) unit.Sector { return i % (270 * 32) * piece }, 4, 76},
		"busy extents that lie apart":  {250 * 64, func(i unit.Sector) unit.Sector { return i%250*4*extent + i/250%32*piece }, 250, 250},
	} {
		l, misses := New(256, DefaultRing), 0
		for i := range c.writes {
			if follow(l, c.at(i), piece, 1000) {
				misses++
			}
		}
		if misses > c.misses || int(l.Durable()) > c.transactions {
			t.Errorf("%s: %d misses and %d transactions, want at most %d and %d", name, misses, l.Durable(), c.misses, c.transactions)
		}
	}
}

func TestStreamEndsWithTheVolume(t *testing.T) {
	l := New(256, DefaultRing)
	for e := range unit.Extent(10) {
		follow(l, e.Sector(), unit.SectorsPerExtent, 10)
	}
	if l.find(10) != none {
		t.Error("the log has an extent beyond the volume")
	}
}
