package checksum

import (
	"bytes"
	"testing"

	"github.com/urbd/urbd/replication/compare"
)

// plainDisk is a Host and a Memory whose disk does each operation at once, and loses nothing.
type plainDisk struct {
	g       *Guard
	blocks  map[uint64][]byte
	results map[uint64]Result
	writes  int
	reads   int
	taken   int
	now     int64

	holdsPages bool // The write of a page does not end by itself.
	held       *IO

	isSlow    bool // Operations end in rounds.
	queue     []*IO
	prospect  compare.Prospect // Its masks are cut to the doubt.
	questions []compare.Question
}

// inSync is the prospect beside a disk that is in sync under protocol C.
var inSync = compare.Prospect{Counts: ^uint64(0), OutlastsCrash: true}

func newPlainDisk(p Plan) *plainDisk {
	d := &plainDisk{blocks: map[uint64][]byte{}, results: map[uint64]Result{}}
	d.attach(p)
	return d
}

func (d *plainDisk) attach(p Plan) {
	d.g, d.taken = nil, 0
	d.g = New(p, d, d)
	if label := d.held; p.IsNew {
		d.held = nil
		d.g.Done(label, 0)
	}
}

func (d *plainDisk) ReadAt(p []byte, off int64) (int, error) {
	for at := 0; at < len(p); at += 512 {
		sector := p[at:][:512]
		clear(sector[copy(sector, d.blocks[uint64(off)+uint64(at)]):])
	}
	return len(p), nil
}

func (d *plainDisk) WriteAt(p []byte, off int64) (int, error) {
	for at := 0; at < len(p); at += 512 {
		place := uint64(off) + uint64(at)
		d.blocks[place] = append(d.blocks[place][:0], p[at:][:512]...)
	}
	return len(p), nil
}

func (d *plainDisk) Issue(x *IO) {
	if x.Kind == Write {
		d.writes++
		_, _ = d.WriteAt(x.Mem, int64(x.Off))
	} else {
		d.reads++
		_, _ = d.ReadAt(x.Mem, int64(x.Off))
	}
	switch {
	case x.job == writingPage && d.holdsPages || d.g == nil:
		d.held = x
	case d.isSlow:
		d.queue = append(d.queue, x)
	case x.Kind == FindHole:
		d.g.Done(x, ErrnoNoHole)
	default:
		d.g.Done(x, 0)
	}
}

// round ends all operations that a slow disk has. It stands for one wait.
func (d *plainDisk) round() {
	queue := d.queue
	d.queue = nil
	for _, x := range queue {
		d.g.Done(x, 0)
	}
}

func (d *plainDisk) Prospect(doubt compare.Unverified) compare.Prospect {
	p := d.prospect
	p.Counts, p.Final = p.Counts&doubt.Blocks, p.Final&doubt.Blocks
	if doubt.Asked != 0 {
		p.Counts = 0
	}
	return p
}

func (d *plainDisk) Ask(q compare.Question)          { d.questions = append(d.questions, q) }
func (d *plainDisk) ServedUnverified(uint64, uint32) {}

func (d *plainDisk) Finish(id uint64, r Result) { d.results[id] = r }
func (d *plainDisk) Mismatch(uint64)            {}
func (d *plainDisk) FlushFailed()               {}
func (d *plainDisk) NeedsBackfill()             {}
func (d *plainDisk) Now() int64                 { return d.now }
func (d *plainDisk) Give([]byte)                { d.taken-- }
func (d *plainDisk) Surplus() int               { return 0 }
func (d *plainDisk) Scratch() []byte            { return make([]byte, 33*BlockBytes) }

func (d *plainDisk) Take() []byte {
	if d.taken == LeastBlocks {
		return nil
	}
	d.taken++
	return make([]byte, BlockBytes)
}

func (d *plainDisk) do(t *testing.T, kind Kind, off uint64, mem []byte) Result {
	t.Helper()
	clear(d.results)
	d.g.Start(&Request{ID: 1, Kind: kind, Off: off, Bytes: uint32(len(mem)), Mem: mem})
	r, hasEnded := d.results[1]
	if !hasEnded {
		t.Fatalf("a request of kind %d at %d does not end", kind, off)
	}
	return r
}

func testPlan(t *testing.T) Plan {
	a, ok := AreaBelow(64 << 30)
	if !ok {
		t.Fatal("no area")
	}
	return Plan{Area: a, Epoch: 7, IsBlank: true, IsNew: true}
}

