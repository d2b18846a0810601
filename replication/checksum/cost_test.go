package checksum

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// attachLarge returns a slow disk of 256 GiB whose Guard has read no index.
func attachLarge() *plainDisk {
	a, _ := AreaBelow(256 << 30)
	d := newPlainDisk(Plan{Area: a, Epoch: 7, IsBlank: true})
	d.isSlow, d.taken, d.prospect = true, -10000, inSync
	return d
}

// waits returns how many waits for the disk in a row a request takes.
func (d *plainDisk) waits(kind Kind, off uint64) (n int) {
	clear(d.results)
	d.g.Start(&Request{ID: 1, Kind: kind, Off: off, Bytes: BlockBytes, Mem: bytes.Repeat([]byte{1}, BlockBytes)})
	for ; len(d.results) == 0; n++ {
		d.round()
	}
	return n
}

func TestWaitsInARow(t *testing.T) {
	d := attachLarge()
	want := func(what string, got, want int) {
		if got != want {
			t.Errorf("%s waits %d times, want %d", what, got, want)
		}
	}
	want("a write to a closed region", d.waits(Write, 0), 2)
	for d.now < 120e9 {
		d.now = d.g.NextTimer()
		for d.g.Tick(); len(d.queue) > 0; {
			d.round()
		}
	}
	want("a write to a region that was idle for two minutes", d.waits(Write, PageBytes), 1)
	d.g.Prepare(RegionBytes)
	d.round()
	want("a write whose region was opened beside the activity log", d.waits(Write, RegionBytes), 1)
	want("a read whose index and page are not in memory", d.waits(Read, 2*RegionBytes), 1)
}

func TestReadsNeedNoFurtherRequestAfterAReadAhead(t *testing.T) {
	const places, step = 20, 450 << 20
	p := testPlan(t)
	p.Area, _ = AreaBelow(10 << 30)
	d := newPlainDisk(p)
	for i := range uint64(places) {
		d.do(t, Write, i*step, blockOf(1))
	}
	d.g.Settle(func() {})
	p.IsNew = false
	d.attach(p)
	d.reads, d.taken = 0, -1000
	for at := uint64(0); at < p.Start; {
		at = d.do(t, ReadAhead, at, make([]byte, AheadBytes)).Next
	}
	for i := range uint64(places) {
		d.blocks[i*step][0] += byte(i % 2)
		if r := d.do(t, Read, i*step, blockOf(0)); (r.Errno == ErrnoMismatch) != (i%2 == 1) {
			t.Errorf("place %d has errno %d", i, r.Errno)
		}
	}
	if want := 2 + places + places/2; d.reads != want { // A corrupt block is read twice.
		t.Errorf("the disk has got %d reads, want %d", d.reads, want)
	}
}

func TestRandomWritesShareTheirOpenings(t *testing.T) {
	const writes, depth = 300, 32
	d, dice, data := attachLarge(), rand.New(rand.NewPCG(1, 1)), bytes.Repeat([]byte{1}, BlockBytes)
	for started := 0; len(d.results) < writes; d.round() {
		for ; started < writes && started-len(d.results) < depth; started++ {
			off := dice.Uint64N(d.g.Bytes()/BlockBytes) * BlockBytes
			d.g.Start(&Request{ID: uint64(started), Kind: Write, Off: off, Bytes: BlockBytes, Mem: data})
		}
	}
	t.Logf("%d writes of the label", d.writes-writes)
	if d.writes-writes > writes/10 {
		t.Errorf("%d writes take %d writes of the label", writes, d.writes-writes)
	}
}

func TestReadsAndWritesDoNotAllocate(t *testing.T) {
	d, data := newPlainDisk(testPlan(t)), bytes.Repeat([]byte{1}, 4*BlockBytes)
	requests := []Request{
		{Kind: Write, Bytes: 4 * BlockBytes, Mem: data},
		{Kind: Write, Off: PageBytes - BlockBytes, Bytes: 4 * BlockBytes, Mem: data},
		{Kind: Read, Bytes: 4 * BlockBytes, Mem: data},
		{Kind: Read, Off: PageBytes - 512, Bytes: 2 * BlockBytes, Mem: data[:2*BlockBytes]},
	}
	for i := range requests {
		if n := testing.AllocsPerRun(20, func() { d.g.Start(&requests[i]) }); n != 0 {
			t.Errorf("request %d allocates %v times", i, n)
		}
	}
}

// BenchmarkEntryCounts times what each page costs that enters or leaves the cache.
func BenchmarkEntryCounts(b *testing.B) {
	for name, sums := range map[string]int{"empty": 0, "sparse": 1, "full": pageBlocks} {
		b.Run(name, func(b *testing.B) {
			page := make([]byte, BlockBytes)
			for n := range sums {
				put(page, n, Sum(n+1))
			}
			for b.Loop() {
				entryCountsOf(page)
			}
		})
	}
}

func TestEntryCounts(t *testing.T) {
	dice, page := rand.New(rand.NewPCG(1, 2)), make([]byte, BlockBytes)
	kinds := []Sum{Unknown, lacking, discarded, ofZeroes, 1, discarded - 1}
	for round := range 200 {
		fill(page, kinds[round%len(kinds)])
		for range round % 5 * dice.IntN(3) {
			put(page, []int{0, pageBlocks - 1, dice.IntN(pageBlocks)}[dice.IntN(3)], kinds[dice.IntN(len(kinds))])
		}
		counts := map[Sum]uint16{}
		for n := range pageBlocks {
			counts[At(page, n)]++
		}
		want := entryCounts{ofData: counts[1] + counts[discarded-1], ofZeroes: counts[ofZeroes], lacking: counts[lacking], discarded: counts[discarded]}
		if got := entryCountsOf(page); got != want {
			t.Fatalf("round %d: the counts are %+v, want %+v", round, got, want)
		}
	}
}
