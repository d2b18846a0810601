package machine

import (
	"context"
	"time"

	"github.com/urbd/urbd/internal/pause"
)

// WatchFolder calls look once a second until ctx ends. look says why a folder cannot be written to, or returns "". changed is
// called with each answer that differs from the one before. A look that takes longer than patience counts as a failure, and
// no further one begins meanwhile. WatchFolder does not wait for such a look when it returns.
func WatchFolder(ctx context.Context, timeout time.Duration, probe func() string, changed func(why string)) {
	last := ""
	take := func(why string) {
		if why != last {
			last = why
			changed(why)
		}
	}
	for ctx.Err() == nil {
		answer := make(chan string, 1)
		go func() { answer <- probe() }()
		for overdue, waits := time.After(timeout), true; waits; {
			select {
			case why := <-answer:
				take(why)
				waits = false
			case <-overdue:
				take("its file system does not answer")
			case <-ctx.Done():
				return
			}
		}
		_ = pause.For(ctx, time.Second) // The loop ends with ctx.
	}
}
