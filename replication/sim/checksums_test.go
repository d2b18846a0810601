package sim

import "testing"

// The checks of checksums would pass a run in which nothing has a checksum, or no read meets corruption.
func TestRunsWithChecksumsMeetCorruption(t *testing.T) {
	total := Coverage{}
	for seed, lived := uint64(1), 0; lived < 5; seed++ {
		if ClusterSize(seed) > 3 {
			continue
		}
		lived++
		l := RunCluster(Options{Seed: seed, Checksums: true})
		if l.Fail != nil {
			t.Fatalf("%s\nagain: go run ./scripts/sim -cluster -checksums -seed %d", l.Fail.What, seed)
		}
		for what, n := range l.Cover {
			total[what] += n
		}
	}
	for _, what := range []string{"a corrupt block is refused", "an attach finds them", "an attach finds them lost", "all are learnt", "fresh corruption is repaired"} {
		if total["checksums: "+what] == 0 {
			t.Errorf("never: %s", what)
		}
	}
}
