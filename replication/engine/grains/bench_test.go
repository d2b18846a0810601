package grains

import "testing"

// BenchmarkAdd is what a write of 4 KiB pays while changes are noted.
func BenchmarkAdd(b *testing.B) {
	s := New(100 << 30)
	for i := int64(0); b.Loop(); i++ {
		s.Add(i*7919%(25<<20)<<12, 4096)
	}
}
