package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/internal/frontend"
	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/uapi"
)

// blockDevice is the device of a volume: /dev/ublkbN, or an NBD socket that stands in for it. Its id is
// the volume's minor. Only the holder of the admin lock changes it.
type blockDevice struct {
	id           int
	registered   bool        // This daemon has added the device to the node's registry.
	live         bool        // This daemon has started the device, or taken it over.
	served       bool        // The current engine has the device's queue.
	recovering   bool        // The device's recovery has begun, and END_USER_RECOVERY has not been sent yet.
	stopped      bool        // The device has been stopped, and cannot be opened any more.
	geometry     geometry    // This field is changed under the resource's mu.
	accessState  accessState // This field is changed under the resource's mu.
	systemdReady bool        // systemd may use the device, because the resource has been Primary.
	udevMayProbe bool        // udev may read the device's contents, which is allowed only on a Primary.
	dropped      bool        // The device is to be removed without waiting for its users.
}

const recoveryFlags = uapi.FUserRecovery | uapi.FUserRecoveryReissue

// These say how long the kernel may take to start a device, to stop one, and to clean up after a failure.
const (
	startTimeout   = 30 * time.Second
	stopTimeout    = 60 * time.Second
	cleanupTimeout = 10 * time.Second
)

func (r *resource) setDevice(v *volume, dev *blockDevice, tag uint64) {
	r.mu.Lock()
	v.dev, v.tag = dev, tag
	r.mu.Unlock()
}

// A block device is made in two steps. prepareDevice does nearly all that can fail: afterwards the driver
// has the device and the engine fetches its requests, but applications see nothing yet. startDevice makes
// the device appear, and udev reads it at once.
//
// A promotion that finds a device missing changes the role between the two steps. A promotion writes meta
// data that cannot be taken back, and in this order it does so only when little can go wrong.

// createDevice makes the block device of a volume in both steps. If it fails, it leaves nothing behind.
func (r *resource) createDevice(ctx context.Context, v *volume) error {
	if err := r.prepareDevice(ctx, v); err != nil {
		return err
	}
	return r.startDevice(ctx, v)
}

// prepareDevice adds a device for a volume that has none, but does not yet show it to applications. If it fails, it
// leaves nothing behind.
func (r *resource) prepareDevice(ctx context.Context, v *volume) error {
	driver, err := r.n.ensureDriver(ctx)
	if err != nil {
		return err
	}
	r.pinSize(v, r.isPrimary() && !driver.CanResize())
	st, err := r.statusForNewDevice(v)
	if err != nil {
		r.pinSize(v, false)
		return err
	}
	lim := deviceLimits(&v.conf, &st.Limits)
	tag := frontend.NewTag()
	info, err := addDevice(ctx, driver, ublk.AddOptions{
		ID: int(v.minor), Queues: 1, Depth: r.n.cfg.Depth, MaxIOBytes: lim.BufBytes(frontend.LargestIO(driver, r.n.cfg.MaxIO)),
		Flags: recoveryFlags, Wish: uapi.FUpdateSize, Tag: tag,
	})
	if err != nil {
		r.pinSize(v, false)
		return errors.Join(err, explainTakenMinor(ctx, driver, v, err))
	}
	r.setDevice(v, &blockDevice{id: int(info.DevID), geometry: r.geometryFor(v, st)}, tag)
	if err := r.configureDevice(ctx, driver, v, &info, lim); err != nil {
		return errors.Join(fmt.Errorf("volume %d: %w", v.number, err), r.tearDownDevice(ctx, v))
	}
	return nil
}

// addDevice adds a device. If a dead device of this node has the id, that one is deleted first. No record need name it:
// the run directory may have been lost, and urbd forgets a device when its volume is deleted.
func addDevice(ctx context.Context, driver frontend.Driver, o ublk.AddOptions) (uapi.DevInfo, error) {
	info, err := driver.Add(ctx, o)
	if !errors.Is(err, unix.EEXIST) {
		return info, err
	}
	old, failure := driver.Info(ctx, o.ID)
	if failure == nil && (old.State != uapi.DevDead || !frontend.HasNodeMark(old.SrvFlags)) {
		return info, err
	}
	if failure == nil {
		failure = ublk.DeleteWithoutWaiting(ctx, driver, o.ID)
	}
	if failure != nil && !errors.Is(failure, unix.ENODEV) {
		return info, errors.Join(err, failure)
	}
	return driver.Add(ctx, o)
}

