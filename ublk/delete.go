package ublk

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/pause"
)

// Deleter has the two commands that delete a device. A Controller is one.
type Deleter interface {
	Delete(ctx context.Context, id int) error
	DeleteAsync(ctx context.Context, id int) error
}

// firstDeleteTimeout is how long DEL_DEV gets to reach the driver before it is cancelled.
const firstDeleteTimeout = 50 * time.Millisecond

// DeleteWithoutWaiting deletes a stopped device, and does not wait for the programs that still have its disk open. Its
// id stays taken until they have closed it. The device may have been deleted in this way before.
//
// Linux 6.8 has no DEL_DEV_ASYNC, and Linux 6.9 refuses it until a fix of July 2024. Their DEL_DEV removes the device
// first, and only its wait for the last close can be interrupted. So we cancel that wait. Left alone it would keep one of
// the controller's few workers until the close, which may never come.
func DeleteWithoutWaiting(ctx context.Context, d Deleter, id int) error {
	if err := d.DeleteAsync(ctx, id); !errors.Is(err, ErrUnsupported) {
		return err
	}
	timeouts := pause.Backoff{First: firstDeleteTimeout}
	for {
		short, cancel := context.WithTimeout(ctx, timeouts.Next())
		err := d.Delete(short, id)
		cancel()
		if errors.Is(err, unix.EINTR) {
			return nil
		}
		if !errors.Is(err, unix.ECANCELED) || ctx.Err() != nil { // A command that ends with ECANCELED has not begun.
			return err
		}
	}
}
