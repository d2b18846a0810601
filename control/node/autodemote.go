package node

import (
	"context"
	"errors"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/ublk"
)

// heldByOpeners reports whether the resource is Primary through auto-promote, or counts as a reader. Both
// states end with the last close.
func (r *resource) heldByOpeners() bool {
	role := r.currentRole()
	return role == openedPrimary || role != commandedPrimary && r.reading.Load()
}

// followLastClose ends auto-promotion and reading once all users have closed the devices. It returns false if the
// caller has to try again. Mirrors drbd_release.
//
// ublk cannot keep a program from opening a block device during the demotion. So a Primary first becomes a Secondary
// that reads. That state keeps the peers from being promoted, and the next write promotes this node again.
func (r *resource) followLastClose(ctx context.Context) (done bool) {
	if !r.heldByOpeners() || r.isPrimary() && r.whyOpensFail() != "" {
		return true
	}
	if r.neededByUsers() {
		r.awaitsClose.Store(true)
		r.n.openWatcher.expectClose()
		return true
	}
	before := r.activityCount()
	if err := r.checkDevicesIdle(ctx); err != nil {
		if _, ok := errors.AsType[*ublk.UnwrittenError](err); ok {
			r.log.Error().Err(err).Msg("a program closed the device without fsync, and was not told")
		}
		return false
	}
	unused := func() bool { return r.heldByOpeners() && !r.neededByUsers() && r.activityCount() == before }
	return r.withRoleLock(ctx, func() control.Result {
		if r.isPrimary() && unused() {
			r.setReading(true)
			if res := r.demoteCore(&replication.Command{Kind: replication.CmdSecondary}); !res.Succeeded() {
				return res
			}
			r.log.Info().Msg("auto-demoted")
		}
		if r.isPrimary() || !unused() {
			return control.Code(genl.SSDeviceInUse)
		}
		defer r.reconcileSoon() // Stale users have kept the devices read-only.
		return r.setReading(false)
	}).Succeeded()
}

// catchUpWithLastClose is the first step of a command whose effect depends on the role. DRBD demotes within
// the last close, so a command that follows that close finds a Secondary. We hear of a close a moment later.
// A disconnect in that moment would outdate the peers, and an outdate would be refused.
//
// A forced disconnect or detach leaves this step out, because it may wait for a disk or a peer that hangs.
func (r *resource) catchUpWithLastClose(ctx context.Context) {
	if r.currentRole() == openedPrimary {
		r.n.openMinors([]*resource{r}) // This asks the kernel about users whose close causes no event.
		r.followLastClose(ctx)
	}
}

// neededByUsers reports whether a known user needs the resource in its present role. Any user of a block
// device keeps a Primary, because only a socket's client can promise not to write.
func (r *resource) neededByUsers() bool {
	for minor, use := range r.n.uses([]*resource{r}) {
		if use.Writable || use.Open && (!r.isPrimary() || r.n.socketPath(minor) == "") {
			return true
		}
	}
	return false
}

// activityCount returns a number that grows with each known open, and with each read or write of a block
// device. The I/O of a resync does not count, or it would put off the demotion.
func (r *resource) activityCount() uint64 {
	sum := r.openCount.Load()
	for _, d := range r.status().Devices {
		if v := r.volumeByNumber(d.Vol); v != nil && r.n.socketPath(v.minor) == "" {
			sum += d.Used
		}
	}
	return sum
}

// checkDevicesIdle returns nil if no block device has a user or unwritten data.
func (r *resource) checkDevicesIdle(ctx context.Context) error {
	driver, err := r.n.ensureDriver(ctx)
	if err != nil {
		return err
	}
	for _, id := range r.deviceIDs() {
		if err := driver.Idle(ctx, id, suspendedStall); err != nil {
			return err
		}
	}
	return nil
}
