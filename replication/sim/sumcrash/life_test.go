package sumcrash

import (
	"testing"

	"github.com/urbd/urbd/replication/checksum"
)

// "make long JOB=checksum-crashes" lives more lives.
func TestLives(t *testing.T) {
	total := map[string]int{}
	for seed := uint64(1); seed <= 80; seed++ {
		report := Live(seed, nil)
		if report.Failure != "" {
			t.Errorf("%s\nagain: go run ./scripts/sim -checksum-images 1 -seed %d", report.Failure, seed)
		}
		for what, n := range report.Cover {
			total[what] += n
		}
	}
	for _, what := range []string{"a crash in a move", "a disk shrinks", "a move under load", "release 0.5 writes", "a block is disputed"} {
		if total[what] < 5 {
			t.Errorf("%q has happened only %d times", what, total[what])
		}
	}
	for _, what := range []string{"a block with a sum is served", "a block with a hint is served", "a block is served unverified",
		"a target's copy is taken", "a page is learnt", "a corrupt block is refused", "a cache is dropped", "a new epoch",
		"a stop under load", "hints that a crash has left", "sums that a crash has left"} {
		if total[what] < 100 {
			t.Errorf("%q has happened only %d times", what, total[what])
		}
	}
}

// A cache that is full of pages and their indexes needs the most rounds to make room: an index can only follow its pages.
func TestLargestRequestGetsRoomInAFullCache(t *testing.T) {
	for regions := range uint64(40) {
		for _, kind := range []checksum.Kind{checksum.Write, checksum.Forget} {
			l := newLife(1, nil)
			l.plan.Area, _ = checksum.AreaBelow(60 * checksum.RegionBytes)
			l.end = l.plan.Start / blockBytes
			failure := l.attempt(func() {
				l.newGuard(checksum.LeastBlocks)
				for region := range regions {
					l.ask(checksum.Request{Kind: kind, Off: region * checksum.RegionBytes, Bytes: blockBytes})
				}
				l.pause()
				l.ask(checksum.Request{Kind: checksum.Lookup, Off: 50*checksum.RegionBytes - blockBytes, Bytes: checksum.MostBytes})
			})
			if failure != "" {
				t.Errorf("after a request to %s in each of %d regions: %s", kindNames[kind], regions, failure)
			}
		}
	}
}