// configureDevice gives a device that has just been added its size, its limits and its engine.
func (r *resource) configureDevice(ctx context.Context, driver frontend.Driver, v *volume, info *uapi.DevInfo, lim ublk.Limits) error {
	if err := r.writeJournal(); err != nil { // The next daemon has to know of the device before it appears.
		return err
	}
	params, err := lim.Params(uint64(v.dev.geometry.Size), info.MaxIOBufBytes)
	if err != nil {
		return err
	}
	if err := driver.SetParams(ctx, v.dev.id, params); err != nil {
		return err
	}
	if err := r.attachQueue(ctx, driver, v, info); err != nil {
		return err
	}
	return r.writeUdevFile(v) // udev looks for the file as soon as the device appears.
}

// startDevice makes a prepared device appear to applications. If it fails, it leaves nothing behind.
func (r *resource) startDevice(ctx context.Context, v *volume) error {
	err := r.startAndRegister(ctx, v)
	if err != nil {
		return errors.Join(fmt.Errorf("volume %d: %w", v.number, err), r.tearDownDevice(ctx, v))
	}
	return nil
}

func (r *resource) startAndRegister(ctx context.Context, v *volume) error {
	driver, err := r.n.ensureDriver(ctx)
	if err != nil {
		return err
	}
	short, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	err = r.currentEngine().WhileServed(short, func(ctx context.Context) error { return driver.Start(ctx, v.dev.id, os.Getpid()) })
	if err != nil {
		return err
	}
	if err := r.registerDevice(driver, v); err != nil {
		return err
	}
	return r.updateSize(ctx, v) // A peer may have changed the size since the first step.
}

// noDeviceResult returns the reply to a command that needs a block device which cannot be made.
func noDeviceResult(err error) control.Result {
	code := genl.ErrInvalidRequest
	switch {
	case errors.Is(err, unix.ENOMEM):
		code = genl.ErrNoMem
	case errors.Is(err, unix.EPERM):
		code = genl.ErrPerm
	case errors.Is(err, unix.EEXIST):
		code = genl.ErrMinorOrVolumeExists
	}
	return control.Fail(code, "no block device: %v", err)
}

// explainTakenMinor says who owns the ublk device whose id is the volume's minor. It returns nil unless
// why is EEXIST.
func explainTakenMinor(ctx context.Context, driver frontend.Driver, v *volume, why error) error {
	if !errors.Is(why, unix.EEXIST) {
		return nil
	}
	info, err := driver.Info(ctx, int(v.minor))
	switch {
	case err != nil:
		return err
	case info.SrvPID < 0:
		return fmt.Errorf("ublk device %d is stopped, and keeps its number while somebody has it open, as after secondary --force: close or unmount it%s", v.minor, namesOfStoppedHolders(v))
	case info.SrvPID > 0 && unix.Kill(int(info.SrvPID), 0) == nil:
		return fmt.Errorf("ublk device %d is served by process %d: give the volume another minor", v.minor, info.SrvPID)
	}
	return fmt.Errorf("ublk device %d is left of process %d, which has gone, and no record says that it is ours: give the volume another minor, or reboot", v.minor, info.SrvPID)
}

// attachQueue opens the character device, and has the engine fetch requests from it.
func (r *resource) attachQueue(ctx context.Context, driver frontend.Driver, v *volume, info *uapi.DevInfo) error {
	open, discard, err := driver.Open(ctx, info)
	if err != nil {
		return err
	}
	defer discard()
	if err := r.currentEngine().AttachQueue(ctx, uint16(v.number), open); err != nil {
		return err
	}
	v.dev.served = true
	return nil
}

