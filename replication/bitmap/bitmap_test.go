package bitmap

import (
	"bytes"
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/urbd/urbd/replication/unit"
)

// model is the dumb bitmap: one bool per bit.
type model [][]bool

func newModel(bits unit.Bit, slots int) model {
	m := make(model, slots)
	for s := range m {
		m[s] = make([]bool, bits)
	}
	return m
}

func (m model) fill(slot int, first, end unit.Bit, to bool) (changed uint64) {
	for i := first; i < end; i++ {
		if m[slot][i] != to {
			changed++
		}
		m[slot][i] = to
	}
	return changed
}

// disk lays the model out as the meta data do, bit by bit.
func (m model) disk(pages int) []byte {
	d := make([]byte, pages*PageSize)
	for s := range m {
		for b, set := range m[s] {
			if set {
				word := b>>5*len(m) + s
				d[4*word+b&31>>3] |= 1 << (b & 7)
			}
		}
	}
	return d
}

func (m model) next(slot int, from unit.Bit, want bool) (unit.Bit, bool) {
	for i := from; i < unit.Bit(len(m[slot])); i++ {
		if m[slot][i] == want {
			return i, true
		}
	}
	return 0, false
}

func drawRange(t *rapid.T, b *Bitmap) (first, end unit.Bit) {
	first = unit.Bit(rapid.Uint64Range(0, uint64(b.Bits())).Draw(t, "first"))
	return first, unit.Bit(rapid.Uint64Range(uint64(first), uint64(b.Bits())).Draw(t, "end"))
}

// TestAgainstModel drives a bitmap, a model and a disk that only ever sees
// encoded pages.
func TestAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		slots := rapid.IntRange(1, 5).Draw(t, "slots")
		bits := unit.Bit(rapid.IntRange(0, 40000).Draw(t, "bits"))
		b, m := New(bits, slots, nil), newModel(bits, slots)
		disk := make([]byte, b.Pages()*PageSize)
		slot := func(t *rapid.T) int { return rapid.IntRange(0, slots-1).Draw(t, "slot") }
		t.Repeat(map[string]func(*rapid.T){
			"set": func(t *rapid.T) {
				s := slot(t)
				first, end := drawRange(t, b)
				if got, want := b.Set(s, first, end), m.fill(s, first, end, true); got != want {
					t.Fatalf("Set = %d, want %d", got, want)
				}
			},
			"clear": func(t *rapid.T) {
				s := slot(t)
				first, end := drawRange(t, b)
				if got, want := b.Clear(s, first, end), m.fill(s, first, end, false); got != want {
					t.Fatalf("Clear = %d, want %d", got, want)
				}
			},
			"find": func(t *rapid.T) {
				s := slot(t)
				from, _ := drawRange(t, b)
				wantBit, want := m.next(s, from, true)
				if bit, ok := b.FindNext(s, from); ok != want || ok && bit != wantBit {
					t.Fatalf("FindNext(%d) = %d, %v; want %d, %v", from, bit, ok, wantBit, want)
				}
				wantBit, want = m.next(s, from, false)
				if bit, ok := b.FindNextClear(s, from); ok != want || ok && bit != wantBit {
					t.Fatalf("FindNextClear(%d) = %d, %v; want %d, %v", from, bit, ok, wantBit, want)
				}
			},
			"flush": func(t *rapid.T) {
				for p, ok := b.NextDirty(0); ok; p, ok = b.NextDirty(p + 1) {
					b.BeginWrite(p, disk[p*PageSize:][:PageSize])
					b.EndWrite(p, true)
				}
				if want := m.disk(b.Pages()); !bytes.Equal(disk, want) {
					t.Fatal("the disk differs after all dirty pages were written")
				}
			},
			"reload": func(t *rapid.T) {
				c := New(b.Bits(), slots, nil)
				for p := range b.Pages() {
					buf := make([]byte, PageSize)
					b.EncodePage(p, buf)
					c.DecodePage(p, buf)
				}
				for s := range slots {
					if c.Weight(s) != b.Weight(s) {
						t.Fatalf("slot %d: weight %d after reload, was %d", s, c.Weight(s), b.Weight(s))
					}
				}
			},
			"resize": func(t *rapid.T) {
				to := unit.Bit(rapid.IntRange(0, 40000).Draw(t, "to"))
				setNew := rapid.Bool().Draw(t, "setNew")
				was := b.Bits()
				b.Resize(to, nil, setNew)
				for s := range m {
					m[s] = append(m[s][:min(was, to)], make([]bool, to-min(was, to))...)
					if to > was {
						m.fill(s, was, to, setNew)
					}
				}
				old := disk // what was there before is garbage for the new bits
				disk = bytes.Repeat([]byte{0xff}, b.Pages()*PageSize)
				copy(disk, old)
			},
			"": func(t *rapid.T) { b.compare(t, m) },
		})
	})
}

