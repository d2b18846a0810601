package pause

import (
	"cmp"
	"context"
	"math"
	"time"
)

// Backoff gives the delays of an exponential backoff. The delays begin at First, and double until they reach Max.
// They have no jitter. A Backoff is not safe for concurrent use.
type Backoff struct {
	First time.Duration
	Max   time.Duration // Zero means that the delays have no limit.

	steps int // The number of delays that Next has returned since the last Reset.
}

// Delay returns the delay that follows n earlier ones, so Delay(0) is First. It serves callers that count their failures
// themselves, and does not change b. It panics if n is negative.
func (b Backoff) Delay(n int) time.Duration {
	limit := cmp.Or(b.Max, math.MaxInt64)
	if b.First > limit>>n {
		return limit
	}
	return b.First << n
}

// Next returns the next delay.
func (b *Backoff) Next() time.Duration {
	b.steps++
	return b.Delay(b.steps - 1)
}

// Wait sleeps for the next delay, or until ctx has ended. It returns the error of ctx.
func (b *Backoff) Wait(ctx context.Context) error { return For(ctx, b.Next()) }

// Reset makes the delays begin at First again.
func (b *Backoff) Reset() { b.steps = 0 }
