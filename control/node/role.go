package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// This file promotes and demotes a resource. The first part keeps the role in the journal and the role of
// the core the same, and the second part carries out the commands.

// role is the role of a resource, together with how the resource got it.
type role uint8

const (
	secondary       role = iota
	forcedSecondary      // No open succeeds until the users that were thrown out have gone.
	openedPrimary        // An open promoted the resource, which stays Primary until the last close.
	commandedPrimary
)

func (o role) primary() bool { return o >= openedPrimary }

// withRoleLock runs f with roleMu held. The lock is needed because both commands and openers change the role. f may
// wait for the core, but never for the admin lock or for a block device.
//
// If ctx ends, withRoleLock returns but f goes on, as the core does. So the role that f notes is always the role that
// the core has.
func (r *resource) withRoleLock(ctx context.Context, f func() control.Result) control.Result {
	done := make(chan control.Result, 1)
	r.spawn(func() {
		r.roleMu.Lock()
		defer r.roleMu.Unlock()
		if ctx.Err() == nil && r.lifetime.Err() == nil {
			done <- f()
		}
	})
	select {
	case res := <-done:
		return res
	case <-ctx.Done():
		return control.Fail(genl.ErrIntr, "%v", ctx.Err())
	case <-r.lifetime.Done():
		return control.Fail(genl.ErrIntr, "%v", errGone)
	}
}

// doRoleChange gives the core a command that changes the role. If the resource is stopped meanwhile, the
// command still gets drainStallTimeout to finish.
func (r *resource) doRoleChange(cmd *replication.Command) control.Result {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(r.lifetime, func() { time.AfterFunc(drainStallTimeout, cancel) })()
	return r.command(ctx, cmd)
}

// promoteCore promotes the core, and notes the new role. The caller holds roleMu.
func (r *resource) promoteCore(to role, force bool) control.Result {
	if err := r.refuseIfRemoved(); err != nil && !force && !r.isPrimary() {
		return control.Fail(genl.ErrInvalidRequest, "%v", err)
	}
	r.pinSizes(true)
	res := r.doRoleChange(&replication.Command{Kind: replication.CmdPrimary, Force: force, Auto: to == openedPrimary})
	switch {
	case res.Succeeded():
		r.forgetRefusedReads()
		r.setRole(to)
	case r.isPrimary():
	case r.status().Role == state.Primary: // The core is Primary, although its meta data could not be written.
		r.setRole(openedPrimary)
	default:
		r.pinSizes(false)
	}
	return res
}

// demoteCore demotes the core, and notes the new role. It marks the devices of the volumes in dropped for removal, or
// the devices of all volumes if the demotion is forced. The caller holds roleMu.
func (r *resource) demoteCore(cmd *replication.Command, dropped ...*volume) control.Result {
	d := &demotion{to: secondary, dropped: dropped}
	if cmd.Force {
		d = &demotion{to: forcedSecondary, dropped: r.volumeList()}
	}
	wasPrimary := r.isPrimary()
	if wasPrimary {
		r.journalDemotion(d)
	}
	res := r.doRoleChange(cmd)
	if !res.Succeeded() {
		if wasPrimary && res.Code != genl.ErrIntr { // An engine that has not answered may have made the demotion.
			r.journalDemotion(nil)
		}
		return res
	}
	r.pinSizes(false)
	r.markDropped(d.dropped...)
	switch {
	case wasPrimary:
		r.setRole(d.to)
	case cmd.Force:
		r.commitChange()
	}
	return res
}

// demoteAndEndReading demotes the core for a command. The devices have no users or are about to lose them,
// so the resource does not stay a reader.
func (r *resource) demoteAndEndReading(ctx context.Context, cmd *replication.Command, dropped ...*volume) control.Result {
	return r.withRoleLock(ctx, func() control.Result {
		res := r.demoteCore(cmd, dropped...)
		if res.Succeeded() {
			r.setReading(false)
		}
		return res
	})
}

// setRole notes a role, and writes it to the journal.
func (r *resource) setRole(is role) {
	r.mu.Lock()
	r.role, r.demotion = is, nil
	r.mu.Unlock()
	r.commitChange()
}

func (r *resource) currentRole() role {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.role
}

func (r *resource) isPrimary() bool { return r.currentRole().primary() }

// Primary implements control.Backend. It returns when the devices can be written to.
func (n *Node) Primary(ctx context.Context, name string, force bool) control.Result {
	return n.change(ctx, name, func(r *resource) control.Result { return r.promote(ctx, force) })
}

func (r *resource) promote(ctx context.Context, force bool) control.Result {
	r.catchUpWithLastClose(ctx)
	was := r.currentRole()
	r.cutThrownOutClients(ctx)
	if !was.primary() && !r.isServing() {
		r.adoptDevices(ctx)
	}
	if err := r.releaseStaleUsers(ctx); err != nil {
		return r.refuseForStaleUsers(err)
	}
	made, err := r.prepareDevices(ctx)
	if err != nil {
		return noDeviceResult(errors.Join(err, r.tearDownDevices(ctx, made)))
	}
	res := r.commandPrimary(ctx, force)
	if !res.Succeeded() {
		if err := r.tearDownDevices(ctx, made); err != nil {
			res.Info = append(res.Info, err.Error())
		}
		return res
	}
	for _, v := range made {
		if err == nil {
			err = r.startDevice(ctx, v)
		}
	}
	if err == nil {
		_, err = r.createMissingDevices(ctx) // These are the volumes that had no size before the promotion.
	}
	if err == nil {
		err = r.updateReadOnlyFlags(ctx)
	}
	if err != nil {
		r.log.Error().Err(err).Msg("no block device")
		return r.undoPromotion(ctx, err, made, was)
	}
	r.commitChange()
	if was != commandedPrimary {
		r.announceDevices(ctx, true)
		res.Info = append(res.Info, r.socketHints(ctx, r.volumeList())...)
	}
	return res
}

