package checksum

import (
	"bytes"
	"testing"

	"github.com/urbd/urbd/replication/compare"
)

func sectorOf(b byte) []byte { return bytes.Repeat([]byte{b}, sectorBytes) }

// twoBlocks returns a disk whose first two blocks have sums.
func twoBlocks(t *testing.T, beside compare.Prospect) *plainDisk {
	d := newPlainDisk(testPlan(t))
	d.prospect = beside
	d.do(t, Write, 0, bytes.Repeat([]byte{1}, 2*BlockBytes))
	return d
}

func TestAWriteOfAPartGivesASum(t *testing.T) {
	for name, c := range map[string]struct {
		beside compare.Prospect
		waits  int
	}{"in sync": {inSync, 1}, "alone": {compare.Prospect{}, 2}} {
		d := twoBlocks(t, c.beside)
		d.isSlow = true
		if waits := d.waits(Write, 7*sectorBytes); waits != c.waits {
			t.Errorf("%s: the write waits %d times, want %d", name, waits, c.waits)
		}
		d.isSlow = false
		if s := d.g.Stats(); s.Known != 2 || s.Lacking != 0 {
			t.Errorf("%s: %+v, want both sums", name, s)
		}
		if r := d.do(t, Examine, 0, make([]byte, 2*BlockBytes)); r != (Result{}) {
			t.Errorf("%s: the new sums do not fit: %+v", name, r)
		}
	}
}

func TestAWriteOfAPartHidesNoCorruption(t *testing.T) {
	for name, c := range map[string]struct {
		beside  compare.Prospect
		isFound bool
		want    Result
	}{
		"in sync":            {inSync, false, Result{Lacks: true}},
		"in sync, and found": {inSync, true, Result{Errno: ErrnoMismatch}},
		"alone":              {compare.Prospect{}, false, Result{Errno: ErrnoMismatch}},
		"beside a target":    {compare.Prospect{Counts: 1, IsTarget: true}, false, Result{Errno: ErrnoMismatch}},
	} {
		d := twoBlocks(t, c.beside)
		d.blocks[3*sectorBytes][9]++
		if c.isFound {
			d.do(t, Read, 0, blockOf(0))
		}
		if r := d.do(t, Write, sectorBytes, sectorOf(2)); r.Errno != 0 || d.blocks[sectorBytes][0] != 2 {
			t.Errorf("%s: the write has errno %d, or is not on the disk", name, r.Errno)
		}
		if r := d.do(t, Examine, 0, blockOf(0)); r != c.want {
			t.Errorf("%s: a read ends with %+v, want %+v", name, r, c.want)
		}
	}
}

func TestAMismatchThatHasPassedTaintsNothing(t *testing.T) {
	d := twoBlocks(t, inSync)
	d.blocks[0][9]++
	d.do(t, Read, 0, blockOf(0))
	d.blocks[0][9]--
	d.do(t, Read, 0, blockOf(0))
	d.do(t, WriteZeroes, 0, sectorOf(0))
	if r := d.do(t, Examine, 0, blockOf(0)); r != (Result{Lacks: true}) {
		t.Fatalf("a read ends with %+v, want a block that lacks its sum", r)
	}
}

func TestCorruptionEndsWhenEachSectorIsWritten(t *testing.T) {
	d := twoBlocks(t, compare.Prospect{})
	d.blocks[3*sectorBytes][9]++
	for sector := range uint64(8) {
		d.do(t, Write, sector*sectorBytes, sectorOf(2))
		if r := d.do(t, Read, 0, blockOf(0)); (r.Errno == 0) != (sector == 7) {
			t.Fatalf("after sector %d a read has errno %d", sector, r.Errno)
		}
	}
}

func TestTwoWritesOfPartsAtOnceGiveNoSum(t *testing.T) {
	d := twoBlocks(t, compare.Prospect{})
	d.isSlow = true
	d.g.Start(&Request{ID: 2, Kind: Write, Bytes: sectorBytes, Mem: sectorOf(2)})
	d.g.Start(&Request{ID: 3, Kind: Write, Off: sectorBytes, Bytes: sectorBytes, Mem: sectorOf(3)})
	for len(d.queue) > 0 {
		d.round()
	}
	d.isSlow = false
	if r := d.do(t, Examine, 0, blockOf(0)); r != (Result{Lacks: true}) {
		t.Fatalf("a read ends with %+v, want a block that lacks its sum", r)
	}
}
