package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/node/internal/frontend"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/ublk/uapi"
)

// resumeBackoff has the delays between the attempts to become Primary again.
var resumeBackoff = pause.Backoff{First: 100 * time.Millisecond, Max: 2 * time.Second}

// takeOverTimeout is how long a dead daemon may need to release its devices.
const takeOverTimeout = 10 * time.Second

// resume promotes a resource that was Primary under its previous engine, and takes over its block devices.
// It goes on trying, because I/O only waits meanwhile and nothing is lost. It gives up when the engine
// ends, or when an administrator has made the resource Secondary.
//
// If early is set, the engine begins to fetch requests while it still waits for the peers. That must not
// be done if a request may have crashed the previous engine. When that request crashes this engine too,
// every request that the engine holds is suspected, so it should hold as few as possible.
func (r *resource) resume(e *engine.Engine, early bool) {
	ctx, cancel := whileServed(r.lifetime, e, forever)
	defer cancel()
	if r.isPrimary() {
		var fetching sync.WaitGroup
		if early {
			fetching.Go(func() { r.startRecoveryEarly(ctx, e) })
		}
		r.awaitPeers(ctx)
		fetching.Wait()
	} else if devices, _ := r.openableDevices(); len(devices) > 0 && r.n.tracker() != nil || r.hasUsers(ctx) {
		// Reads would fail without a peer. Whether a block device has readers cannot be asked before it is
		// served, so any block device counts as having some.
		r.awaitPeers(ctx)
	}
	said := ""
	for backoff := resumeBackoff; ; {
		done, err := r.tryResume(ctx, e)
		if done || ctx.Err() != nil {
			return
		}
		if text := err.Error(); text != said { // The same error is logged only once.
			said = text
			r.setRecoveryWaitsFor(text)
			r.log.Error().Err(err).Msg("I/O of the block devices waits")
		}
		if !r.sleep(ctx, backoff.Next()) {
			return
		}
	}
}

// startRecoveryEarly takes over the block devices as far as that is possible before the resource is
// Primary. Kernels after 6.12 deliver requests before END_USER_RECOVERY, and those wait in the core. A
// step that fails is tried again after the promotion.
func (r *resource) startRecoveryEarly(ctx context.Context, e *engine.Engine) {
	if r.lockAdmin(ctx) != nil {
		return
	}
	defer r.unlockAdmin()
	if r.currentEngine() != e || !r.isPrimary() {
		return
	}
	driver, err := r.n.ensureDriver(ctx)
	if err != nil {
		return
	}
	for _, v := range r.volumeList() {
		if v.dev == nil || v.dev.served {
			continue
		}
		info, err := driver.Info(ctx, v.dev.id)
		if err == nil && info.SrvFlags == v.tag && info.State != uapi.DevDead {
			err = r.startDeviceRecovery(ctx, driver, v, &info)
		}
		if err != nil {
			r.log.Debug().Err(err).Uint32("volume", v.number).Msg("not yet taken over")
		}
	}
}

// tryResume makes one attempt of resume. done is true if no further attempt is needed.
func (r *resource) tryResume(ctx context.Context, e *engine.Engine) (done bool, err error) {
	if err := r.lockAdmin(ctx); err != nil {
		return true, err
	}
	defer r.unlockAdmin()
	if r.currentEngine() != e {
		return true, nil
	}
	if !r.isPrimary() {
		r.adoptDevices(ctx)
		return true, nil
	}
	if err := r.checkNoPeerRefuses(); err != nil {
		return false, err
	}
	res := r.command(ctx, &replication.Command{Kind: replication.CmdPrimary})
	if !res.Succeeded() {
		return false, fmt.Errorf("can't be Primary again yet: %v %v", res.Code, res.Info)
	}
	var errs []error
	for _, v := range r.volumeList() {
		errs = appendError(errs, r.takeOver(ctx, v))
	}
	errs = appendError(errs, r.updateReadOnlyFlags(ctx)) // A helper may have been killed while it held a claim.
	r.commitChange()
	return len(errs) == 0, errors.Join(errs...)
}

// checkNoPeerRefuses returns an error if a wanted connection has become StandAlone. The peer may have
// newer data, be Primary, or be incompatible. In each case, going on alone may cause a split brain.
func (r *resource) checkNoPeerRefuses() error {
	s := r.status()
	for _, c := range r.connections() {
		if !c.wanted {
			continue // An administrator has disconnected this peer.
		}
		for _, st := range s.Conns {
			if uint32(st.Peer) == c.peer && st.State == state.StandAlone {
				return fmt.Errorf("%s went on without us, or refuses us (StandAlone), so going on here may be split brain. "+
					"To keep the peer's data: stop what uses the device, secondary --force, connect. "+
					"To go on with ours: disconnect, here; later connect --discard-my-data on the peer", r.peerName(c.peer))
			}
		}
	}
	return nil
}

// awaitPeers waits until each peer that is to be connected has finished the handshake of all volumes, but
// no longer than Config.Grace.
func (r *resource) awaitPeers(ctx context.Context) {
	awaited := map[uint8]bool{}
	r.mu.Lock()
	for _, c := range r.conns {
		awaited[uint8(c.peer)] = c.isAwaited()
		c.absentAt = 0 // The note applies to this restart only.
	}
	r.mu.Unlock()
	for end := time.Now().Add(r.n.cfg.Grace); time.Now().Before(end); {
		waiting := false
		for _, c := range r.status().Conns {
			for _, p := range c.Devices {
				waiting = waiting || awaited[c.Peer] && c.State != state.StandAlone && p.Repl < state.Established
			}
		}
		if !waiting || !r.sleep(ctx, 20*time.Millisecond) {
			return
		}
	}
}

