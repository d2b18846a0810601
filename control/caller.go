package control

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sys/unix"
)

// callerInterval is how often it is looked whether somebody still waits for an answer.
const callerInterval = 100 * time.Millisecond

// whileAlive is a context that ends with a process; pid 0 is one that we can't see.
func whileAlive(ctx context.Context, pid int32) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(callerInterval):
			}
			if _, err := unix.Getpgid(int(pid)); errors.Is(err, unix.ESRCH) {
				cancel()
			}
		}
	}()
	return ctx, cancel
}
