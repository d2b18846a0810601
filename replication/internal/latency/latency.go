// Package latency keeps histograms of durations. A measurement only updates an array and takes no lock, so a
// histogram must be used by a single goroutine.
package latency

import "math/bits"

const (
	shortest = 15 // the first bucket ends at 1<<15 ns, 33 µs
	// Buckets is the number of buckets. Each bucket's upper limit is twice that of the previous bucket. The last
	// bucket has no limit, and the bucket before it ends at 4.3 s.
	Buckets = 19
)

// Times is a histogram. It holds the count of each bucket, followed by the sum of all durations in ns.
type Times [Buckets + 1]uint64

// Add counts an operation that took ns nanoseconds.
func (t *Times) Add(ns int64) {
	ns = max(ns, 0)
	t[min(bits.Len64(uint64(ns)>>shortest), Buckets-1)]++
	t[Buckets] += uint64(ns)
}
