package lab

import (
	"fmt"
	"time"
)

// maxExtension is how many times its limit a wait may last while it sees progress. It ends a wait whose observations never
// repeat, such as one that has a counter in them.
const maxExtension = 6

// A Deadline ends a wait when progress has stopped, so that a busy machine fails no test. Progress is an observation that the
// wait has not made before.
type Deadline struct {
	limit           time.Duration
	begin, progress time.Time
	seen            map[string]bool
}

// NewDeadline begins a wait that may last for limit (scaled) without progress.
func NewDeadline(limit time.Duration) *Deadline {
	now := time.Now()
	return &Deadline{limit: Scale(limit), begin: now, progress: now, seen: map[string]bool{}}
}

// Observe notes what the wait sees now.
func (d *Deadline) Observe(observation string) {
	if len(d.seen) > 0 && !d.seen[observation] {
		d.progress = time.Now()
	}
	d.seen[observation] = true
}

// Remaining returns how much longer the wait may last without further progress.
func (d *Deadline) Remaining() time.Duration {
	return min(time.Until(d.progress.Add(d.limit)), time.Until(d.begin.Add(maxExtension*d.limit)))
}

// String says that the deadline was missed, in the words that MissedDeadline knows.
func (d *Deadline) String() string {
	return fmt.Sprintf("not within %v (the last progress came after %v)",
		time.Since(d.begin).Round(time.Second/10), d.progress.Sub(d.begin).Round(time.Second/10))
}
