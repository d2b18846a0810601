package control

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/pause"
)

// callerInterval is the time between two checks of whether the sender of a request still waits for its answer.
const callerInterval = 100 * time.Millisecond

// whileAlive returns a context that ends when the process that has sent a request ends.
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

// callerGone reports whether the sender of a request has ended. It checks the sender's socket if there is one, because
// the pid of a request may belong to another pid namespace. Pid 0 is a process that the daemon cannot see.
func callerGone(ctx context.Context, pid int32) bool {
	if gone, known := netlink.SenderGone(ctx); known {
		return gone
	}
	_, err := unix.Getpgid(int(pid))
	return errors.Is(err, unix.ESRCH)
}
