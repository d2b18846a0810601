package bitmap

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/urbd/urbd/replication/unit"
)

// purse is a Memory with a number of segments, which are full of garbage.
type purse struct {
	left, out int
	words     int // that the bitmap uses of a segment
}

func (p *purse) Take(bool) []uint64 {
	if p.left == 0 {
		return nil
	}
	p.left, p.out = p.left-1, p.out+1
	segment := make([]uint64, p.words)
	for i := range segment {
		segment[i] = 0xdeadbeefdeadbeef
	}
	return segment
}

func (p *purse) Give([]uint64) { p.left, p.out = p.left+1, p.out-1 }

// trial is a sparse bitmap beside a dense model, and a disk that gets the bitmap's dirty pages.
type trial struct {
	*testing.T
	*rand.Rand
	seed   uint64
	o      Options
	memory *purse
	b      *Bitmap
	m      model
	disk   []byte
}

// A sparse bitmap equals a dense model while it has leaves. Without leaves it differs only by
// further bits in the chunks that it was to change, and the disk gets those bits too.
func TestSparseAgainstDenseModel(t *testing.T) {
	var shortages uint64
	for seed := range uint64(120) {
		x := &trial{T: t, Rand: rand.New(rand.NewPCG(seed, 36)), seed: seed}
		x.o = Options{ChunkBits: 64 << x.IntN(5), SegmentLeaves: 1 + x.IntN(3)}
		slots, n := 1+x.IntN(4), unit.Bit(1+x.IntN(12000))
		if seed%10 == 0 {
			x.o.ChunkBits, slots, n = 32768, 2, 70000
		}
		x.memory = &purse{left: []int{0, 2, 1 << 20}[seed%3], words: x.o.SegmentLeaves * (1 + x.o.ChunkBits/64)}
		x.o.Memory = x.memory
		x.b, x.m = NewSparse(n, slots, x.o), newModel(n, slots)
		x.disk = make([]byte, x.b.Pages()*PageSize)
		for range 60 {
			before := x.b.Shortages()
			x.step()
			shortages += x.b.Shortages() - min(before, x.b.Shortages())
		}
		if seed%3 == 2 && x.b.Shortages() > 0 {
			t.Fatalf("seed %d: a shortage although there was memory", seed)
		}
		x.resyncInAnyOrder()
	}
	if shortages < 100 {
		t.Errorf("only %d shortages: the test does not test coarse marking", shortages)
	}
}

func (x *trial) step() {
	slot, first := x.IntN(x.b.Slots()), unit.Bit(x.Uint64N(uint64(x.b.Bits())))
	end := min(x.b.Bits(), first+unit.Bit(x.IntN(2<<x.IntN(13))))
	shortages, weight := x.b.Shortages(), x.b.Weight(slot)
	switch k := x.IntN(20); {
	case k < 10:
		x.m.fill(slot, first, end, true)
		if n := x.b.Set(slot, first, end); weight+n != x.b.Weight(slot) {
			x.Fatalf("seed %d: Set says %d, the weight went from %d to %d", x.seed, n, weight, x.b.Weight(slot))
		}
	case k < 17:
		x.m.fill(slot, first, end, false)
		if n := x.b.Clear(slot, first, end); weight-n != x.b.Weight(slot) {
			x.Fatalf("seed %d: Clear says %d, the weight went from %d to %d", x.seed, n, weight, x.b.Weight(slot))
		}
	case k == 17:
		x.resize(unit.Bit(1+x.IntN(12000)), slot == 0)
		first, end = 0, x.b.Bits()
	default:
		x.reload()
		shortages, first, end = 0, 0, x.b.Bits()
	}
	if x.b.Shortages() != shortages {
		x.allowExtraBits(first, end)
	}
	x.compare()
}

func (x *trial) resize(to unit.Bit, setNew bool) {
	was := x.b.Bits()
	x.b.Resize(to, nil, setNew)
	for s := range x.m {
		x.m[s] = append(x.m[s][:min(was, to)], make([]bool, to-min(was, to))...)
		x.m.fill(s, was, to, setNew)
	}
	old := x.disk
	x.disk = bytes.Repeat([]byte{0xff}, x.b.Pages()*PageSize)
	copy(x.disk, old)
}

// reload writes the dirty pages, and reads the disk into a new bitmap.
func (x *trial) reload() {
	for p, ok := x.b.NextDirty(0); ok; p, ok = x.b.NextDirty(p + 1) {
		x.b.BeginWrite(p, x.disk[p*PageSize:][:PageSize])
		x.b.EndWrite(p, true)
	}
	if !bytes.Equal(x.disk, x.m.disk(x.b.Pages())) {
		x.Fatalf("seed %d: the disk differs after all dirty pages were written", x.seed)
	}
	x.b.Release()
	if x.memory.out != 0 {
		x.Fatalf("seed %d: Release kept %d segments", x.seed, x.memory.out)
	}
	x.b = NewSparse(x.b.Bits(), x.b.Slots(), x.o)
	for p := range x.b.Pages() {
		x.b.DecodePage(p, x.disk[p*PageSize:][:PageSize])
	}
}

