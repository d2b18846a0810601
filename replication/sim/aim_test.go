package sim

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// In an aimed run many more troubles come just after a change of state than in another one, and one-off jobs occur.
//
//urbd:long
func TestAimedRuns(t *testing.T) {
	isChange := regexp.MustCompile(`^n\d (conn|disk|repl|role|peer-disk) `).MatchString
	hits, oneOffJobsDone := map[bool]int{}, 0
	for seed := uint64(1); seed <= 12; seed++ {
		for _, aimed := range []bool{false, true} {
			lastChange := -1.0
			l := RunCluster(Options{Seed: seed, Skewed: true, Aimed: aimed, Log: func(line string) {
				stamp, what, _ := strings.Cut(strings.TrimSpace(line), " ")
				now, _ := strconv.ParseFloat(stamp, 64)
				if isChange(what) {
					lastChange = now
				} else if strings.HasPrefix(what, "trouble: ") && now-lastChange < 0.0002 {
					hits[aimed]++
				}
			}})
			if l.Fail != nil {
				t.Errorf("seed %d, aimed %v: %s", seed, aimed, l.Fail.What)
			}
			for _, e := range oneOffJobs {
				oneOffJobsDone += l.Cover["fault "+e.name]
			}
		}
	}
	t.Logf("%d troubles of aimed runs and %d of the others came within 0.2 ms of a change", hits[true], hits[false])
	if hits[true] < 2*hits[false] || oneOffJobsDone == 0 {
		t.Errorf("%d aimed troubles and %d others met a change, and %d one-off jobs were done", hits[true], hits[false], oneOffJobsDone)
	}
}

// Each of these aimed runs has found a fault. A change to the one-off jobs or to their dice makes other runs of them.
func TestAimedRegressions(t *testing.T) {
	for seed, fault := range map[uint64]string{
		89198982: "a disk of day 0 was offered the bits of its predecessor by a node that had never met that one",
		89199003: "a resize was never answered, because a peer had connected while the meta data were moved",
		89210206: "a volume stored a vote after its removal had been answered",
		89216120: "a Primary's Inconsistent disk was in the record's Next, and outdated the only good disk",
	} {
		if l := RunCluster(Options{Seed: seed, Skewed: true, Aimed: true, calm: true}); l.Fail != nil {
			t.Errorf("seed %d (%s): %s", seed, fault, l.Fail.What)
		}
	}
}

// In these runs the promoters go on for up to a minute after the faults have ended.
func TestLaterAimedRegressions(t *testing.T) {
	for seed, fault := range map[uint64]string{
		89258797: "a Primary that waited for a silent peer declined the offers of another one without saying so",
		89280946: "a new disk that had shrunk grew again, because its superblock still had the larger size",
	} {
		if l := RunCluster(Options{Seed: seed, Skewed: true, Aimed: true}); l.Fail != nil {
			t.Errorf("seed %d (%s): %s", seed, fault, l.Fail.What)
		}
	}
}
