package sim

import "testing"

// How many lives can be lived decides how rare a defect can be found.
func BenchmarkLife(b *testing.B) {
	for name, live := range map[string]func(Options) Life{"pair": Live, "cluster": LiveCluster} {
		b.Run(name, func(b *testing.B) {
			for seed := uint64(1); b.Loop(); seed++ {
				if l := live(Options{Seed: seed}); l.Fail != nil {
					b.Fatalf("seed %d: %s", seed, l.Fail.What)
				}
			}
		})
	}
}

func TestClusterRegressions(t *testing.T) {
	for seed, what := range map[uint64]string{
		2495:    "writes that failed for want of quorum left their epoch open",
		5671:    "a Primary was invalidated while it alone had the new generation",
		7501551: "a transaction that one neighbour ended was never answered to the others",
		7602628: "a target waited for the offer of a Primary that had gone Ahead",
		7705232: "a write was answered by the ack of a lost peer, after the Primary had taken another's data",
		7603477: "a write was not told since its bit was set, by a resync with a third node",
	} {
		if l := LiveCluster(Options{Seed: seed}); l.Fail != nil {
			t.Errorf("seed %d (%s): %s", seed, what, l.Fail.What)
		}
	}
}
