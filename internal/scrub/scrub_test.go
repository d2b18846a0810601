package scrub

import (
	"math"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/transport/wire"
)

var withRepair = control.ScrubOptions{Repair: true}

// inCluster runs a test with a clock that waits for nobody.
func inCluster(t *testing.T, size, filled uint64, test func(*testing.T, *cluster)) {
	synctest.Test(t, func(t *testing.T) { test(t, newCluster(t, size, filled)) })
}

func TestHolesAreSkipped(t *testing.T) {
	inCluster(t, 1<<40+block, 0, func(t *testing.T, c *cluster) {
		c.change(func() { c.disks[1][300<<30+5*mib], c.disks[2][1<<40] = 1, 2 })
		c.begin(2, withRepair)
		s := c.await(1, slotComplete, control.ScrubFinished)
		if s.Repaired != 2 || s.Left != 0 || s.Done != s.Total || c.read > 16*mib {
			t.Errorf("%+v has read %d bytes", s, c.read)
		}
	})
}

// The states may still call a disk good that no longer gets all writes.
func TestComparisonWithoutAllDisksDoesNotCount(t *testing.T) {
	for _, kind := range []compare.Kind{compare.Holes, compare.Digests} {
		inCluster(t, 64*mib, mib, func(t *testing.T, c *cluster) {
			c.change(func() {
				c.disks[2][0], c.disks[2][40*mib] = 1, 1
				c.meddle = func(r compare.Request) (*compare.Result, int) { return nil, map[compare.Kind]int{kind: 1}[r.Kind] }
			})
			c.begin(0, control.ScrubOptions{})
			time.Sleep(time.Minute)
			if s := c.await(1, slotLatest, control.ScrubWaiting); s.Done != 0 || c.managers[1].Scrubs().Complete != nil {
				t.Fatalf("%+v", s)
			}
			c.change(func() { c.meddle = nil })
			if s := c.await(1, slotComplete, control.ScrubFinished); s.Left != 2 {
				t.Errorf("%+v", s)
			}
		})
	}
}

func TestDroppedComparisonsAndWritesInBetween(t *testing.T) {
	inCluster(t, 16*mib, 16*mib, func(t *testing.T, c *cluster) {
		comparisons := 0
		c.change(func() {
			c.disks[0][block], c.disks[1][9*mib], c.disks[2][15*mib] = 1, 2, 3
			c.meddle = func(r compare.Request) (*compare.Result, int) {
				comparisons++
				if comparisons%23 < 3 {
					return &compare.Result{Outcome: compare.Dropped}, 0
				}
				if r.Expected != nil && r.Sector.Bytes() == 9*mib { // An application is quicker than the repair.
					c.disks[0][9*mib], c.disks[1][9*mib], c.disks[2][9*mib] = 9, 9, 9
				}
				return nil, 0
			}
		})
		c.begin(0, withRepair)
		s := c.await(0, slotLatest, control.ScrubFinished)
		if s.Differing != 3 || s.Repaired != 2 || s.Left != 0 || c.at(9*mib) != [nodes]byte{9, 9, 9} || c.at(block) != [nodes]byte{7, 7, 7} {
			t.Fatalf("%+v", s)
		}
		c.begin(1, control.ScrubOptions{Undo: s.ID})
		s = c.await(1, slotOneOff, control.ScrubFinished)
		if s.Repaired != 2 || s.Left != 1 || c.at(9*mib) != [nodes]byte{9, 9, 9} || c.at(15*mib) != [nodes]byte{3, 3, 3} {
			t.Errorf("%+v", s)
		}
	})
}

func TestFailOverDuringTheRepair(t *testing.T) {
	inCluster(t, 16*mib, 16*mib, func(t *testing.T, c *cluster) {
		c.change(func() { c.rate, c.disks[2][0], c.disks[2][15*mib] = mib, 1, 1 })
		c.begin(2, withRepair)
		for c.at(0)[2] == 1 {
			time.Sleep(time.Millisecond)
		}
		c.shutDown(0)
		c.boot(0)
		time.Sleep(time.Minute)
		if s := c.await(2, slotLatest, control.ScrubWaiting); !strings.Contains(s.Why, "Primary") {
			t.Fatalf("%+v", s)
		}
		c.change(func() { c.primaries = nodeSet(1) })
		s := c.await(2, slotLatest, control.ScrubFinished)
		if s.Left != 0 || s.Saved != (control.ScrubSaved{ID: s.ID, Nodes: nodeSet(0, 1)}) || c.at(15*mib) != [nodes]byte{7, 7, 7} {
			t.Fatalf("%+v", s)
		}
		c.begin(2, control.ScrubOptions{Undo: s.ID})
		if s := c.await(2, slotOneOff, control.ScrubStopped); s.Repaired != 1 || !strings.Contains(s.Why, "node-id 0 has saved blocks that node-id 1 lacks") {
			t.Errorf("%+v", s)
		}
	})
}

