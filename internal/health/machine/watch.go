package machine

import (
	"context"
	"time"

	"github.com/urbd/urbd/internal/pause"
)

// WatchFolder calls probe once a second until ctx ends. probe returns why a folder cannot be written to, or "". changed
// is called with each result that differs from the previous one. A probe that takes longer than timeout counts as a
// failure, and no further probe begins until it returns. WatchFolder does not wait for such a probe when ctx ends.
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
