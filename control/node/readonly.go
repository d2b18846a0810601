package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/urbd/urbd/control/node/openers"
	"github.com/urbd/urbd/replication/state"
)

// ublk cannot refuse an open, and the page cache accepts a write without asking the daemon. So dd on a
// Secondary would succeed, and its data would be lost. To prevent that, the block device of a
// Secondary that cannot be promoted is made read-only.

// accessState is the state on which the read-only flag and the page cache of a block device depend.
type accessState struct {
	known      bool
	readOnly   bool
	readable   bool
	resyncing  bool   // A resync is changing the data.
	generation uint64 // The generation of the data.
}

// updateReadOnlyFlags sets or clears the read-only flags of the block devices, and drops their page cache where
// peers change the data. A flag that an administrator has set stays until the accessState changes. The
// caller holds the admin lock.
func (r *resource) updateReadOnlyFlags(ctx context.Context) error {
	s := r.reportUnseenUsers(ctx)
	primary := s.Role == state.Primary || r.isPrimary()
	var errs []error
	for _, st := range s.Devices {
		v := r.volumeByNumber(st.Vol)
		if v == nil || v.dev == nil || !v.dev.live {
			continue
		}
		now := accessState{known: true, readable: true}
		if !primary {
			now = accessState{true, !s.MayWrite.OK() || r.whyOpensFail() != "", s.MayRead.OK(), st.Disk == state.Inconsistent, st.ExposedUUID}
		}
		if now != v.dev.accessState {
			errs = appendError(errs, r.setAccess(ctx, v, now, primary))
		}
	}
	return errors.Join(errs...)
}

func (r *resource) setAccess(ctx context.Context, v *volume, now accessState, primary bool) error {
	driver, err := r.n.ensureDriver(ctx)
	if err != nil {
		return err
	}
	was, readOnly := v.dev.accessState, driver.IsReadOnly(v.dev.id)
	flips := readOnly != now.readOnly && (!was.known || was.readOnly != now.readOnly)
	cached := !primary && (r.n.uses([]*resource{r})[v.minor].Open || r.reading.Load()) // The last close empties the cache.
	if flips || cached {
		if err := driver.SetReadOnly(ctx, v.dev.id, readOnly != flips); err != nil {
			return err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	v.dev.accessState = now
	close(r.accessChanged)
	r.accessChanged = make(chan struct{})
	return nil
}

// isReadOnly reports whether the daemon has made a volume's block device read-only.
func (r *resource) isReadOnly(v *volume) bool {
	r.mu.Lock()
	ours := v.dev != nil && v.dev.accessState.readOnly
	r.mu.Unlock()
	driver, err := r.n.ensureDriver(r.lifetime)
	return ours && err == nil && driver.IsReadOnly(int(v.minor))
}

// writableTimeout is how long a request waits for the read-only flag to be cleared. The wait needs a limit, because
// clearing the flag needs the admin lock, whose holder may be waiting for this request.
const writableTimeout = 3 * time.Second

// awaitWritable waits until the block device is writable. It returns false after writableTimeout.
func (r *resource) awaitWritable(v *volume) bool {
	ctx, cancel := context.WithTimeout(r.lifetime, writableTimeout)
	defer cancel()
	for {
		r.mu.Lock()
		changed := r.accessChanged
		r.mu.Unlock()
		if !r.isReadOnly(v) {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// closeDelay is how long a busy peer may take to notice the last close of its device. DRBD knows at once.
const closeDelay = 5 * time.Second

// awaitPeerForMount holds a read of the process mount while a peer is Primary, for at most auto-promote-timeout and
// closeDelay. The file system may have been unmounted there a moment ago.
//
// With DRBD the kernel's open for writing would wait like this. Here the kernel would find the device
// read-only, and mount would fail. But mount first reads the device to find the type of the file system,
// and that read can wait until the device is writable. Other readers do not wait: programs such as blkid
// and LVM read every device of the machine.
func (r *resource) awaitPeerForMount(mount int) {
	r.mu.Lock()
	hasWaited := r.refusedIO.timedOutMount == mount
	r.mu.Unlock()
	timeout := r.autoPromoteTimeout()
	if hasWaited || timeout == 0 || r.whyOpensFail() != "" {
		return
	}
	for end := time.Now().Add(timeout + closeDelay); r.status().MayRead == state.SSTwoPrimaries; {
		if time.Now().After(end) || !r.sleep(r.lifetime, openPause) {
			r.mu.Lock()
			r.refusedIO.timedOutMount = mount // Its next reads fail at once.
			r.mu.Unlock()
			return
		}
	}
}

// mountCommand returns the process id of a mount(8) that has a volume's block device open, or 0.
func (r *resource) mountCommand(v *volume) int {
	driver, err := r.n.ensureDriver(r.lifetime)
	if err != nil || r.n.socketPath(v.minor) != "" {
		return 0
	}
	users := driver.KnownUsers(int(v.minor))
	if i := slices.IndexFunc(users, openers.IsMountCommand); i >= 0 {
		return users[i].PID
	}
	return 0
}
