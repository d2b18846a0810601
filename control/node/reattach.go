package node

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/internal/ondisk/knowndisks"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/md"
)

// This file reattaches a disk that the core has detached because it hung.
//
// A late write of the hung disk must not land on what a resync has copied. The open of the disk rules that out, because
// it fails with EBUSY while any request is in flight. In this daemon, disk.File counts those requests. The requests of
// an earlier daemon keep that daemon's descriptor alive, and with it the exclusive open or the lock.

// reattachBackoff applies from the second hang on. After its first hang a disk is reattached at once.
var reattachBackoff = pause.Backoff{First: 10 * time.Second, Max: 10 * time.Minute}

const (
	// hangResetInterval is how long a disk must work until its next hang counts as the first.
	hangResetInterval = time.Hour
	// busyDiskPause is the time between two attempts to open a busy disk. No event tells when another process closes it.
	busyDiskPause = time.Second
)

// reattachState is what a volume knows of the hangs of its disk. resource.mu guards it.
type reattachState struct {
	disk       *control.DiskConf  // The disk that is to be attached again, or nil.
	cancel     context.CancelFunc // It ends the goroutine of reattachLoop, and is nil while there is none.
	isDisabled bool               // An administrator has asked for a detach since the last attach.
	hangs      int                // How often the disk has hung or has failed to attach, since the count was last reset.
	hungAt     time.Duration      // When, since boot, the disk was last known not to work.
}

// noteHang records that a disk was detached because it hung.
func (c *reattachState) noteHang(disk *control.DiskConf, now time.Duration) {
	if now-c.hungAt >= hangResetInterval {
		c.hangs = 0
	}
	c.disk, c.hangs, c.hungAt = disk, c.hangs+1, now
}

// pause returns how long the disk stays detached after its last request has ended.
func (c *reattachState) pause() time.Duration {
	if c.hangs <= 1 {
		return 0
	}
	return reattachBackoff.Delay(c.hangs - 2)
}

// end forgets the disk, and ends the goroutine that would attach it.
func (c *reattachState) end() {
	if c.cancel != nil {
		c.cancel()
	}
	c.disk, c.cancel = nil, nil
}

// cancelReattach cancels a pending reattach because an administrator decides about the disk. It returns the disk that
// was to be reattached, or nil. If isDetach is set, a disk that hangs from now on stays detached too.
func (r *resource) cancelReattach(v *volume, isDetach bool) *control.DiskConf {
	r.mu.Lock()
	defer r.mu.Unlock()
	disk := v.reattach.disk
	v.reattach.end()
	v.reattach.isDisabled = isDetach
	return disk
}

// wasReattached reports whether the attached disk of a volume has hung before.
func (r *resource) wasReattached(v *volume) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return v.disk != nil && v.reattach.hangs > 0
}

// awaitsReattach reports whether the disk of a volume is to be attached again.
func (r *resource) awaitsReattach(v *volume) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return v.reattach.disk != nil
}

// allowReattach takes back the effect of isDetach in cancelReattach, after the detach has been refused.
func (r *resource) allowReattach(v *volume) {
	r.mu.Lock()
	defer r.mu.Unlock()
	v.reattach.isDisabled = false
}

// restoreReattach resumes a reattach that was cancelled for an attach which then failed. disk may be nil.
func (r *resource) restoreReattach(v *volume, disk *control.DiskConf) {
	r.mu.Lock()
	if disk != nil && !v.reattach.isDisabled {
		v.reattach.disk = disk
	}
	r.mu.Unlock()
	r.startReattach(v)
}

// startReattach journals that a disk is to be reattached, and starts reattachLoop. It does nothing if there is no such
// disk, or if the loop runs already.
func (r *resource) startReattach(v *volume) {
	r.mu.Lock()
	disk := v.reattach.disk
	if disk == nil || v.reattach.cancel != nil {
		r.mu.Unlock()
		return
	}
	ctx, cancel := context.WithCancel(r.lifetime)
	v.reattach.cancel = cancel
	r.mu.Unlock()
	r.updateJournal()
	r.spawn(func() { r.reattachLoop(ctx, v, disk) })
}