// registerDevice marks a device as live, and adds it to the registry.
func (r *resource) registerDevice(driver frontend.Driver, v *volume) error {
	major, minor, err := driver.WentLive(v.dev.id)
	if err != nil {
		return err
	}
	v.dev.live = true
	if v.dev.registered {
		return nil
	}
	d := ublk.Disk{Name: fmt.Sprintf("%s/%d", r.name(), v.number)}
	if err := r.n.registry.Add(r.n.major, v.minor, d); err != nil {
		return err
	}
	v.dev.registered = true
	r.log.Info().Uint32("volume", v.number).Uint32("minor", v.minor).Str("device", frontend.DevicePath(driver, v.dev.id)).
		Str("kernel", fmt.Sprintf("%d:%d", major, minor)).Msg("block device is there")
	return nil
}

// removeUnusedDevice removes the block device of a volume if nobody has it open and its page cache can be
// written out. After an error the volume may or may not have its device.
func (r *resource) removeUnusedDevice(ctx context.Context, v *volume) error {
	release, err := r.claimDevices(ctx, []*volume{v}, r.writeStallTimeout())
	if err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx) // A removal that has begun is finished.
	err = r.stopDevice(ctx, v)
	err = errors.Join(err, release())
	if v.dev.stopped {
		err = errors.Join(err, r.deleteDevice(ctx, v))
	}
	return err
}

// tearDownDevice stops and deletes a device, however far its creation has come.
func (r *resource) tearDownDevice(ctx context.Context, v *volume) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	return errors.Join(r.stopDevice(ctx, v), r.deleteDevice(ctx, v))
}

// stopDevice stops a device. The engine goes on serving it until the kernel has taken all tags back.
func (r *resource) stopDevice(ctx context.Context, v *volume) error {
	if v.dev.stopped {
		return nil
	}
	driver, err := r.n.ensureDriver(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	if err := driver.Stop(ctx, v.dev.id); err != nil && !errors.Is(err, unix.ENODEV) {
		return err
	}
	v.dev.stopped = true
	if !v.dev.served {
		return nil
	}
	if err := r.currentEngine().DetachQueue(ctx, uint16(v.number)); err != nil {
		r.log.Warn().Err(err).Uint32("volume", v.number).Msg("queue ended with an error")
	}
	v.dev.served = false
	return nil
}

// deleteDevice deletes a stopped device. If that fails, the volume keeps the device as a dropped one, and the deletion is
// tried again.
func (r *resource) deleteDevice(ctx context.Context, v *volume) error {
	driver, err := r.n.ensureDriver(ctx)
	if err != nil {
		return err
	}
	if v.dev.registered {
		r.n.registry.Remove(r.n.major, v.minor)
	}
	v.dev.registered, v.dev.live = false, false
	_ = os.Remove(r.udevFile(v)) // udev may have been quicker.
	if v.dev.dropped {
		err = deleteDroppedDevice(ctx, driver, v)
	} else if err = driver.Delete(ctx, v.dev.id); err != nil {
		r.markDropped(v)
		r.reconcileSoon()
	}
	if err != nil && !errors.Is(err, unix.ENODEV) {
		return err
	}
	r.setDevice(v, nil, 0)
	r.pinSize(v, false)
	return nil
}

// deleteDroppedDevice does not wait for the device's users. An earlier attempt may have freed the id although it has
// failed, so the id may be another server's by now.
func deleteDroppedDevice(ctx context.Context, driver frontend.Driver, v *volume) error {
	if info, err := driver.Info(ctx, v.dev.id); err != nil || info.SrvFlags != v.tag {
		return err
	}
	return ublk.DeleteWithoutWaiting(ctx, driver, v.dev.id)
}

// markDropped notes that the devices of vols are to be removed without waiting for their users.
func (r *resource) markDropped(vols ...*volume) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range vols {
		if v.dev != nil {
			v.dev.dropped = true
		}
	}
}

// hasDroppedDevice reports whether a device that markDropped has named still exists.
func (r *resource) hasDroppedDevice() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range r.volumes {
		if v.dev != nil && v.dev.dropped {
			return true
		}
	}
	return false
}

// forgetDevice forgets a block device that is gone, or that belongs to another server.
func (r *resource) forgetDevice(v *volume) {
	if v.dev.registered {
		r.n.registry.Remove(r.n.major, v.minor)
	}
	r.setDevice(v, nil, 0)
}
