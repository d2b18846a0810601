package checksum

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/zeebo/xxh3"
)

// testdata/release-0.5.txt has the sectors that the Guard of release 0.5 left on a blank disk of 600 MiB, without their last
// zeroes. It wrote blocks 0 and 1 of the first two regions, zeroes to block 2, and one sector of block 3, and settled. It then
// wrote block 1 of the second region again, and crashed.
func TestDiskOfRelease05(t *testing.T) {
	text, err := os.ReadFile("testdata/release-0.5.txt")
	if err != nil {
		t.Fatal(err)
	}
	a, _ := AreaBelow(600 << 20)
	d, label := newPlainDisk(Plan{Area: a}), blockOf(0)
	for line := range strings.Lines(string(text)) {
		var off uint64
		var sector []byte
		if _, err := fmt.Sscanf(line, "%d %x", &off, &sector); err != nil {
			t.Fatal(err)
		}
		d.blocks[off] = append(sector, make([]byte, 512-len(sector))...)
	}
	_, _ = d.ReadAt(label, int64(a.LabelAt()))
	l, ok := DecodeLabel(a, label)
	if !ok {
		t.Fatal("the label does not count")
	}
	d.attach(Plan{Area: a, Label: l})
	for i, lacks := range []bool{false, false, false, true, false, true, false, true} {
		off := uint64(i/4*RegionBytes + i%4*BlockBytes)
		if r := d.do(t, Examine, off, blockOf(0)); r != (Result{Lacks: lacks}) {
			t.Errorf("the block at %d: %+v, want no error and Lacks %v", off, r, lacks)
		}
	}
	d.blocks[0][0]++
	if r := d.do(t, Read, 0, blockOf(0)); r.Errno != ErrnoMismatch {
		t.Errorf("a corrupt block is read with errno %d", r.Errno)
	}
	if r := d.do(t, Survey, RegionBytes, nil); r.Pages&1 == 0 || d.g.Stats().Damaged != 0 {
		t.Errorf("the region that was open: %+v, %+v", r, d.g.Stats())
	}
}

// readAs05 reads the sums of the first pages as release 0.5 does. It returns false if that release would draw a new epoch.
func readAs05(d *plainDisk, a Area, pages int) (sums []byte, isLacking, ok bool) {
	read := func(at uint64) (block []byte, isWhole bool) {
		block = blockOf(0)
		_, _ = d.ReadAt(block, int64(at))
		return block, le.Uint64(block[24:]) == at && le.Uint64(block[32:]) <= 1 && le.Uint64(block[8:]) == xxh3.Hash(block[16:])
	}
	_, hasLabel := read(a.End - BlockBytes)
	index, hasIndex := read(a.Start)
	for n := range pages {
		page, _ := read(a.Start + uint64(n+1)*BlockBytes)
		if !hasIndex || le.Uint16(index[576+2*n:]) == 0 || xxh3.Hash(page) != le.Uint64(index[64+8*n:]) {
			clear(page)
		}
		sums = append(sums, page...)
	}
	return sums, index[32] == 1, hasLabel
}

func TestRelease05FindsNoSumThatDoesNotFit(t *testing.T) {
	p := testPlan(t)
	d := newPlainDisk(p)
	for page := range uint64(5) {
		d.do(t, Write, page*PageBytes, blockOf(1))
	}
	d.do(t, Write, PageBytes+BlockBytes, blockOf(2)[:512])
	d.do(t, Write, 2*PageBytes+BlockBytes, blockOf(3))
	d.do(t, Discard, 2*PageBytes+BlockBytes, blockOf(0))
	d.g.Start(&Request{Kind: WriteZeroes, Off: 3 * PageBytes, Bytes: PageBytes})
	d.g.Start(&Request{Kind: Discard, Off: 4 * PageBytes, Bytes: PageBytes})
	if _, _, ok := readAs05(d, p.Area, 0); ok {
		t.Error("release 0.5 would trust a disk with an open region")
	}
	d.g.Settle(func() {})
	want := make([]byte, 5*BlockBytes)
	put(want, 0, Of(blockOf(1)))
	if sums, isLacking, ok := readAs05(d, p.Area, 5); !ok || !isLacking || !bytes.Equal(sums, want) {
		t.Errorf("release 0.5 finds a label: %v, learns the rest: %v, and has only the sum of block 0: %v", ok, isLacking, bytes.Equal(sums, want))
	}
}
