package scrub

import (
	"context"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/kept"
	"github.com/urbd/urbd/internal/scrub/mend"
	"github.com/urbd/urbd/internal/scrub/scrubbed"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/look"
)

// fakeSums are the checksums of a disk. The byte that fills a block stands for its checksum.
type fakeSums struct {
	Sums
	known map[uint64]byte // It is nil if the disk keeps none.

	surveys, relearns int
	compared          []mend.Range
	isInterrupted     bool // Each comparison is.
}

func (s fakeSums) check(c look.Copy, disk map[uint64]byte, r look.Request) look.Copy {
	if s.known == nil || r.AsIs || r.Kind == look.Holes {
		return c
	}
	c.Check = look.Fits
	for at := r.Sector.Bytes(); at < r.Sector.Bytes()+uint64(r.Bytes); at += block {
		switch sum, isKnown := s.known[at]; {
		case r.Kind == look.Forget && r.Learners&nodeSet(c.Node) != 0:
			delete(s.known, at)
		case isKnown && sum != disk[at]:
			return look.Copy{Node: c.Node, IsUnreadable: true, Check: look.Fails}
		case isKnown || disk[at] == 0:
		case r.Learners&nodeSet(c.Node) != 0:
			s.known[at] = disk[at]
		default:
			c.Check = look.Lacks
		}
	}
	return c
}