func TestSumsOutlastEvictionsAndAnAttach(t *testing.T) {
	p := testPlan(t)
	d, data := newPlainDisk(p), bytes.Repeat([]byte{1, 2, 3, 4}, BlockBytes/2)
	const places, step = 300, 200<<20 - BlockBytes
	for i := range uint64(places) {
		d.do(t, Write, i*step, data)
	}
	d.g.Settle(func() {})
	p.IsNew = false
	d.attach(p)
	for i := range uint64(places) {
		if r := d.do(t, Read, i*step+512, make([]byte, BlockBytes)); r.Errno != 0 {
			t.Fatalf("place %d: a good read has errno %d", i, r.Errno)
		}
		d.blocks[i*step+BlockBytes+1024][5]++
		if r := d.do(t, Read, i*step+512, make([]byte, BlockBytes)); r.Errno != ErrnoMismatch {
			t.Fatalf("place %d: a read that touches a corrupt block has errno %d", i, r.Errno)
		}
	}
	for off := uint64(0); off < p.Start; off += RegionBytes {
		if d.do(t, Survey, off, nil).Lacks {
			t.Fatalf("the region at %d has lost sums", off)
		}
	}
	if s := d.g.Stats(); s.Known != 2*places || s.Surveyed != p.Start {
		t.Fatalf("%+v, want %d known sums", s, 2*places)
	}
}

func TestOnlyTheFirstWriteOpensARegion(t *testing.T) {
	d, data := newPlainDisk(testPlan(t)), bytes.Repeat([]byte{1}, BlockBytes)
	d.writes, d.prospect = 0, inSync
	for i := range uint64(10) {
		d.do(t, Write, i<<22, data)
	}
	if d.writes != 11 {
		t.Fatalf("ten writes took %d", d.writes)
	}
	for d.g.Stats().OpenRegions > 0 {
		d.now = d.g.NextTimer()
		d.g.Tick()
	}
	if d.now != 600e9 {
		t.Fatalf("the region is closed after %d ns", d.now)
	}
	d.now = d.g.NextTimer()
	d.g.Tick()
	if d.g.NextTimer() != 0 {
		t.Fatal("an idle disk keeps a timer")
	}
}

func TestARegionClosesSoonWhereNoOtherCopyWouldCount(t *testing.T) {
	p := testPlan(t)
	d := newPlainDisk(p)
	d.do(t, Write, 0, blockOf(1))
	for d.now < 60e9 {
		d.now = d.g.NextTimer()
		d.g.Tick()
	}
	label := make([]byte, BlockBytes)
	_, _ = d.ReadAt(label, int64(p.LabelAt()))
	p.Label, _ = DecodeLabel(p.Area, label)
	p.IsNew = false
	d.blocks[512][7]++
	d.attach(p)
	if r := d.do(t, Read, 0, blockOf(0)); r.Errno != ErrnoMismatch {
		t.Fatalf("a crash a minute after the last write lets corruption through: errno %d", r.Errno)
	}
}

func TestALostIndexIsCountedThoughItsPagesAreLostToo(t *testing.T) {
	p := testPlan(t)
	d := newPlainDisk(p)
	d.do(t, Write, 0, blockOf(1))
	d.g.Settle(func() {})
	_, _ = d.WriteAt(bytes.Repeat([]byte{0xee}, 2*BlockBytes), int64(p.Start))
	p.IsNew, d.prospect = false, inSync
	d.attach(p)
	d.g.Start(&Request{ID: 2, Kind: Read, Bytes: BlockBytes, Mem: blockOf(0)})
	d.answer(blockOf(1))
	if s := d.g.Stats(); s.Damaged != 1 {
		t.Fatalf("%d blocks of the area count as damaged, want the index", s.Damaged)
	}
}

func TestAreaIsSmallAndCoversTheData(t *testing.T) {
	for _, end := range []uint64{8 << 20, 1<<30 - 40960, 256 << 30, 1<<40 + BlockBytes, 1 << 50} {
		a, _ := AreaBelow(end)
		last := a.Start/BlockBytes - 1
		if share := float64(end-a.Start) / float64(end); share > 0.003 {
			t.Errorf("the sums take %.4f of %d bytes", share, end)
		}
		if at := a.at(placeOf(last/regionBlocks, int(last/pageBlocks%regionPages))); at >= a.LabelAt() {
			t.Errorf("on %d bytes the last page lies at %d, and the label at %d", end, at, a.LabelAt())
		}
	}
}

func TestAPageDoesNotChangeWhileItIsWritten(t *testing.T) {
	d := newPlainDisk(testPlan(t))
	d.do(t, Write, 0, bytes.Repeat([]byte{1}, BlockBytes))
	d.holdsPages = true
	d.g.Settle(func() {})
	before := bytes.Clone(d.held.Mem)
	d.g.Start(&Request{ID: 2, Kind: Write, Off: BlockBytes, Bytes: BlockBytes, Mem: bytes.Repeat([]byte{2}, BlockBytes)})
	if !bytes.Equal(d.held.Mem, before) {
		t.Fatal("the page has changed")
	}
	d.holdsPages = false
	d.g.Done(d.held, 0)
	if s := d.g.Stats(); s.Known != 2 {
		t.Fatalf("%d sums are known after the page's write, want 2", s.Known)
	}
}
