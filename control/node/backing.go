package node

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/ondisk/knowndisks"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/state"
)

// backing is the open backing device of a volume. The zero value means that none is open.
type backing struct{ *bind.Backing }

// Attach implements control.Backend. The volume gets its block device as soon as its size is known.
func (n *Node) Attach(ctx context.Context, minor uint32, c control.DiskConf) control.Result {
	return n.changeVolume(ctx, minor, func(r *resource, v *volume) control.Result {
		r.closeDetachedBacking(ctx, v)
		hungDisk := r.cancelReattach(v, false)
		o := r.findDisk(v, &c)
		if o.err != nil && isBusy(openFailed(o.err)) && r.awaitHungBackings(ctx, v) {
			o = r.findDisk(v, &c)
		}
		switch isRecreated, err := r.adoptFormerFiles(ctx, v, o); {
		case err != nil:
			r.restoreReattach(v, hungDisk)
			return control.Fail(genl.ErrInvalidRequest, "%v", err)
		case isRecreated:
			return n.Attach(ctx, minor, c)
		}
		res := r.attachOpened(r.lifetime, v, o)
		if isBusy(res) {
			n.noteMountedDisks()
		}
		if !res.Succeeded() {
			r.restoreReattach(v, hungDisk)
		}
		res = r.commitIfSucceeded(res)
		if res.Succeeded() && r.isServing() {
			res.Info = append(res.Info, r.warnIfSmaller(v, c.DiskSize)...)
			_ = r.reconcileDevices(ctx) // An error is logged, the work is tried again, and a promotion reports it.
		}
		return res
	})
}

// attach opens a backing device and hands it to the core.
func (r *resource) attach(v *volume, c *control.DiskConf) control.Result {
	return r.attachOpened(r.lifetime, v, r.findDisk(v, c))
}

// findDisk is openDisk for a device that may have grown since its last attach.
func (r *resource) findDisk(v *volume, c *control.DiskConf) *openedDisk {
	p := r.locationOf(c)
	p.Find = func(at mdfile.Location, why error) (*mdfile.File, error) { return r.findMeta(v, c, at, why) }
	return r.openDisk(v, c, p)
}

// locationOf returns where a disk and its meta data are.
func (r *resource) locationOf(c *control.DiskConf) bind.Location {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := bind.Location{Data: c.BackingDev, Placement: md.Placement(c.MetaDevIdx), Node: int(r.opts.NodeID)}
	if c.MetaDevIdx >= 0 || c.MetaDevIdx == genl.MetaFlexExternal {
		p.Meta = c.MetaDev
	}
	return p
}

// openedDisk is a backing device that is ready for the core, or the error that has kept it from being opened.
type openedDisk struct {
	conf        *control.DiskConf
	backing     *bind.Backing
	admission   *knowndisks.Admission
	err         error
	isReturning bool // The disk was detached because it hung, and the daemon reattaches it without a command.
}

// openDisk opens a backing device and reads its meta data. It waits for as long as the device hangs. p.Admit may be nil.
func (r *resource) openDisk(v *volume, c *control.DiskConf, p bind.Location) *openedDisk {
	o, first := &openedDisk{conf: c}, p.Admit
	p.Needed, p.OffersChecksums = r.sizeToHold(v), v.offersChecksums.Load()
	p.Admit = func(b *bind.Backing) (err error) {
		if first != nil {
			err = first(b)
		}
		if err == nil {
			o.admission, err = r.admitDisk(v, c, b)
		}
		return err
	}
	o.backing, o.err = bind.OpenBacking(p, r.diskConf(v.number, c))
	return o
}