func (b *Bitmap) compare(t *rapid.T, m model) {
	for s := range m {
		n := uint64(0)
		for i, want := range m[s] {
			if b.Test(s, unit.Bit(i)) != want {
				t.Fatalf("slot %d, bit %d: %v, want %v", s, i, !want, want)
			}
			if want {
				n++
			}
		}
		if b.Weight(s) != n || b.Count(s, 0, b.Bits()) != n {
			t.Fatalf("slot %d: weight %d, count %d, want %d", s, b.Weight(s), b.Count(s, 0, b.Bits()), n)
		}
	}
}

// TestDirtySet: a page is dirty-set exactly if a bit went from 0 to 1 since it
// was last clean.
func TestDirtySet(t *testing.T) {
	b := New(3*32768, 1, nil)
	b.Set(0, 40000, 40001)
	if p, ok := b.NextDirtySet(0); !ok || p != 1 {
		t.Fatalf("NextDirtySet = %d, %v; want page 1", p, ok)
	}
	b.MarkClean(1)
	b.Set(0, 40000, 40001) // nothing new
	b.Clear(0, 40000, 40001)
	if !b.Dirty(1) || b.DirtySet(1) {
		t.Fatal("a page with a cleared bit is dirty, but not dirty-set")
	}
}

func TestWriteInFlight(t *testing.T) {
	b := New(32768, 1, nil)
	buf := make([]byte, PageSize)
	b.Set(0, 0, 1)
	b.BeginWrite(0, buf)
	b.Set(0, 1, 2)
	if !b.Dirty(0) || !b.Writing(0) || buf[0] != 1 {
		t.Fatal("a bit that was set during the write must make the page dirty again")
	}
	b.EndWrite(0, true)
	b.BeginWrite(0, buf)
	b.EndWrite(0, false)
	if !b.DirtySet(0) {
		t.Fatal("a failed write must leave the page dirty")
	}
}

func TestPagesOf(t *testing.T) {
	b := New(1<<20, 3, nil) // a page holds 1024 words: 341 or 342 of each slot
	for _, c := range []struct {
		from, to   unit.Bit
		first, end int
	}{
		{0, 1024, 0, 1},
		{10 * 1024, 11 * 1024, 0, 2}, // words 960..1055
		{1<<20 - 1, 1 << 30, 95, 96},
		{1 << 20, 1 << 30, 0, 0},
	} {
		if first, end := b.PagesOf(c.from, c.to); first != c.first || end != c.end {
			t.Errorf("PagesOf(%d, %d) = %d, %d; want %d, %d", c.from, c.to, first, end, c.first, c.end)
		}
	}
}

func TestRun(t *testing.T) {
	b := New(200, 1, nil)
	b.Set(0, 3, 70)
	var got []string
	for from := unit.Bit(0); from < b.Bits(); {
		end, set := b.Run(0, from)
		got = append(got, fmt.Sprint(from, "-", end, " ", set))
		from = end
	}
	if want := "[0-3 false 3-70 true 70-200 false]"; fmt.Sprint(got) != want {
		t.Errorf("runs %v, want %v", got, want)
	}
}

func TestOutOfRangePanics(t *testing.T) {
	b := New(100, 2, nil)
	for name, f := range map[string]func(){
		"slot":  func() { b.Set(2, 0, 1) },
		"range": func() { b.Set(0, 99, 101) },
		"order": func() { b.Clear(0, 2, 1) },
		"page":  func() { b.EncodePage(1, make([]byte, PageSize)) },
		"twice": func() { b.BeginWrite(0, make([]byte, PageSize)); b.BeginWrite(0, make([]byte, PageSize)) },
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if recover() == nil {
					t.Error("no panic")
				}
			}()
			f()
		})
	}
}

func TestTerabyteCosts32MiB(t *testing.T) {
	if got := 8 * WordsFor(unit.BitsFor(1<<31), 1); got != 32<<20 {
		t.Errorf("%d bytes for 1 TiB", got)
	}
}

func TestNoAllocations(t *testing.T) {
	b := New(1<<20, 2, nil)
	buf := make([]byte, PageSize)
	if n := testing.AllocsPerRun(100, func() {
		b.Set(1, 5000, 5003)
		b.Clear(1, 5000, 5001)
		p, _ := b.NextDirtySet(0)
		b.BeginWrite(p, buf)
		b.EndWrite(p, true)
		b.Clear(1, 5000, 5003)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkSet(b *testing.B) {
	m := New(1<<28, 1, nil)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		bit := unit.Bit(i*7919) % (1<<28 - 32)
		m.Set(0, bit, bit+1)
	}
}

func BenchmarkSetAll1TiB(b *testing.B) {
	m := New(1<<28, 1, nil)
	for b.Loop() {
		m.SetAll(0)
		m.ClearAll(0)
	}
}

func BenchmarkFindNextEmpty1TiB(b *testing.B) {
	m := New(1<<28, 1, nil)
	for b.Loop() {
		m.FindNext(0, 0)
	}
}

func BenchmarkEncodePage(b *testing.B) {
	m, buf := New(1<<20, 3, nil), make([]byte, PageSize)
	b.SetBytes(PageSize)
	b.ReportAllocs()
	for b.Loop() {
		m.EncodePage(1, buf)
	}
}
