// Package pause has a sleep that a context can cut short, and the exponential backoff between retries.
package pause

import (
	"context"
	"time"
)

// For waits for a time, or until ctx has ended. It returns the error of ctx.
func For(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}