// attachOpened hands a disk to the core, or closes it. The caller holds the admin lock. ctx must not be that of a
// request, because only the core's answer says whether the core has taken the disk.
func (r *resource) attachOpened(ctx context.Context, v *volume, o *openedDisk) control.Result {
	c, b, admission, err := o.conf, o.backing, o.admission, o.err
	if _, ok := errors.AsType[*bind.FlushError](err); ok {
		r.command(ctx, &replication.Command{Kind: replication.CmdFlushFailed, Vol: int(v.number)})
	}
	if err != nil {
		return openFailed(err)
	}
	if b.Applied.Bits > 0 {
		r.log.Info().Uint32("volume", v.number).Int("extents", b.Applied.Extents).Uint64("bits", b.Applied.Bits).Msg("activity log of a crashed Primary applied")
	}
	if res := r.checkDiskSize(v, b); !res.Succeeded() {
		r.closeBacking(v, b)
		return res
	}
	if admission != nil { // The stamp reaches the disk only if the core takes that disk.
		b.MD.Super.DeviceUUID, b.Attach.Super.DeviceUUID = admission.Stamp, admission.Stamp
		b.MD.Super.LastUsedByUrbd, b.Attach.Super.LastUsedByUrbd = true, true
	}
	zeroing := r.limitRoomAtAttach(v, b, r.isServing() && !o.isReturning)
	e, stamp := r.currentEngine(), b.MD.Super.DeviceUUID
	attachDisk := e.AttachDisk
	if o.isReturning {
		attachDisk = e.ReattachDisk
	}
	if err := attachDisk(ctx, uint16(v.number), b.Disk()); err != nil {
		return control.Fail(genl.ErrDiskConfigured, "%v", errors.Join(err, b.Close()))
	}
	if b.Checksums != nil {
		if err := r.startChecksums(e, v, b, b.Checksums); err != nil {
			r.releaseBacking(ctx, e, v, b)
			return control.Fail(genl.ErrNoMem, "start the checksums: %v", err)
		}
	}
	r.setAttaching(v, c.BackingDev)
	defer r.setAttaching(v, "")
	res := r.command(ctx, &replication.Command{Kind: replication.CmdAttach, Vol: int(v.number), Attach: b.Attach})
	if !res.Succeeded() {
		r.releaseBacking(ctx, e, v, b)
		return res
	}
	r.mu.Lock()
	v.backing, v.disk, v.stamp = backing{b}, c, stamp
	r.mu.Unlock()
	r.scrubs.Wake()
	r.setClient(v, false)
	r.noteSize(v, b)
	r.rememberDisk(v, admission)
	r.writeMinorFile(v)
	r.growWhenZeroed(v, zeroing, 0)
	return res
}

func (r *resource) writeMinorFile(v *volume) {
	if err := (stored.Kind{IsVolatile: true}).WriteBytes(r.n.minorFile(v.minor), []byte(r.name())); err != nil {
		r.log.Warn().Err(err).Msg("urbdmeta can't see that the minor is in use")
	}
}

func (r *resource) setAttaching(v *volume, path string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	v.attaching = path
}

// isBusy reports whether an attach has failed because the device is open elsewhere.
func isBusy(res control.Result) bool {
	return res.Code == genl.ErrBdclaimDisk || res.Code == genl.ErrBdclaimMDDisk
}

// openFailed turns an error of an attach into DRBD's code.
func openFailed(err error) control.Result {
	if wrong, ok := errors.AsType[*knowndisks.Refusal](err); ok {
		return refuseWrongDisk(wrong)
	}
	bad, isBad := errors.AsType[*md.Error](err)
	pick := func(data, meta genl.RetCode) genl.RetCode {
		if _, ok := errors.AsType[*bind.MetaError](err); ok {
			return meta
		}
		return data
	}
	switch {
	case isBad:
		res := control.Fail(genl.RetCode(bad.Code()), "%v", err)
		if res.Code == genl.ErrMDInvalid {
			res.Cause = state.CauseUnusableMetaData
		}
		if bad.Problem == md.NoSignature {
			res.Cause = state.CauseNoMetaData
		}
		return res
	case errors.Is(err, unix.ENOMEM):
		return control.Fail(genl.ErrNoMemBitmap, "%v", err)
	case errors.Is(err, unix.EBUSY):
		return control.Fail(pick(genl.ErrBdclaimDisk, genl.ErrBdclaimMDDisk), "%v", err)
	case errors.Is(err, unix.ENOTBLK):
		return control.Fail(pick(genl.ErrDiskNotBdev, genl.ErrMDNotBdev), "%v", err)
	case errors.Is(err, unix.EIO):
		return control.Fail(genl.ErrIOMDDisk, "%v", err)
	}
	return control.Fail(pick(genl.ErrOpenDisk, genl.ErrOpenMDDisk), "%v", err)
}

// DiskOpts implements control.Backend.
func (n *Node) DiskOpts(ctx context.Context, minor uint32, c control.DiskConf) control.Result {
	return n.changeVolume(ctx, minor, func(r *resource, v *volume) control.Result {
		conf := r.diskConf(v.number, &c)
		res := r.command(ctx, &replication.Command{Kind: replication.CmdDiskOpts, Vol: int(v.number), Disk: &conf})
		if res.Succeeded() {
			r.mu.Lock()
			v.disk = &c
			r.mu.Unlock()
		}
		return r.commitIfSucceeded(res)
	})
}

