package node

import (
	"context"
	"errors"
	"time"

	"github.com/urbd/urbd/internal/pause"
)

// This file keeps the devices of a resource in step with its states and its users. Whenever something may have changed,
// one goroutine for each resource compares the existing devices with the devices that the resource needs.

// reconcileBackoff has the delays between failed attempts. The loop has to poll, because the kernel has no event for
// the end of most obstacles.
var reconcileBackoff = pause.Backoff{First: 20 * time.Millisecond, Max: 5 * time.Second}

// reconcileSoon wakes reconcileLoop. It does not wait.
func (r *resource) reconcileSoon() {
	select {
	case r.reconcileDue <- struct{}{}:
	default:
	}
}

// reconcileLoop runs until the resource is stopped.
func (r *resource) reconcileLoop() {
	var again <-chan time.Time
	for backoff := reconcileBackoff; ; {
		select {
		case <-r.lifetime.Done():
			return
		case <-r.reconcileDue:
			backoff.Reset()
		case <-again:
		}
		again = nil
		if !r.reconcileOnce() {
			again = time.After(backoff.Next())
		}
	}
}

func (r *resource) reconcileOnce() (done bool) {
	if r.lockAdmin(r.lifetime) != nil {
		return true
	}
	if !r.isServing() { // The recovery wakes this loop when it is done.
		r.unlockAdmin()
		return true
	}
	awaited := r.holdsEvents()
	err := r.reconcileDevices(r.lifetime)
	if awaited {
		r.releaseEvents()
	}
	r.unlockAdmin()
	return r.followLastClose(r.lifetime) && err == nil
}

// reconcileDevices gives each volume that has a size a device that fits it, and brings the read-only flags
// and udev up to date. It logs an error unless that is the same as the last one. The caller holds the admin lock.
func (r *resource) reconcileDevices(ctx context.Context) error {
	if !r.isPrimary() {
		r.thaw()
	}
	var errs []error
	for _, v := range r.volumeList() {
		errs = appendError(errs, r.removeMismatchedDevice(ctx, v))
		if _, err := r.statusForNewDevice(v); v.dev == nil && err == nil {
			errs = appendError(errs, r.createDevice(ctx, v))
			r.commitChange()
		}
	}
	r.allowOpensAgain(ctx)
	err := errors.Join(append(errs, r.updateReadOnlyFlags(ctx))...)
	if r.isPrimary() {
		r.announceDevices(ctx, false)
	}
	err = errors.Join(err, r.updateUdevRole())
	if err == nil {
		r.lastDeviceError = ""
	} else if err.Error() != r.lastDeviceError && ctx.Err() == nil {
		r.lastDeviceError = err.Error()
		r.log.Warn().Err(err).Msg("a block device is not as it should be: trying again")
	}
	return err
}
