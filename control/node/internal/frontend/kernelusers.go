package frontend

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/urbd/urbd/control/node/openers"
	"github.com/urbd/urbd/internal/proc/procfs"
	"github.com/urbd/urbd/ublk"
)

// This file finds the users of a block device, and claims the device: it holds the device exclusively, so that nobody
// else can mount it. The daemon must not open a device that it serves, so helper processes do that (helper.go). Whether
// a device is open at all is the answer of openers.Tracker. The search of /proc supplies the users' names, and replaces
// that answer if no engine serves the device.

func (k *kernel) Uses(ids []int) map[int]ublk.Use { return k.users.Uses(ids) }

func (k *kernel) KnownUsers(id int) []ublk.Holder { return k.users.KnownUsers(id) }

// searchTimeout is how long the search for the users of a device may take.
const searchTimeout = 10 * time.Second

func (k *kernel) FindUsers(ctx context.Context, id int) ([]ublk.Holder, error) {
	err := k.runHelper(ctx, "search-disk", id, searchTimeout)
	busy, ok := errors.AsType[*ublk.BusyError](err)
	if !ok {
		return nil, err
	}
	return slices.DeleteFunc(busy.Holders, func(h ublk.Holder) bool { // The daemon's children are its helpers.
		process, _ := procfs.ProcessOf(h.PID)
		return h.How == "open" && process.Parent == os.Getpid()
	}), nil
}

func (k *kernel) Unused(ctx context.Context, id int) error { return k.users.Unused(ctx, id) }

func (k *kernel) Idle(ctx context.Context, id int, timeout time.Duration) error {
	if err := k.Unused(ctx, id); err != nil {
		return err
	}
	return k.WriteOut(ctx, id, timeout) // Nothing is left to write, but there may be an error that nobody was told of.
}

func (k *kernel) WriteOut(ctx context.Context, id int, timeout time.Duration) error {
	return k.runHelper(ctx, "write-disk", id, timeout)
}

func (k *kernel) Claim(ctx context.Context, id int, timeout time.Duration) (func() error, error) {
	for tries := 1; ; tries++ {
		if err := k.unusedOrNameUsers(ctx, id, timeout); errors.Is(err, openers.ErrNotServed) {
			// The kernel cannot be asked about a device that is not served. This helper searches /proc
			// instead, which is better than never releasing the device.
			return k.startHelper(ctx, "claim-disk", id, timeout)
		} else if err != nil {
			return nil, err
		}
		release, err := k.startHelper(ctx, lockDisk, id, timeout)
		if err == nil {
			late := k.users.KnownUsers(id)
			if len(late) == 0 {
				return release, nil
			}
			err = errors.Join(&ublk.BusyError{Path: ublk.BlockPath(id), Holders: late}, release())
		}
		if _, isBusy := errors.AsType[*ublk.BusyError](err); !isBusy || tries == claimTries {
			return nil, err
		}
	}
}

// lockDisk is the command of the helper that claims a device which the kernel has just reported as closed.
const lockDisk = "lock-disk"

// claimTries is how often Claim begins again because somebody, mostly udev, has opened the disk
// between the kernel's answer and the claim.
const claimTries = 4

// unusedOrNameUsers is like Unused, but tries harder to name the users, because a command tells the
// administrator who is in the way.
//
// A user without a name may also be a program that has ended, and whose last close is still writing out
// the page cache. So a helper waits for that, and then searches /proc for names.
func (k *kernel) unusedOrNameUsers(ctx context.Context, id int, timeout time.Duration) error {
	err := k.Unused(ctx, id)
	busy, isBusy := errors.AsType[*ublk.BusyError](err)
	if err == nil || errors.Is(err, openers.ErrNotServed) || isBusy && busy.Holders[0] != openers.Unnamed {
		return err
	}
	if err := k.runHelper(ctx, "idle-disk", id, timeout); err != nil {
		return err
	}
	return k.Unused(ctx, id)
}