func (m member) AskSums(_ context.Context, _ uint32, kind checksum.Kind, offset uint64) (result checksum.Result, _ error) {
	c := m.c
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &c.sums[m.self]
	if kind == checksum.ReadAhead {
		return checksum.Result{Next: s.Bytes}, nil
	}
	if kind == checksum.Survey {
		s.surveys, result.Next = s.surveys+1, s.Bytes
	} else {
		s.relearns++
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

func (m member) NoteSumsFaults(context.Context, uint32) error { return nil }

func (m member) Mend(_ context.Context, _ uint32, r mend.Range) error {
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	s := &m.c.sums[m.self]
	if s.compared = append(s.compared, r); s.isInterrupted {
		return mend.ErrInterrupted
	}
	return nil
}

// startSums gives a disk the checksums of all its data, except for some regions.
func (c *cluster) startSums(i uint8, lacking ...uint64) {
	c.change(func() {
		s := fakeSums{Sums: Sums{c.sums[i].Life + 1, c.bytes}, known: maps.Clone(c.disks[i])}
		for _, from := range lacking {
			maps.DeleteFunc(s.known, func(at uint64, _ byte) bool { return at >= from && at < from+region })
		}
		c.sums[i] = s
	})
}

// writePart takes the checksum of a block from a disk. As a Guard does, it tells of that only if none was lacking.
func (c *cluster) writePart(i uint8, at uint64) {
	c.mu.Lock()
	wasLearnt := len(c.sums[i].known) == len(c.disks[i])
	delete(c.sums[i].known, at)
	c.mu.Unlock()
	if wasLearnt {
		c.keepers[i].SumsLack(0)
	}
}

// after lets some time pass, and returns how many blocks of a disk lack a checksum then, and what the disk has been asked for.
func (c *cluster) after(d time.Duration, i uint8) (lacking int, asked fakeSums) {
	time.Sleep(d)
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.disks[i]) - len(c.sums[i].known), c.sums[i]
}

const region = checksum.RegionBytes

func TestNothingIsAskedWhileNothingLacks(t *testing.T) {
	inCluster(t, 1<<40, mib, func(t *testing.T, c *cluster) {
		c.startSums(0)
		if _, asked := c.after(time.Hour, 0); asked.surveys != 1 || asked.relearns != 0 {
			t.Errorf("%d surveys and %d pages", asked.surveys, asked.relearns)
		}
		c.writePart(0, block)
		lacking, before := c.after(learnAfter, 0)
		if _, asked := c.after(time.Hour, 0); lacking != 0 || asked.surveys != before.surveys || asked.relearns != 1 {
			t.Errorf("%d blocks lack, after %d surveys and %d pages", lacking, asked.surveys, asked.relearns)
		}
	})
}

func TestLostChecksumsAreLearntAgain(t *testing.T) {
	for _, primaries := range []uint32{0, 1, 2, 5} {
		inCluster(t, 3*region+mib, 2*mib, func(t *testing.T, c *cluster) {
			c.change(func() {
				c.primaries = primaries
				for _, disk := range c.disks {
					disk[region], disk[3*region+block] = 7, 7
				}
			})
			c.startSums(1, 0, 3*region)
			if lacking, asked := c.after(time.Minute, 1); lacking != 0 || asked.relearns != 2 || c.lookers != 0 {
				t.Errorf("Primaries %b: %d blocks lack after %d pages, and the nodes %b have looked", primaries, lacking, asked.relearns, c.lookers)
			}
		})
	}
}

func TestAHotBlockIsNotChased(t *testing.T) {
	inCluster(t, mib, mib, func(t *testing.T, c *cluster) {
		c.startSums(0)
		for range 600 {
			c.after(time.Second, 0)
			c.writePart(0, 0)
		}
		if lacking, asked := c.after(roundEvery, 0); lacking != 0 || asked.relearns > 21 {
			t.Errorf("%d blocks lack after %d pages", lacking, asked.relearns)
		}
	})
}

func TestALoneDiskTriesRarelyAndAtOnceWhenAPeerComes(t *testing.T) {
	inCluster(t, mib, mib, func(t *testing.T, c *cluster) {
		c.shutDown(0)
		c.shutDown(2)
		c.startSums(1, 0)
		if lacking, asked := c.after(8*time.Hour, 1); lacking != mib/block || asked.relearns < 2 || asked.relearns > 11 {
			t.Fatalf("%d blocks lack after %d pages", lacking, asked.relearns)
		}
		c.boot(0)
		if lacking, _ := c.after(learnAfter+time.Second, 1); lacking != 0 {
			t.Errorf("%d blocks lack", lacking)
		}
	})
}

func TestADisputeIsComparedAndDelaysNoOtherBlock(t *testing.T) {
	inCluster(t, 6*mib, 6*mib, func(t *testing.T, c *cluster) {
		c.change(func() { c.disks[1][5*mib] = 1 })
		c.startSums(1, 0)
		lacking, asked := c.after(time.Hour, 1)
		if n := len(asked.compared); lacking != 1 || n < 2 || n > 12 || asked.compared[0] != (mend.Range{Offset: 4 * mib, Bytes: 2 * mib}) {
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
		c.startSums(1, 0)
		c.change(func() { c.sums[1].isInterrupted = true })
		_, before := c.after(learnAfter+time.Second, 1)
		c.change(func() { c.sums[1].isInterrupted, c.sums[1].known[0] = false, 7 })
		if _, asked := c.after(time.Hour, 1); len(before.compared) == 0 || len(asked.compared) != len(before.compared)+1 {
			t.Errorf("compared are %v, and then %v", before.compared, asked.compared)
		}
	})
}

func TestRotIsMendedAndSavedApartFromARepair(t *testing.T) {
	inCluster(t, 8*mib, 8*mib, func(t *testing.T, c *cluster) {
		c.startSums(1)
		c.change(func() { c.disks[1][0], c.disks[1][5*mib], c.sums[1].known[5*mib] = 1, 2, 2 })
		c.begin(0, repair)
		s := c.await(0, slotComplete, control.ScrubFinished)
		if s.Mended != 1 || s.Repaired != 1 || s.Checksums.MendedOn != 2 || c.keepers[1].Faults(0).Rotten != 1 || c.keepers[0].Faults(0) != (Faults{}) {
			t.Errorf("%+v", s)
		}
		c.begin(0, control.ScrubOptions{Undo: s.ID})
		if c.await(0, slotErrand, control.ScrubFinished); c.at(0) != [nodes]byte{7, 7, 7} || c.at(5*mib) != [nodes]byte{2, 2, 2} {
			t.Errorf("after the undo the disks have %v and %v", c.at(0), c.at(5*mib))
		}
		files, err := scrubbed.Files(c.homes[0].Path(kept.Scrubs))
		i := slices.IndexFunc(files, scrubbed.File.HasRot)
		if err != nil || len(files) != 2 || i < 0 {
			t.Fatalf("%v, %v", files, err)
		}
		c.begin(0, control.ScrubOptions{Undo: files[i].Scrub})
		if c.await(0, slotErrand, control.ScrubFinished); c.at(0) != [nodes]byte{1, 1, 1} {
			t.Errorf("after the undo of the day the disks have %v", c.at(0))
		}
	})
}