// Detach implements control.Backend.
//
// --force is meant for a disk that hangs. A forced detach does not take the admin lock, because the holder of that lock
// may be waiting for the disk. The disk is closed when its last I/O has ended, which may be much later.
func (n *Node) Detach(ctx context.Context, minor uint32, p genl.DetachParms) control.Result {
	if r, v := n.findMinor(minor); p.Force && r != nil && r.lifetime.Err() == nil {
		return r.detach(ctx, v, p)
	}
	return n.changeVolume(ctx, minor, func(r *resource, v *volume) control.Result {
		r.catchUpWithLastClose(ctx)
		return r.detach(ctx, v, p)
	})
}

func (r *resource) detach(ctx context.Context, v *volume, p genl.DetachParms) control.Result {
	if r.needsLastCopy(ctx, v, p) {
		return control.Code(genl.SSNoUpToDateDisk)
	}
	if r.cancelReattach(v, true) != nil {
		r.commitChange()
	}
	if !p.Force {
		r.flushChecksums(ctx)
	}
	// The volume is marked as a client before its disk goes, so that no event reports the disk as faulty.
	becomesClient := p.IntentionalDiskless && r.setClient(v, true)
	res := r.command(ctx, &replication.Command{Kind: replication.CmdDetach, Vol: int(v.number), Force: p.Force, Client: p.IntentionalDiskless})
	switch {
	case res.Succeeded():
		r.closeDetachedBacking(ctx, v)
	case becomesClient && res.Code != genl.ErrIntr: // The core goes on with an interrupted detach.
		r.setClient(v, false)
	}
	if !res.Succeeded() && res.Code != genl.ErrIntr {
		r.allowReattach(v)
	}
	return r.commitIfSucceeded(res)
}

// closeDetachedBacking closes the backing device of a volume if the core has detached its disk. The caller
// need not hold the admin lock.
func (r *resource) closeDetachedBacking(ctx context.Context, v *volume) {
	v.closingMu.Lock() // A second caller returns only when the first is done.
	defer v.closingMu.Unlock()
	e := r.currentEngine()
	s, err := e.Status(ctx)
	if err != nil || !diskless(s, v.number) {
		return // If the engine has died, its replacement closes all its disks.
	}
	wasLeftBehind, err := e.DiskWasLeftBehind(ctx, uint16(v.number))
	r.mu.Lock()
	b := v.backing
	if err != nil || b.Backing == nil || r.engine != e {
		r.mu.Unlock()
		return
	}
	reattaches := wasLeftBehind && !v.reattach.isDisabled
	if reattaches {
		v.reattach.noteHang(v.disk, sinceBoot())
	}
	v.backing, v.disk = backing{}, nil
	r.mu.Unlock()
	r.releaseBacking(ctx, e, v, b.Backing)
	if reattaches {
		r.startReattach(v)
	}
	for _, d := range s.Devices {
		if d.Vol == int(v.number) {
			r.rememberSize(v, d.Size)
		}
	}
}

// releaseTimeout is how long the daemon waits for the last I/O of a detached disk.
const releaseTimeout = 2 * time.Second

// releaseBacking takes a backing device away from the engine, and closes it when it has no more I/O in
// flight. For a disk that was given up that may take for ever. The caller does not wait for such a disk,
// and another disk can be attached meanwhile.
func (r *resource) releaseBacking(ctx context.Context, e *engine.Engine, v *volume, b *bind.Backing) {
	// The path is read first, because b belongs to the goroutine from here on.
	detached, path := make(chan struct{}), b.Data.Path()
	go func() { // This ends with the engine at the latest. The kernel then finishes the engine's I/O.
		err := e.DetachDisk(context.Background(), uint16(v.number))
		if hangs, ok := errors.AsType[*engine.Hanging](err); ok {
			r.closeHungBacking(e, v, b, hangs, detached)
			return
		}
		if err != nil && !errors.Is(err, engine.ErrStopped) {
			r.log.Warn().Err(err).Uint32("volume", v.number).Msg("detach")
		}
		if err == nil {
			r.rememberContents(v, b)
		}
		r.closeBacking(v, b)
		close(detached)
	}()
	timeout := time.NewTimer(releaseTimeout)
	defer timeout.Stop()
	select {
	case <-detached:
	case <-ctx.Done():
	case <-timeout.C:
		r.log.Error().Uint32("volume", v.number).Str("device", path).Msg("the backing device stays open")
	}
}

// closeHungBacking waits until the last I/O of a backing device that was given up has ended, and then
// closes the device. It closes the channel detached at once, because the volume already has no disk.
func (r *resource) closeHungBacking(e *engine.Engine, v *volume, b *bind.Backing, hangs *engine.Hanging, detached chan<- struct{}) {
	log := r.log.With().Uint32("volume", v.number).Str("device", b.Data.Path()).Logger()
	log.Warn().EmbedObject(logbook.Shown).
		Msg("the backing device hangs: it stays open until the I/O that it has has ended. Another one can be attached")
	defer r.listAsHung(v)()
	r.removeMinorFile(v)
	close(detached)
	select {
	case err := <-hangs.Ended:
		log.Info().Err(err).Msg("the backing device that hung has ended its last I/O: it can be attached again")
	case <-e.Dead():
	}
	r.closeBacking(v, b)
}

