package frontend

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"time"

	"github.com/urbd/urbd/ublk"
)

// helperCommand returns the command for a helper process that has to be of this daemon's version, even
// after a package has replaced the program.
func (k *kernel) helperCommand(args ...string) *exec.Cmd {
	cmd := exec.Command(k.self, args...)
	if running, err := os.Executable(); err == nil && running == k.self {
		cmd.Path = "/proc/self/exe"
	}
	cmd.Stderr = os.Stderr
	return cmd
}

// runHelper runs a helper process to its end. It is for the commands that do not keep the device claimed.
func (k *kernel) runHelper(ctx context.Context, command string, id int, timeout time.Duration) error {
	release, err := k.startHelper(ctx, command, id, timeout)
	if err != nil {
		return err
	}
	return release()
}

// startHelper starts a helper process that opens a device, and so may have to write out its page cache.
// The helper keeps the device until release is called.
func (k *kernel) startHelper(ctx context.Context, command string, id int, timeout time.Duration) (release func() error, err error) {
	ctx, cancel := WhileWritten(ctx, timeout, func() (uint64, error) { return ublk.Written(id) })
	defer cancel()
	path := ublk.BlockPath(id)
	inquiryEnded, done := k.users.BeginHelper(id)
	if command == lockDisk { // This helper would mistake the page that a running inquiry has put into the page cache for a user's page; see package openers.
		select {
		case <-inquiryEnded:
		case <-ctx.Done():
		}
	}
	c, err := ublk.ClaimDisk(ctx, path, k.helperCommand(command, path))
	if err != nil {
		done()
		return nil, err
	}
	k.users.Changes() // The tracker can recognise the helper's open as ours only while the process exists.
	return func() error {
		defer done()
		return c.Release()
	}, nil
}

// ErrStalled is the error of a claim or a write-out whose page cache makes no progress.
var ErrStalled = errors.New("nothing was written")

// WhileWritten returns a context that ends with ErrStalled when the result of written has not changed for
// as long as timeout.
func WhileWritten(ctx context.Context, timeout time.Duration, written func() (uint64, error)) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		t := time.NewTicker(timeout / 20) // The kernel has no event for this.
		defer t.Stop()
		was, since := uint64(0), time.Now()
		for {
			select {
			case <-ctx.Done():
				return
			case <-t.C:
			}
			if n, err := written(); err == nil && n != was {
				was, since = n, time.Now()
			} else if time.Since(since) >= timeout {
				cancel(ErrStalled)
				return
			}
		}
	}()
	return ctx, func() { cancel(context.Canceled) }
}
