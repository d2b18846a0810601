package control

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/pause"
)

// callerInterval is how often it is looked whether somebody still waits for an answer.
const callerInterval = 100 * time.Millisecond

// whileAlive is a context that ends with a process that has sent a request.
func whileAlive(ctx context.Context, pid int32) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		for {
			if pause.For(ctx, callerInterval) != nil {
				return
			}
			if callerGone(ctx, pid) {
				cancel()
			}
		}
	}()
	return ctx, cancel
}

// callerGone goes by the caller's socket where there is one, because the pid of a request may be a
// number of another pid namespace. Pid 0 is a process that we can't see.
func callerGone(ctx context.Context, pid int32) bool {
	if gone, known := netlink.SenderGone(ctx); known {
		return gone
	}
	_, err := unix.Getpgid(int(pid))
	return errors.Is(err, unix.ESRCH)
}
