package latency

import "testing"

func TestAdd(t *testing.T) {
	for ns, bucket := range map[int64]int{-1: 0, 0: 0, 1<<15 - 1: 0, 1 << 15: 1, 1<<16 - 1: 1, 1 << 16: 2, 1<<32 - 1: 17, 1 << 32: 18, 1 << 62: 18} {
		var h Times
		h.Add(ns)
		if h[bucket] != 1 || h[Buckets] != uint64(max(ns, 0)) {
			t.Errorf("%d ns: %v, want one in bucket %d", ns, h, bucket)
		}
	}
}

func BenchmarkAdd(b *testing.B) {
	var h Times
	for i := 0; b.Loop(); i++ {
		h.Add(int64(i))
	}
}