// listAsHung records that a volume has a disk open which it does not use. The caller calls isClosed when it has closed
// that disk.
func (r *resource) listAsHung(v *volume) (isClosed func()) {
	closed := make(chan struct{})
	r.mu.Lock()
	defer r.mu.Unlock()
	v.hungBackings = append(v.hungBackings, closed)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		v.hungBackings = slices.DeleteFunc(v.hungBackings, func(c <-chan struct{}) bool { return c == closed })
		close(closed)
	}
}

// awaitHungBackings waits a moment for the disks of a volume that were given up. It returns true if there
// were such disks and all of them are closed now.
func (r *resource) awaitHungBackings(ctx context.Context, v *volume) bool {
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	return r.awaitHungBackingsUntil(ctx, v)
}

// awaitHungBackingsUntil is like awaitHungBackings, but waits until ctx ends.
func (r *resource) awaitHungBackingsUntil(ctx context.Context, v *volume) bool {
	r.mu.Lock()
	hung := slices.Clone(v.hungBackings)
	r.mu.Unlock()
	for _, closed := range hung {
		select {
		case <-closed:
		case <-ctx.Done():
			return false
		}
	}
	return len(hung) > 0
}

// closeBacking closes a backing device that has no I/O in flight.
func (r *resource) closeBacking(v *volume, b *bind.Backing) {
	if err := b.Close(); err != nil {
		r.log.Warn().Err(err).Uint32("volume", v.number).Msg("close backing device")
	}
	r.removeMinorFile(v)
}

// removeMinorFile tells urbdmeta that a volume has no disk open. It does nothing if another disk has been
// attached meanwhile.
func (r *resource) removeMinorFile(v *volume) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if v.backing.Backing == nil {
		_ = os.Remove(r.n.minorFile(v.minor)) // After a failed attach there is no such file.
	}
}

func diskless(s *replication.Status, number uint32) bool {
	for _, d := range s.Devices {
		if d.Vol == int(number) {
			return d.Disk == state.Diskless
		}
	}
	return false
}

// closeBackings closes all backing devices after the engine has ended. It samples their contents only if the engine was
// stopped in order. Otherwise the engine's last writes may still be in flight, and would outdate the samples.
func (r *resource) closeBackings(wasStopped bool) {
	for _, v := range r.volumeList() {
		v.closingMu.Lock() // A forced detach must not close the device meanwhile.
		r.mu.Lock()
		b := v.backing.Backing
		r.mu.Unlock()
		if b != nil && wasStopped {
			r.rememberContents(v, b)
		}
		v.closingMu.Unlock()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range r.volumes {
		if v.backing.Backing == nil {
			continue
		}
		if err := v.backing.Close(); err != nil {
			r.log.Warn().Err(err).Uint32("volume", v.number).Msg("close backing device")
		}
		v.backing = backing{}
		_ = os.Remove(r.n.minorFile(v.minor))
	}
}

// minorFile returns the file that tells urbdmeta that a minor has its disk open. The file holds the name
// of the resource.
func (n *Node) minorFile(minor uint32) string { return statefile.Minor.Path(n.cfg.RunDir, minor) }

// needsLastCopy reports whether a detach would take the only copy of a volume's data from a Primary that
// may be using them. The core allows that detach for a volume that the peers have removed, so that the
// Primary can be the last node to remove it. But the core does not know whether the device is open.
func (r *resource) needsLastCopy(ctx context.Context, v *volume, p genl.DetachParms) bool {
	if p.Force || !r.isPrimary() {
		return false
	}
	s := r.status()
	attached := func(d replication.DeviceStatus) bool { return d.Vol == int(v.number) && d.Disk >= state.Inconsistent }
	shared := func(d replication.PeerDeviceStatus) bool {
		return d.Vol == int(v.number) && d.Repl >= state.Established
	}
	if !slices.ContainsFunc(s.Devices, attached) || slices.ContainsFunc(s.Conns, func(c replication.ConnStatus) bool { return slices.ContainsFunc(c.Devices, shared) }) {
		return false
	}
	return !p.IntentionalDiskless || r.n.uses([]*resource{r})[v.minor].Open || v.dev != nil && r.checkUnused(ctx, v.dev.id) != nil
}
