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
	"github.com/urbd/urbd/internal/scrub/scrubbed"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/look"
)

// fakeSums are the checksums of a disk. The byte that fills a block stands for its checksum.
type fakeSums struct {
	Sums
	known   map[uint64]byte // It is nil if the disk keeps none.
	lacking map[uint64]bool // By the offset of the region.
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

func (m member) AskSums(_ context.Context, _ uint32, kind checksum.Kind, offset uint64) (bool, error) {
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	if kind == checksum.Relearn {
		delete(m.c.sums[m.self].lacking, offset)
	}
	return m.c.sums[m.self].lacking[offset], nil
}

// startSums gives a disk the checksums of all its data, except for some regions.
func (c *cluster) startSums(i uint8, lacking ...uint64) {
	c.change(func() {
		s := fakeSums{Sums{c.sums[i].Life + 1, c.bytes}, maps.Clone(c.disks[i]), map[uint64]bool{}}
		for _, region := range lacking {
			s.lacking[region] = true
			maps.DeleteFunc(s.known, func(at uint64, _ byte) bool { return at >= region && at < region+checksum.RegionBytes })
		}
		c.sums[i] = s
	})
}

// after lets some time pass, and returns how many blocks of a disk lack a checksum then, and how many regions are marked.
func (c *cluster) after(d time.Duration, i uint8) (blocks, regions int) {
	time.Sleep(d)
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.disks[i]) - len(c.sums[i].known), len(c.sums[i].lacking)
}

const region = checksum.RegionBytes

func TestNothingIsReadUnlessChecksumsAreLost(t *testing.T) {
	inCluster(t, 1<<40, mib, func(t *testing.T, c *cluster) {
		c.startSums(0)
		c.after(time.Hour, 0)
		if bytes, isSurveyed := c.keepers[0].Unlearnt(0); c.lookers != 0 || bytes != 0 || !isSurveyed {
			t.Errorf("the nodes %b have looked, and %d bytes are unlearnt", c.lookers, bytes)
		}
	})
}

func TestLostChecksumsAreLearntAgain(t *testing.T) {
	for name, k := range map[string]struct{ primaries, lookers uint32 }{
		"the Primary compares":  {1, 1},
		"on the Primary itself": {2, 2},
		"without a Primary":     {0, 2},
		"beside two Primaries":  {5, 2},
	} {
		inCluster(t, 3*region+mib, 2*mib, func(t *testing.T, c *cluster) {
			c.change(func() {
				c.primaries = k.primaries
				for _, disk := range c.disks {
					disk[region], disk[3*region+block] = 7, 7
				}
				c.disks[2][5*block] = 1
			})
			c.startSums(1, 0, 3*region)
			c.after(time.Second, 1)
			if bytes, _ := c.keepers[1].Unlearnt(0); bytes != region+mib {
				t.Errorf("%s: %d bytes are unlearnt at first", name, bytes)
			}
			blocks, regions := c.after(time.Minute, 1)
			if bytes, _ := c.keepers[1].Unlearnt(0); blocks != 1 || regions != 0 || bytes != 0 || c.lookers != k.lookers || c.read > 12*mib {
				t.Errorf("%s: %d blocks and %d regions are left, and the nodes %b have read %d bytes", name, blocks, regions, c.lookers, c.read)
			}
			if all := c.keepers[0].Scrubs(); all.Latest != nil || all.Complete != nil {
				t.Errorf("%s: the learning counts as a scrub: %+v", name, all)
			}
		})
	}
}

func TestLearningWaitsForASecondDiskAndOutlastsRestarts(t *testing.T) {
	inCluster(t, 16*mib, 16*mib, func(t *testing.T, c *cluster) {
		c.shutDown(0)
		c.shutDown(2)
		c.startSums(1, 0)
		if blocks, _ := c.after(time.Hour, 1); blocks != 16*mib/block || c.lookers != 0 {
			t.Fatalf("a disk that is alone lacks only %d checksums", blocks)
		}
		c.boot(0)
		c.change(func() { c.primaries, c.rate = 1, mib })
		for _, node := range []uint8{0, 1} {
			if blocks, _ := c.after(askAgainAfter+3*time.Second, 1); blocks == 0 || blocks == 16*mib/block {
				t.Fatalf("at 1 MiB/s, %d checksums are lacking", blocks)
			}
			c.shutDown(node)
			c.boot(node)
			c.change(func() { c.primaries = 1 })
		}
		if blocks, regions := c.after(time.Minute, 1); blocks+regions != 0 {
			t.Errorf("%d blocks and %d regions are left", blocks, regions)
		}
	})
}

func TestAScrubReplacesTheLearning(t *testing.T) {
	inCluster(t, 8*mib, 8*mib, func(t *testing.T, c *cluster) {
		c.startSums(1, 0)
		c.after(time.Millisecond, 1)
		c.begin(2, control.ScrubOptions{})
		s := c.await(2, slotComplete, control.ScrubFinished)
		blocks, regions := c.after(time.Minute, 1)
		if blocks+regions != 0 || s.Checksums != (control.ScrubChecksums{Nodes: 2, Learnt: 8 * mib}) || c.read != 16*mib {
			t.Errorf("%d blocks and %d regions are left after %d bytes and %+v", blocks, regions, c.read, s)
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

// A scrub from before the loss of the checksums spares no span, although it began in the same second.
func TestAnEarlierScrubReplacesNothing(t *testing.T) {
	const now = 1000
	earlier, later := &control.Scrub{ID: now, Begun: now}, &control.Scrub{ID: now + 1, Begun: now}
	for why, s := range map[string]*learner{
		"a new disk":   {k: &Keeper{}, begun: now, missed: earlier},
		"a new daemon": {k: &Keeper{learning: learning{stored: earlier}}, begun: now},
	} {
		if s.isOlderThan(earlier) || !s.isOlderThan(later) {
			t.Errorf("after %s the earlier scrub counts: %v, and the later one: %v", why, s.isOlderThan(earlier), s.isOlderThan(later))
		}
	}
}

func TestASpanTravelsAsIn05(t *testing.T) {
	const want = `{"lesson":{"volume":1,"offset":67108864,"end":"given"}}`
	if got := string(encode(Note{Span: &Span{Volume: 1, Offset: spanBytes, End: spanIsCompared}})); got != want {
		t.Errorf("the note is %s, want %s", got, want)
	}
}
