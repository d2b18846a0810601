package scrub

import (
	"context"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/internal/scrub/scrubbed"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/compare"
)

// fakeChecksums are the checksums of a disk. The byte that fills a block stands for its checksum.
type fakeChecksums struct {
	Checksums
	known map[uint64]byte // It is nil if the disk keeps none.

	surveys, backfills int
	compared           []repair.Range
	isInterrupted      bool // Each comparison is.
}

func (s fakeChecksums) check(c compare.Copy, disk map[uint64]byte, r compare.Request) compare.Copy {
	if s.known == nil || r.AsIs || r.Kind == compare.Holes {
		return c
	}
	c.Check = compare.Fits
	for at := r.Sector.Bytes(); at < r.Sector.Bytes()+uint64(r.Bytes); at += block {
		switch sum, isKnown := s.known[at]; {
		case r.Kind == compare.Forget && r.Backfillers&nodeSet(c.Node) != 0:
			delete(s.known, at)
		case isKnown && sum != disk[at]:
			return compare.Copy{Node: c.Node, IsUnreadable: true, Check: compare.Fails}
		case isKnown || disk[at] == 0:
		case r.Backfillers&nodeSet(c.Node) != 0:
			s.known[at] = disk[at]
		default:
			c.Check = compare.Lacks
		}
	}
	return c
}

func (m member) AskChecksums(_ context.Context, _ uint32, kind checksum.Kind, offset uint64) (result checksum.Result, _ error) {
	c := m.c
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &c.checksums[m.self]
	if kind == checksum.ReadAhead {
		return checksum.Result{Next: s.Bytes}, nil
	}
	if kind == checksum.Survey {
		s.surveys, result.Next = s.surveys+1, s.Bytes
	} else {
		s.backfills++
	}
	for at, fill := range c.disks[m.self] {
		switch _, isKnown := s.known[at]; {
		case isKnown || at < offset:
		case kind == checksum.Survey && at < offset+region:
			result.Pages |= 1 << ((at - offset) / checksum.PageBytes)
		case kind == checksum.Survey:
			result.Next = min(result.Next, at-at%region)
		case at >= offset+checksum.PageBytes:
		case c.up&^nodeSet(m.self) == 0:
			result.Lacks = true
		case c.disks[first(c.up&^nodeSet(m.self))][at] != fill:
			result.Lacks, result.IsDisputed = true, true
		default:
			s.known[at] = fill
		}
	}
	return result, nil
}

func (m member) NoteChecksumsFaults(context.Context, uint32) error { return nil }

func (m member) Repair(_ context.Context, _ uint32, r repair.Range) error {
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	s := &m.c.checksums[m.self]
	s.compared = append(s.compared, r)
	if s.isInterrupted {
		return repair.ErrInterrupted
	}
	return nil
}

// startChecksums gives a disk the checksums of all its data, except for some regions.
func (c *cluster) startChecksums(i uint8, lacking ...uint64) {
	c.change(func() {
		s := fakeChecksums{Checksums: Checksums{c.checksums[i].Incarnation + 1, c.bytes}, known: maps.Clone(c.disks[i])}
		for _, from := range lacking {
			maps.DeleteFunc(s.known, func(at uint64, _ byte) bool { return at >= from && at < from+region })
		}
		c.checksums[i] = s
	})
}

// writePart takes the checksum of a block from a disk. As a Guard does, it tells of that only if none was lacking.
func (c *cluster) writePart(i uint8, at uint64) {
	c.mu.Lock()
	wasBackfilled := len(c.checksums[i].known) == len(c.disks[i])
	delete(c.checksums[i].known, at)
	c.mu.Unlock()
	if wasBackfilled {
		c.managers[i].ChecksumsMissing(0)
	}
}

// after lets some time pass, and returns how many blocks of a disk lack a checksum then, and what the disk has been asked for.
func (c *cluster) after(d time.Duration, i uint8) (lacking int, asked fakeChecksums) {
	time.Sleep(d)
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.disks[i]) - len(c.checksums[i].known), c.checksums[i]
}

const region = checksum.RegionBytes

func TestNothingIsAskedWhileNothingLacks(t *testing.T) {
	inCluster(t, 1<<40, mib, func(t *testing.T, c *cluster) {
		c.startChecksums(0)
		if _, asked := c.after(time.Hour, 0); asked.surveys != 1 || asked.backfills != 0 {
			t.Errorf("%d surveys and %d pages", asked.surveys, asked.backfills)
		}
		c.writePart(0, block)
		lacking, before := c.after(backfillAfter, 0)
		if _, asked := c.after(time.Hour, 0); lacking != 0 || asked.surveys != before.surveys || asked.backfills != 1 {
			t.Errorf("%d blocks lack, after %d surveys and %d pages", lacking, asked.surveys, asked.backfills)
		}
	})
}