// The damage may also come while a repair is stopped in its second pass.
func TestAsksWhenVeryManyBlocksDiffer(t *testing.T) {
	for _, isLate := range []bool{false, true} {
		inCluster(t, 12*mib, 12*mib, func(t *testing.T, c *cluster) {
			c.change(func() { c.rate, c.disks[2][0] = mib, 1 })
			if isLate {
				c.begin(0, withRepair)
				for !c.await(0, slotLatest, control.ScrubRunning).IsRepairing {
					time.Sleep(time.Millisecond)
				}
				c.managers[0].Stop()
				synctest.Wait()
			}
			c.change(func() {
				for at := uint64(0); at < 12*mib; at += mib / 2 {
					c.rate, c.disks[2][at] = 0, 1
				}
			})
			c.begin(1, withRepair)
			s := c.await(1, slotLatest, control.ScrubAsking)
			if c.at(11 * mib)[2] != 1 || !isLate && (s.Repaired > 0 || c.at(0)[2] != 1) {
				t.Fatalf("%+v", s)
			}
			c.begin(1, control.ScrubOptions{Repair: true, Many: true})
			if s = c.await(1, slotLatest, control.ScrubFinished); s.Repaired != 24 || s.Left != 0 {
				t.Errorf("%+v", s)
			}
		})
	}
}

func TestAllNodesReboot(t *testing.T) {
	inCluster(t, 64*mib, 64*mib, func(t *testing.T, c *cluster) {
		c.change(func() { c.rate = 2 * mib })
		c.begin(0, control.ScrubOptions{})
		time.Sleep(21 * time.Second)
		for i := range uint8(nodes) {
			c.shutDown(i)
		}
		if c.read < 38*mib || c.read > 44*mib {
			t.Errorf("%d bytes were read in 21 s at 2 MiB/s", c.read)
		}
		if err := os.WriteFile(c.homes[2].Path(statefile.ScrubRecord), []byte(`{"version":1,"lat`), 0o644); err != nil {
			t.Fatal(err)
		}
		c.read, c.primaries = 0, nodeSet(2)
		for i := range uint8(nodes) {
			c.boot(i)
		}
		if s := c.await(1, slotComplete, control.ScrubFinished); s.Node != 2 || c.read > 48*mib {
			t.Errorf("%+v has read %d bytes after the reboot", s, c.read)
		}
	})
}

// The timers of all nodes fire at once.
func TestOneScrubAtATime(t *testing.T) {
	for _, primaries := range []uint32{0, 1, 3} {
		inCluster(t, 32*mib, 32*mib, func(t *testing.T, c *cluster) {
			c.change(func() { c.rate, c.primaries, c.disks[0][0] = 8*mib, primaries, 1 })
			for i := range uint8(nodes) {
				c.begin(i, withRepair)
			}
			time.Sleep(time.Minute)
			s := c.await(0, slotLatest, control.ScrubFinished)
			for i := range uint8(nodes) {
				if theirs := c.await(i, slotComplete, control.ScrubFinished); theirs.ScrubVersion != s.ScrubVersion {
					t.Errorf("node %d knows %+v, and node 0 %+v", i, theirs, s)
				}
			}
			if isRepaired := c.at(0)[0] == 7; c.read > 48*mib || isRepaired != (primaries == 1) || s.HadPrimary != isRepaired || (s.Left == 0) != isRepaired {
				t.Errorf("with the Primaries %b, %+v has read %d bytes", primaries, s, c.read)
			}
		})
	}
}

// The manager has last seen its node as Primary. The repair comes after the demotion, so it only reports.
func TestCommandOvertakesTheManagersView(t *testing.T) {
	inCluster(t, mib, mib, func(t *testing.T, c *cluster) {
		synctest.Wait()
		overtake := func() {
			c.change(func() { c.primaries, c.disks[0][0] = 0, 1 })
			if err := c.managers[0].Begin(withRepair, false); err != nil {
				t.Error(err)
			}
		}
		c.afterView.Store(&overtake)
		c.managers[0].Wake()
		if s := c.await(0, slotLatest, control.ScrubFinished); s.HadPrimary || s.Left != 1 {
			t.Errorf("%+v", s)
		}
	})
}

func TestRecordAndSavedBlocksFollowARename(t *testing.T) {
	inCluster(t, mib, mib, func(t *testing.T, c *cluster) {
		c.change(func() { c.disks[1][0] = 1 })
		c.begin(0, withRepair)
		s := c.await(0, slotLatest, control.ScrubFinished)
		if err := c.homes[0].Rename("r1", func(takeName func()) error { takeName(); return nil }); err != nil {
			t.Fatal(err)
		}
		c.begin(0, control.ScrubOptions{Undo: s.ID})
		if s := c.await(0, slotOneOff, control.ScrubFinished); s.Repaired != 1 {
			t.Errorf("%+v", s)
		}
	})
}

func TestFileThatHangs(t *testing.T) {
	inCluster(t, mib, mib, func(t *testing.T, c *cluster) {
		c.shutDown(0)
		c.readFile = func(string) ([]byte, error) {
			<-t.Context().Done()
			return nil, os.ErrNotExist
		}
		c.boot(0)
		c.begin(0, control.ScrubOptions{})
		c.await(1, slotComplete, control.ScrubFinished)
		c.shutDown(0)
	})
}