// takeOver recovers the block device that the previous engine served. It makes a new device if there is
// none.
func (r *resource) takeOver(ctx context.Context, v *volume) error {
	if v.dev == nil {
		return r.createDevice(ctx, v)
	}
	if v.dev.live && v.dev.served && !v.dev.recovering {
		return nil
	}
	driver, err := r.n.ensureDriver(ctx)
	if err != nil {
		return err
	}
	info, err := driver.Info(ctx, v.dev.id)
	switch {
	case errors.Is(err, unix.ENODEV):
		r.forgetDevice(v)
		return r.createDevice(ctx, v)
	case err != nil:
		return err
	case info.SrvFlags != v.tag:
		id := v.dev.id
		r.forgetDevice(v)
		return fmt.Errorf("block device %d is not the one that we made: it is left alone", id)
	case info.State == uapi.DevDead && !v.dev.served: // The device was never started, or has been stopped.
		if err := r.deleteDevice(ctx, v); err != nil {
			return err
		}
		return r.createDevice(ctx, v)
	}
	return r.recoverDevice(ctx, driver, v, &info)
}

// recoverDevice makes the current engine the server of a live device. It may be called again after it has
// failed.
func (r *resource) recoverDevice(ctx context.Context, driver frontend.Driver, v *volume, info *uapi.DevInfo) error {
	ctx, cancel := whileServed(ctx, r.currentEngine(), takeOverTimeout)
	defer cancel()
	switch {
	case !v.dev.served:
		if err := r.startDeviceRecovery(ctx, driver, v, info); err != nil {
			return err
		}
	case info.State == uapi.DevLive: // The last attempt has failed only after END_USER_RECOVERY.
		v.dev.recovering = false
	}
	if v.dev.recovering {
		err := r.currentEngine().WhileServed(ctx, func(ctx context.Context) error { return driver.EndRecovery(ctx, v.dev.id, os.Getpid()) })
		if err != nil {
			return err
		}
		v.dev.recovering = false
	}
	if err := r.writeUdevFile(v); err != nil {
		return err
	}
	r.log.Info().Uint32("volume", v.number).Int("device", v.dev.id).Msg("block device taken over")
	if err := r.registerDevice(driver, v); err != nil || !driver.CanResize() {
		return err
	}
	r.pinSize(v, false)
	return nil
}

// startDeviceRecovery has the current engine fetch the requests of a device whose server is gone.
func (r *resource) startDeviceRecovery(ctx context.Context, driver frontend.Driver, v *volume, info *uapi.DevInfo) error {
	ctx, cancel := whileServed(ctx, r.currentEngine(), takeOverTimeout)
	defer cancel()
	err := driver.StartRecovery(ctx, v.dev.id)
	if errors.Is(err, unix.EINVAL) && info.State == uapi.DevQuiesced {
		// A server has started the recovery already, and died before it fetched. Kernels before 6.16
		// refuse to start it again, because nr_queues_ready is 0, and no second start is needed.
		err = nil
	}
	if err != nil {
		return err
	}
	v.dev.recovering = true
	return r.attachQueue(ctx, driver, v, info)
}

// hasUsers reports whether a program has a device open that a previous engine served.
func (r *resource) hasUsers(ctx context.Context) bool {
	for _, id := range r.deviceIDs() {
		driver, err := r.n.ensureDriver(ctx)
		if err != nil {
			return false
		}
		if _, err := driver.Info(ctx, id); err == nil && driver.Uses([]int{id})[id].Open {
			return true
		}
	}
	return false
}

// adoptDevices takes over the block devices of a Secondary.
//
// Their requests wait until the recovery has ended, so no helper may open a device here: an open waits behind a last
// close, and that waits for the requests. The read-only flags are left to reconcileLoop.
func (r *resource) adoptDevices(ctx context.Context) {
	r.keepSocketClients(false) // Clients that a forced demotion threw out lose their connections now.
	for _, v := range r.volumeList() {
		if v.dev == nil || v.dev.dropped {
			continue
		}
		if err := r.takeOver(ctx, v); err != nil {
			r.log.Warn().EmbedObject(logbook.Finding).Err(err).Uint32("volume", v.number).Msg("block device not taken over")
		}
	}
	if err := r.deleteStaleDevices(ctx); err != nil {
		r.log.Warn().Err(err).Msg("stale block device")
	}
	if r.whyOpensFail() == "" && r.hasUsers(ctx) {
		r.withRoleLock(ctx, func() control.Result { return r.setReading(true) }) // If this fails, the core asks at the next request.
	}
}

// deleteStaleDevices deletes block devices of a Secondary that were not taken over.
func (r *resource) deleteStaleDevices(ctx context.Context) error {
	for _, v := range r.volumeList() {
		if v.dev == nil || v.dev.served && !v.dev.recovering || ctx.Err() != nil {
			continue
		}
		driver, err := r.n.ensureDriver(ctx)
		if err != nil {
			return err
		}
		info, err := driver.Info(ctx, v.dev.id)
		switch {
		case errors.Is(err, unix.ENODEV) || err == nil && info.SrvFlags != v.tag:
			r.forgetDevice(v)
		case err == nil:
			r.markDropped(v)
			err = r.tearDownDevice(ctx, v)
			r.log.Info().Uint32("volume", v.number).Err(err).Msg("deleted a block device that was not taken over")
		default:
			return err
		}
	}
	r.commitChange()
	return nil
}
