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