func TestEachScrubFitsIntoANote(t *testing.T) {
	const most = math.MaxUint64
	keep, place := uint8(255), control.ScrubPosition{Volume: math.MaxUint32, Offset: most}
	s := control.Scrub{Options: control.ScrubOptions{Repair: true, Keep: &keep, Undo: most, GiveUp: &place}, Position: place,
		State: control.ScrubState(strings.Repeat("<", 5000)), Why: "\x1b" + strings.Repeat("<", 5000), Done: most, Total: most, Left: most}
	for range 100 {
		s.Blocks = append(s.Blocks, control.ScrubBlocks{ScrubPosition: place, Bytes: most, Differs: true, Outvoted: math.MaxUint32, IsLost: true})
	}
	var all control.Scrubs
	merge(&all, control.Scrubs{Complete: &s})
	if text := encode(Note{Scrubs: all, IsHello: true}); len(text) >= wire.MaxNote || strings.Contains(all.Complete.Why, "\x1b") {
		t.Errorf("%d bytes: %s", len(text), text)
	}
}

// An application has 5,000 requests a second answered. A comparison takes a millisecond, and makes some of them late.
func TestThrottle(t *testing.T) {
	for _, x := range []struct {
		latePerComparison uint64
		leastComparisons  int // In each second.
	}{{0, 4000}, {1, 12}, {4, 3}} {
		var c throttle
		var comparisons int
		var all, late uint64
		now := time.Now()
		for range 60_000 {
			running := c.allowed(now)
			var answered Latencies
			writes := &answered[1]
			writes.Counts[6] = min(5, x.latePerComparison*uint64(running))
			writes.Counts[3] = 5 - writes.Counts[6]
			writes.Sum = writes.Counts[3]*200e3 + writes.Counts[6]*1600e3
			comparisons, all, late, now = comparisons+running, all+5, late+writes.Counts[6], now.Add(time.Millisecond)
			c.observe(answered, running > 0, now, time.Millisecond)
		}
		if late*200 > all || comparisons/60 < x.leastComparisons {
			t.Errorf("with %d late requests for each look, %d of %d were late, and %d looks ran", x.latePerComparison, late, all, comparisons)
		}
		if got := c.allowed(now.Add(2 * idleAfter)); got != maxComparisons {
			t.Errorf("%d looks may run on an idle volume", got)
		}
	}
}

func TestKeepTakesARange(t *testing.T) {
	inCluster(t, 16*mib, 16*mib, func(t *testing.T, c *cluster) {
		c.change(func() { c.disks[1][block], c.disks[1][4*mib], c.disks[2][4*mib+block] = 1, 2, 3 })
		c.begin(0, control.ScrubOptions{})
		c.await(2, slotComplete, control.ScrubFinished)
		for _, bad := range []control.ScrubKeepPart{{Offset: 16 * mib, Bytes: 1}, {Offset: 1, Bytes: math.MaxUint64}, {Volume: 1, Bytes: 1}, {}, {Bytes: 1, Node: 5}} {
			if c.managers[2].Begin(control.ScrubOptions{KeepPart: &bad}, false) == nil {
				t.Fatalf("%+v is taken", bad)
			}
		}
		c.begin(2, control.ScrubOptions{KeepPart: &control.ScrubKeepPart{Offset: 2 * block, Bytes: 4*mib - 2*block + 1, Node: 1}})
		s := c.await(2, slotOneOff, control.ScrubFinished)
		if s.Repaired != 1 || c.at(block) != [nodes]byte{7, 1, 7} || c.at(4*mib) != [nodes]byte{2, 2, 2} || c.at(4*mib+block) != [nodes]byte{7, 7, 3} {
			t.Fatalf("%+v", s)
		}
		synctest.Wait()
		all := c.managers[2].Scrubs()
		if all.Complete.Left != 2 || len(all.Complete.Blocks) != 2 || all.LastSaved() != (control.ScrubSaved{ID: s.ID, Nodes: 1, Blocks: 1}) {
			t.Fatalf("the scrub has left %+v, and saved is %+v", all.Complete, all.LastSaved())
		}
		c.begin(2, control.ScrubOptions{Undo: s.ID})
		c.await(2, slotOneOff, control.ScrubFinished)
		if c.at(4*mib) != [nodes]byte{7, 7, 7} {
			t.Errorf("after the undo the disks have %v", c.at(4*mib))
		}
	})
}

func TestFaultsOutlastARebootAndEndWithTheDisk(t *testing.T) {
	inCluster(t, mib, mib, func(t *testing.T, c *cluster) {
		for want := uint64(1); want <= 2; want++ {
			c.managers[1].CountFaults(0, Faults{DamagedChecksums: 1})
			c.shutDown(1)
			c.boot(1)
			synctest.Wait()
			if c.managers[1].Faults(0).DamagedChecksums != want {
				t.Fatalf("after reboot %d the faults are %+v", want, c.managers[1].Faults(0))
			}
		}
		if other := c.managers[1].faults.of(Volume{Stamp: 9}); other != (Faults{}) {
			t.Errorf("another disk has %+v", other)
		}
	})
}