// readerTimeout is how long a promotion waits for a reader on a peer. The reader may be udev, or it may
// have gone without the peer knowing that yet.
const readerTimeout = 2 * time.Second

func (r *resource) commandPrimary(ctx context.Context, force bool) control.Result {
	for end := time.Now().Add(readerTimeout); ; {
		res := r.withRoleLock(ctx, func() control.Result {
			if !r.isPrimary() && !r.devicesFit() {
				return control.Fail(genl.SSDeviceInUse, geometryChangedMessage)
			}
			return r.promoteCore(commandedPrimary, force)
		})
		if res.Code != genl.SSPrimaryReader && res.Code != genl.SSCWFailedByPeer || time.Now().After(end) || !r.sleep(ctx, openPause) {
			return res
		}
	}
}

// prepareDevices prepares the block devices that are missing, and returns their volumes. A volume without
// a size gets no device yet. The core decides whether the resource can be Primary all the same.
func (r *resource) prepareDevices(ctx context.Context) (made []*volume, err error) {
	for _, v := range r.volumeList() {
		if err := r.removeMismatchedDevice(ctx, v); err != nil && !errors.Is(err, unix.EBUSY) {
			return made, err
		}
		if _, err := r.sizedStatus(v); v.dev != nil || err != nil {
			continue
		}
		if err := r.prepareDevice(ctx, v); err != nil {
			return made, err
		}
		made = append(made, v)
	}
	return made, nil
}

// tearDownDevices removes the block devices that prepareDevices has made.
func (r *resource) tearDownDevices(ctx context.Context, made []*volume) error {
	var errs []error
	for _, v := range made {
		if v.dev != nil {
			errs = appendError(errs, r.tearDownDevice(ctx, v))
		}
	}
	if len(made) > 0 {
		r.commitChange()
	}
	return errors.Join(errs...)
}

// undoPromotion cleans up after a promotion whose prepared devices could not be started. made are the volumes whose
// block devices are new. A resource that was Primary before stays Primary.
//
// A new generation that the record names is kept, because the disk would otherwise cease to be current.
func (r *resource) undoPromotion(ctx context.Context, why error, made []*volume, was role) control.Result {
	why = errors.Join(why, r.tearDownDevices(ctx, made))
	if !was.primary() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		if res := r.demoteAndEndReading(ctx, &replication.Command{Kind: replication.CmdSecondary, Undo: true}); !res.Succeeded() {
			why = errors.Join(why, fmt.Errorf("and it could not be made Secondary again: %v %v", res.Code, res.Info))
		}
	}
	r.commitChange()
	return noDeviceResult(why)
}

// createMissingDevices makes the block devices that are missing, and returns the volumes
// of those that it made.
func (r *resource) createMissingDevices(ctx context.Context) (made []*volume, err error) {
	for _, v := range r.volumeList() {
		if err := r.removeBlankDevice(ctx, v); err != nil {
			return made, err
		}
		if v.dev != nil {
			continue
		}
		if err := r.createDevice(ctx, v); err != nil {
			return made, err
		}
		made = append(made, v)
	}
	return made, nil
}

// Secondary implements control.Backend. It writes out the page cache of the block devices, and is refused
// while a program has one open.
//
// With force, requests fail from the demotion on, including those that wait for suspended I/O. A program
// that has a device open is left with a dead device.
func (n *Node) Secondary(ctx context.Context, name string, force bool) control.Result {
	return n.change(ctx, name, func(r *resource) control.Result { return r.demote(ctx, force) })
}

// unservedDevicesOfPrimary returns the volumes whose block devices a Primary has not taken over from the previous
// daemon. The kernel cannot be asked for their users. So they must not outlast a demotion, or a request that still
// waits in one could overwrite what another Primary has written since. The caller holds the admin lock.
func (r *resource) unservedDevicesOfPrimary() (vols []*volume) {
	for _, v := range r.volumeList() {
		if r.isPrimary() && v.dev != nil && (!v.dev.served || v.dev.recovering) && r.n.socketPath(v.minor) == "" {
			vols = append(vols, v)
		}
	}
	return vols
}

func (r *resource) demote(ctx context.Context, force bool) control.Result {
	if force {
		return r.demoteForced(ctx)
	}
	r.cutThrownOutClients(ctx)
	var used []*volume
	uses := r.n.uses([]*resource{r})
	for _, v := range r.volumeList() {
		if r.isPrimary() || r.reading.Load() || uses[v.minor].Open || v.dev != nil && r.checkUnused(ctx, v.dev.id) != nil {
			used = append(used, v)
		}
	}
	release, err := r.claimDevices(ctx, used, r.writeStallTimeout())
	if err != nil {
		return r.refusedDemotion(err)
	}
	res := r.demoteAndEndReading(ctx, &replication.Command{Kind: replication.CmdSecondary}, r.unservedDevicesOfPrimary()...)
	if err := errors.Join(r.updateUdevRole(), release(), r.updateReadOnlyFlags(ctx)); err != nil {
		r.log.Warn().Err(err).Msg("a block device is not as it should be after the demotion")
	}
	return res
}