func TestLostChecksumsAreBackfilledAgain(t *testing.T) {
	for _, primaries := range []uint32{0, 1, 2, 5} {
		inCluster(t, 3*region+mib, 2*mib, func(t *testing.T, c *cluster) {
			c.change(func() {
				c.primaries = primaries
				for _, disk := range c.disks {
					disk[region], disk[3*region+block] = 7, 7
				}
			})
			c.startChecksums(1, 0, 3*region)
			if lacking, asked := c.after(time.Minute, 1); lacking != 0 || asked.backfills != 2 || c.comparers != 0 {
				t.Errorf("Primaries %b: %d blocks lack after %d pages, and the nodes %b have looked", primaries, lacking, asked.backfills, c.comparers)
			}
		})
	}
}

func TestAHotBlockIsNotChased(t *testing.T) {
	inCluster(t, mib, mib, func(t *testing.T, c *cluster) {
		c.startChecksums(0)
		for range 600 {
			c.after(time.Second, 0)
			c.writePart(0, 0)
		}
		if lacking, asked := c.after(roundEvery, 0); lacking != 0 || asked.backfills > 21 {
			t.Errorf("%d blocks lack after %d pages", lacking, asked.backfills)
		}
	})
}

func TestALoneDiskTriesRarelyAndAtOnceWhenAPeerComes(t *testing.T) {
	inCluster(t, mib, mib, func(t *testing.T, c *cluster) {
		c.shutDown(0)
		c.shutDown(2)
		c.startChecksums(1, 0)
		if lacking, asked := c.after(8*time.Hour, 1); lacking != mib/block || asked.backfills < 2 || asked.backfills > 11 {
			t.Fatalf("%d blocks lack after %d pages", lacking, asked.backfills)
		}
		c.boot(0)
		if lacking, _ := c.after(backfillAfter+time.Second, 1); lacking != 0 {
			t.Errorf("%d blocks lack", lacking)
		}
	})
}

func TestADisputeIsComparedAndDelaysNoOtherBlock(t *testing.T) {
	inCluster(t, 6*mib, 6*mib, func(t *testing.T, c *cluster) {
		c.change(func() { c.disks[1][5*mib] = 1 })
		c.startChecksums(1, 0)
		lacking, asked := c.after(time.Hour, 1)
		if n := len(asked.compared); lacking != 1 || n < 2 || n > 12 || asked.compared[0] != (repair.Range{Offset: 4 * mib, Bytes: 2 * mib}) {
			t.Fatalf("%d blocks lack, and compared are %v", lacking, asked.compared)
		}
		c.writePart(1, 5*mib+block)
		if lacking, _ := c.after(time.Minute, 1); lacking != 1 {
			t.Errorf("%d blocks lack", lacking)
		}
	})
}

func TestAnInterruptedComparisonIsRepeated(t *testing.T) {
	inCluster(t, mib, mib, func(t *testing.T, c *cluster) {
		c.change(func() { c.disks[1][0] = 1 })
		c.startChecksums(1, 0)
		c.change(func() { c.checksums[1].isInterrupted = true })
		_, before := c.after(backfillAfter+time.Second, 1)
		c.change(func() { c.checksums[1].isInterrupted, c.checksums[1].known[0] = false, 7 })
		if _, asked := c.after(time.Hour, 1); len(before.compared) == 0 || len(asked.compared) != len(before.compared)+1 {
			t.Errorf("compared are %v, and then %v", before.compared, asked.compared)
		}
	})
}

func TestCorruptionIsAutoRepairedAndSavedSeparately(t *testing.T) {
	inCluster(t, 8*mib, 8*mib, func(t *testing.T, c *cluster) {
		c.startChecksums(1)
		c.change(func() { c.disks[1][0], c.disks[1][5*mib], c.checksums[1].known[5*mib] = 1, 2, 2 })
		c.begin(0, withRepair)
		s := c.await(0, slotComplete, control.ScrubFinished)
		if s.Rewritten != 1 || s.Repaired != 1 || s.Checksums.RewrittenOn != 2 || c.managers[1].Faults(0).Corrupt != 1 || c.managers[0].Faults(0) != (Faults{}) {
			t.Errorf("%+v", s)
		}
		c.begin(0, control.ScrubOptions{Undo: s.ID})
		c.await(0, slotOneOff, control.ScrubFinished)
		if c.at(0) != [nodes]byte{7, 7, 7} || c.at(5*mib) != [nodes]byte{2, 2, 2} {
			t.Errorf("after the undo the disks have %v and %v", c.at(0), c.at(5*mib))
		}
		files, err := scrubbed.Files(c.homes[0].Path(statefile.Scrubs))
		i := slices.IndexFunc(files, scrubbed.File.HasCorruptCopies)
		if err != nil || len(files) != 2 || i < 0 {
			t.Fatalf("%v, %v", files, err)
		}
		c.begin(0, control.ScrubOptions{Undo: files[i].Scrub})
		c.await(0, slotOneOff, control.ScrubFinished)
		if c.at(0) != [nodes]byte{1, 1, 1} {
			t.Errorf("after the undo of the day the disks have %v", c.at(0))
		}
	})
}