// allowExtraBits copies into the model what the bitmap has set in the chunks of a range.
func (x *trial) allowExtraBits(first, end unit.Bit) {
	chunk := unit.Bit(x.o.ChunkBits)
	for s := range x.m {
		for i := first / chunk * chunk; i < min(x.b.Bits(), (end+chunk-1)/chunk*chunk); i++ {
			if x.b.Test(s, i) && !x.m[s][i] {
				x.m[s][i] = true
				if !x.b.Coarse(s) {
					x.Fatalf("seed %d: slot %d has the extra bit %d and is not called coarse", x.seed, s, i)
				}
			}
		}
	}
}

// compare walks the runs of every slot.
func (x *trial) compare() {
	for s := range x.m {
		var weight uint64
		for first := unit.Bit(0); first < x.b.Bits(); {
			end, set := x.b.Run(s, first)
			want, ok := x.m.next(s, first, !set)
			if !ok {
				want = x.b.Bits()
			}
			if end != want || end == first {
				x.Fatalf("seed %d: slot %d has a run [%d, %d) of %v, in the model it ends at %d", x.seed, s, first, end, set, want)
			}
			if set {
				weight += uint64(end - first)
			}
			first = end
		}
		if count := x.b.Count(s, 0, x.b.Bits()); x.b.Weight(s) != weight || count != weight {
			x.Fatalf("seed %d: slot %d has weight %d and count %d, want %d", x.seed, s, x.b.Weight(s), count, weight)
		}
	}
}

// resyncInAnyOrder clears what is dirty in passes, without any further memory.
func (x *trial) resyncInAnyOrder() {
	const request = 256
	x.memory.left = 0
	for s := range x.b.Slots() {
		for x.b.Weight(s) > 0 {
			before := x.b.Weight(s)
			for _, i := range x.Perm(int(x.b.Bits()/request) + 1) {
				x.b.Clear(s, unit.Bit(i*request), min(x.b.Bits(), unit.Bit(i*request+request)))
			}
			if x.b.Weight(s) == before {
				x.Fatalf("seed %d: a pass over slot %d cleared none of %d bits", x.seed, s, before)
			}
		}
		if x.b.Coarse(s) {
			x.Fatalf("seed %d: a clean slot is called coarse", x.seed)
		}
	}
	if x.b.Leaves() != 0 || x.memory.out > 2*x.b.Slots() { // MakeRoom may have taken so many.
		x.Fatalf("seed %d: a clean bitmap has %d leaves and %d segments", x.seed, x.b.Leaves(), x.memory.out)
	}
}

// A first sync of 20 TiB needs no leaf while its blocks arrive in order.
func TestFullSyncNeedsNoLeaves(t *testing.T) {
	const bits = 20 << 28
	b := NewSparse(bits, 2, Options{Memory: &purse{}})
	b.SetAll(0)
	b.SetAll(1)
	for at := unit.Bit(0); at < 1<<20; at += 32 {
		b.Clear(0, at, at+32)
	}
	if next, _ := b.FindNext(0, 0); b.Leaves() != 0 || b.Shortages() != 0 || next != 1<<20 || b.Weight(1) != bits {
		t.Errorf("%d leaves, %d shortages, next bit %d, weight %d", b.Leaves(), b.Shortages(), next, b.Weight(1))
	}
}

// stock is a Memory whose segments exist beforehand.
type stock [][]uint64

func (s *stock) Take(bool) (segment []uint64) {
	if n := len(*s) - 1; n >= 0 {
		segment, *s = (*s)[n], (*s)[:n]
	}
	return segment
}

func (s *stock) Give(segment []uint64) { *s = append(*s, segment) }

// Marking allocates nothing, whether it takes leaves, runs out of them or gives them back.
func TestSparseAllocatesNothing(t *testing.T) {
	memory := stock{make([]uint64, SegmentWords), make([]uint64, SegmentWords)}
	b := NewSparse(300<<15, 1, Options{Memory: &memory})
	n := testing.AllocsPerRun(3, func() {
		for at := unit.Bit(0); at < b.Bits(); at += 1 << 14 {
			b.Set(0, at, at+1)
		}
		b.ClearAll(0)
	})
	if n != 0 || b.Shortages() == 0 || len(memory) != 2 {
		t.Errorf("%v allocations, %d shortages, %d segments came back", n, b.Shortages(), len(memory))
	}
}

func TestGrowingIntoZeroesWritesOnlyWhatIsUnknown(t *testing.T) {
	b := NewSparse(100, 1, Options{})
	b.NoteZeroes(3)
	b.Resize(4<<15, nil, false)
	for page, want := range []bool{true, false, false, true} {
		if b.Dirty(page) != want {
			t.Errorf("page %d: dirty is %v", page, !want)
		}
	}
	b = NewSparse(0, 1, Options{})
	b.NoteZeroes(3)
	b.Resize(3<<15, nil, true)
	b.Resize(1, nil, false)
	b.Resize(3<<15, nil, false)
	if !b.Dirty(2) {
		t.Error("a page that had bits before the bitmap shrank is taken for zeroes")
	}
}