// reattachLoop tries to attach a disk until that succeeds, fails permanently, or ctx ends.
func (r *resource) reattachLoop(ctx context.Context, v *volume, disk *control.DiskConf) {
	log := r.log.With().Uint32("volume", v.number).Str("device", disk.BackingDev).Logger()
	for ctx.Err() == nil {
		r.awaitHungBackingsUntil(ctx, v)
		r.mu.Lock()
		delay := v.reattach.pause()
		r.mu.Unlock()
		if delay > 0 && ctx.Err() == nil {
			log.Warn().Stringer("pause", delay).Msg("the disk has been away before: it is attached again after a pause")
		}
		if !r.sleep(ctx, delay) {
			return
		}
		res, isPermanent := r.tryReattach(ctx, v, disk)
		for isBusy(res) && r.sleep(ctx, busyDiskPause) {
			res, isPermanent = r.tryReattach(ctx, v, disk)
		}
		r.mu.Lock()
		isWanted := ctx.Err() == nil // A success has ended ctx too.
		if isWanted && isPermanent {
			v.reattach.end()
		} else if isWanted {
			v.reattach.hangs++
			v.reattach.hungAt = sinceBoot()
		}
		r.mu.Unlock()
		if !isWanted {
			return
		}
		r.updateJournal()
		if isPermanent {
			log.Error().Strs("info", res.Info).Msg("the disk that hung is not as it was, and stays detached. 'urbdadm attach' says what to do")
		} else {
			log.Warn().Stringer("code", res.Code).Strs("info", res.Info).Msg("the disk that hung could not be attached again")
		}
	}
}

// tryReattach makes one attempt to attach a disk. isPermanent says that only an administrator can help.
//
// The disk may hang again at any moment. So it is opened without the admin lock, by a goroutine for which nobody waits.
func (r *resource) tryReattach(ctx context.Context, v *volume, disk *control.DiskConf) (res control.Result, isPermanent bool) {
	isClosed := r.listAsHung(v)
	release := func() {}
	p := r.locationOf(disk)
	// Nothing is written before Admit. A command that attaches a disk ends ctx first, so either that command finds the
	// file reserved, or this attempt finds ctx ended.
	p.Admit = func(b *bind.Backing) error {
		release = b.Data.Reserve()
		return ctx.Err()
	}
	opened := make(chan *openedDisk, 1)
	go func() { opened <- r.openDisk(v, disk, p) }()
	discard := func(o *openedDisk) {
		release()
		if o.err == nil {
			r.closeBacking(v, o.backing)
		}
		isClosed()
	}
	var o *openedDisk
	select {
	case o = <-opened:
	case <-ctx.Done():
		go func() { discard(<-opened) }()
		return control.Code(genl.ErrIntr), false
	}
	if errors.Is(o.err, unix.EBUSY) {
		discard(o)
		return openFailed(o.err), false
	}
	if r.lockAdmin(ctx) != nil {
		discard(o)
		return control.Code(genl.ErrIntr), false
	}
	defer r.unlockAdmin()
	if ctx.Err() != nil {
		discard(o)
		return control.Code(genl.ErrIntr), false
	}
	release()
	isClosed()
	_, isAnother := errors.AsType[*knowndisks.Refusal](o.err)
	_, hasBadMetaData := errors.AsType[*md.Error](o.err)
	return r.finishReattach(v, o), isAnother || hasBadMetaData
}

// finishReattach hands an opened disk to the core. The caller holds the admin lock.
func (r *resource) finishReattach(v *volume, o *openedDisk) control.Result {
	// The daemon's shutdown waits for the core's answer. The engine makes sure that a hung disk cannot delay that
	// answer.
	served, cancel := whileServed(context.Background(), r.currentEngine(), forever)
	defer cancel()
	o.isReturning = true
	v.closingMu.Lock() // If the disk hangs again at once, this reattach must end before the next one begins.
	res := r.attachOpened(served, v, o)
	r.mu.Lock()
	wasDetached := v.reattach.isDisabled // A forced detach does not wait for the admin lock.
	if res.Succeeded() {
		v.reattach.end()
		v.reattach.hungAt = sinceBoot()
	}
	r.mu.Unlock()
	v.closingMu.Unlock()
	if !res.Succeeded() {
		return res
	}
	if wasDetached {
		r.command(served, &replication.Command{Kind: replication.CmdDetach, Vol: int(v.number), Force: true})
	} else {
		r.log.Info().Uint32("volume", v.number).Str("device", o.conf.BackingDev).Msg("the disk that hung is attached again")
	}
	r.closeDetachedBacking(served, v) // The disk may be gone again already.
	r.reconcileSoon()
	return r.commitIfSucceeded(res)
}
