package sim

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// In an aimed life many more troubles come just after a change of state than in another one, and errands occur.
func TestAimedLives(t *testing.T) {
	isChange := regexp.MustCompile(`^n\d (conn|disk|repl|role|peer-disk) `).MatchString
	hits, errandsDone := map[bool]int{}, 0
	for seed := uint64(1); seed <= 12; seed++ {
		for _, aimed := range []bool{false, true} {
			lastChange := -1.0
			l := LiveCluster(Options{Seed: seed, Skewed: true, Aimed: aimed, Log: func(line string) {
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
			for _, e := range errands {
				errandsDone += l.Cover["fault "+e.name]
			}
		}
	}
	t.Logf("%d troubles of aimed lives and %d of the others came within 0.2 ms of a change", hits[true], hits[false])
	if hits[true] < 2*hits[false] || errandsDone == 0 {
		t.Errorf("%d aimed troubles and %d others met a change, and %d errands were done", hits[true], hits[false], errandsDone)
	}
}
