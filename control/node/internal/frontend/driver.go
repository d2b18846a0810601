package frontend

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/urbd/urbd/control/node/openers"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/uapi"
	"github.com/urbd/urbd/ublk/uring"
)

// Driver makes, serves and removes devices. The methods of the first group are those of ublk.Controller.
type Driver interface {
	Add(ctx context.Context, o ublk.AddOptions) (uapi.DevInfo, error)
	Info(ctx context.Context, id int) (uapi.DevInfo, error)
	SetParams(ctx context.Context, id int, p uapi.Params) error
	Start(ctx context.Context, id, pid int) error
	Stop(ctx context.Context, id int) error
	Delete(ctx context.Context, id int) error
	DeleteAsync(ctx context.Context, id int) error
	StartRecovery(ctx context.Context, id int) error
	EndRecovery(ctx context.Context, id, pid int) error

	// CanResize reports whether UpdateSize can change the size of a live device.
	CanResize() bool
	UpdateSize(ctx context.Context, id int, sectors uint64) error
	// Open opens the character device. The engine that calls open fetches the device's requests. discard
	// closes the character device again, and has no effect once open has been called.
	Open(ctx context.Context, info *uapi.DevInfo) (open engine.OpenQueue, discard func(), err error)
	// WentLive is called for each device that has been started or taken over. It shortens the request
	// timer, removes the I/O scheduler, and returns the kernel's device numbers.
	WentLive(id int) (major, minor uint32, err error)
	// Claim writes out the page cache of a device, and holds the device exclusively until release is
	// called. It returns a ublk.BusyError if the device is in use, and a ublk.UnwrittenError if data could
	// not be written. It gives up when ctx ends, or with ErrStalled if nothing was written for as long as
	// timeout. After an error the device is as it was.
	Claim(ctx context.Context, id int, timeout time.Duration) (release func() error, err error)
	// WriteOut writes out the page cache as Claim does, but also while the device is in use.
	WriteOut(ctx context.Context, id int, timeout time.Duration) error
	// Unused returns nil only if the kernel says that nobody has a block device open. It waits a
	// moment for users to leave.
	Unused(ctx context.Context, id int) error
	// Idle calls Unused and then WriteOut.
	Idle(ctx context.Context, id int, timeout time.Duration) error
	// Uses says how devices are used, as far as that is known without waiting for the kernel.
	Uses(ids []int) map[int]ublk.Use
	// KnownUsers returns the users of a device that are known without a search. For a socket those are the clients that have
	// been admitted.
	KnownUsers(id int) []ublk.Holder
	// FindUsers is like KnownUsers, but searches all processes and the kernel's lists. It needs no request of the device.
	FindUsers(ctx context.Context, id int) ([]ublk.Holder, error)
	// SetReadOnly makes a device read-only or writable, and drops the clean pages of its page cache.
	SetReadOnly(ctx context.Context, id int, readOnly bool) error
	IsReadOnly(id int) bool
	// Announce has udev examine the contents of a device.
	Announce(id int) error
	Close() error
}

// OpenOnce returns two functions, of which only the first to be called has an effect. One calls open, and
// the other calls closeIt to release what open would have used. That is needed because an engine that is
// asked to open a queue may die before it does so, or do so when nobody waits any more.
func OpenOnce(open engine.OpenQueue, closeIt func()) (engine.OpenQueue, func()) {
	var used atomic.Bool
	return func(r *uring.Ring, ev engine.QueueEvents) (engine.Queue, error) {
			if !used.CompareAndSwap(false, true) {
				return nil, errors.New("nobody waits for this queue any more")
			}
			return open(r, ev)
		}, func() {
			if used.CompareAndSwap(false, true) {
				closeIt()
			}
		}
}

// DevicePath returns the path at which programs find a device.
func DevicePath(driver Driver, id int) string {
	if s := SocketsOf(driver); s != nil && s.Has(id) {
		return s.Path(id)
	}
	return ublk.BlockPath(id)
}

// LargestIO returns the largest request with which a new device may be added, provided that its disks and
// peers accept that much. usual is the limit of a block device.
func LargestIO(driver Driver, usual uint32) uint32 {
	if SocketsOf(driver) != nil { // mixed.Add lowers the limit again for a block device.
		return largestSocketIO
	}
	return usual
}

// SocketsOf returns the part of a driver that serves sockets, or nil.
func SocketsOf(d Driver) *Sockets {
	switch d := d.(type) {
	case *Sockets:
		return d
	case *mixed:
		return d.sockets
	}
	return nil
}

// TrackerOf returns the Tracker that follows who has a driver's block devices open, or nil.
func TrackerOf(d Driver) *openers.Tracker {
	if m, ok := d.(*mixed); ok {
		d = m.kernel
	}
	if k, ok := d.(*kernel); ok {
		return k.users
	}
	return nil
}
