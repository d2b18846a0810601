package syncrate

const (
	minWindow   = 2
	firstWindow = 4
	// slack is added to the time that a request takes, in ns, because neither node serves it at once.
	slack = 2e6
)

// Window says how many requests a resync target keeps in flight if no rate is configured. It aims at twice as many
// requests as the link and the disks can work on at a time. That keeps the link and the disks busy, while an
// application's next write has to wait only behind a short queue.
type Window struct {
	size  int64
	base  int64 // The lowest mean latency of any tick, in ns. It estimates the latency without queueing.
	since int64 // When the present measurement began.
	done  int64 // The requests that have ended since then.
	took  int64 // The sum of their times.
}

// Size returns how many requests may be under way.
func (w *Window) Size() int {
	if w.size == 0 {
		return firstWindow
	}
	return int(w.size)
}

// Gentle returns how many requests may be under way so that about one is served in a millisecond.
func (w *Window) Gentle() int { return min(w.Size(), 1+int(w.base/1e6)) }

// Done counts a request that has ended after took ns.
func (w *Window) Done(took int64) {
	w.done++
	w.took += took
}

// Tick adjusts the size to what was measured since the last call. The size never exceeds most.
func (w *Window) Tick(now int64, most int) {
	if w.since == 0 {
		w.since = now
	}
	if w.done == 0 || now <= w.since {
		return
	}
	size := int64(w.Size())
	// The smallest window builds no queue, so a longer time then means that the path has changed.
	if mean := w.took / w.done; w.size == 0 || mean < w.base || size == minWindow {
		w.base = mean
	}
	wanted := 2*w.done*(w.base+slack)/(now-w.since) + 1
	w.size = max(min(max(wanted, size*3/4), int64(most)), minWindow)
	w.since, w.done, w.took = now, 0, 0
}
