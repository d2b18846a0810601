package node

import (
	"context"
	"fmt"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// Resize implements control.Backend. If the kernel can resize a live block device, the device follows the volume. On an
// older kernel the device is made anew, provided that nobody has it open. Otherwise nothing changes.
//
// While a disk is being zeroed the answer has state.CauseZeroing, and the tool asks again. If the request waited, it
// would hold up all other commands.
func (n *Node) Resize(ctx context.Context, minor uint32, p genl.ResizeParms) control.Result {
	return n.changeVolume(ctx, minor, func(r *resource, v *volume) control.Result {
		res := r.resizeForAdmin(ctx, v, p)
		if res.Code == resizeLater {
			res.Cause, res.Info = state.CauseZeroing, []string{r.describeZeroing(v)}
		}
		return res
	})
}

// resizeForAdmin makes one attempt at an administrator's resize. The caller holds the admin lock.
func (r *resource) resizeForAdmin(ctx context.Context, v *volume, p genl.ResizeParms) control.Result {
	res := r.resize(ctx, v, &p, false)
	if res.Succeeded() && !p.OnlyRoom {
		r.keepSizeOption(v, p.Size)
		r.commitChange()
		res.Info = append(res.Info, r.warnIfSmaller(v, p.Size)...)
	}
	return res
}

// warnIfSmaller returns a warning if a volume is smaller than the size that was asked for, in sectors. That
// is no failure: as with DRBD, the volume then has all that its disks offer.
func (r *resource) warnIfSmaller(v *volume, asked uint64) []string {
	if asked == 0 {
		return nil
	}
	if st, err := r.sizedStatus(v); err == nil && uint64(st.Size) < asked&^7 {
		return []string{fmt.Sprintf("The volume has %d KiB, not the %d KiB that were asked for: a lower disk is too small, or its node is not connected.", st.Size/2, asked/2)}
	}
	return nil
}

// keepSizeOption stores the size that a resize asked for as the disk option size, so that the show command
// and the next daemon see it.
func (r *resource) keepSizeOption(v *volume, size uint64) (changed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	changed = v.disk != nil && v.disk.DiskSize != size
	if changed {
		c := *v.disk
		c.DiskSize = size
		v.disk = &c
	}
	return changed
}

// peerResizeTimeout is how long the resize of a peer may wait for the admin lock.
const peerResizeTimeout = 10 * time.Second

// onPeerResize serves as engine.Config.Resize. A peer is resizing a volume, and wants to know how large
// this node's disk is.
func (r *resource) onPeerResize(x replication.Resize) {
	if x.TooSmall {
		r.spawn(func() { r.giveUpChecksumsForPeer(x) })
		return
	}
	if x.HasGrown {
		r.spawn(func() { r.keepRoomForPeer(x) })
		return
	}
	r.spawn(func() {
		ctx, cancel := context.WithTimeout(r.lifetime, peerResizeTimeout)
		defer cancel()
		if err := r.lockAdmin(ctx); err != nil {
			r.declinePeerResize(x.Vol, false)
			return
		}
		defer r.unlockAdmin()
		v := r.volumeByNumber(x.Vol)
		if v == nil {
			return
		}
		if x.Zeroes {
			r.beginToLimitRoom(v, r.backingOf(v)) // If that fails, the disk has failed.
		}
		switch res := r.resize(ctx, v, &genl.ResizeParms{Size: uint64(x.Size), KeepData: x.KeepsData, NoResync: x.AssumesClean}, true); {
		case res.Code == resizeLater:
			r.command(r.lifetime, &replication.Command{Kind: replication.CmdResize, Vol: x.Vol, Asked: true, IsZeroing: x.Zeroes})
			if !x.Zeroes { // That peer does not repeat its request.
				r.growWhenZeroed(v, r.zeroingOf(v), x.Size)
			}
		case !res.Succeeded():
			r.log.Warn().EmbedObject(logbook.Finding).Uint32("volume", v.number).Strs("why", res.Info).Msg("the peer resizes the volume, and we don't")
			r.declinePeerResize(x.Vol, res.Code == genl.SSNotSupported) // That is the code of refusedResize.
		}
	})
}

// declinePeerResize tells the peer that this node's disk keeps its size. inUse says that only an open
// device is in the way.
func (r *resource) declinePeerResize(vol int, inUse bool) {
	r.command(r.lifetime, &replication.Command{Kind: replication.CmdResize, Vol: vol, Asked: true, InUse: inUse})
}

// resize measures the backing device again, and has the core resize the volume. asked is false for an
// administrator's command, and true if a peer or measureGrownDisks has asked. The caller holds the admin lock.
func (r *resource) resize(ctx context.Context, v *volume, p *genl.ResizeParms, asked bool) control.Result {
	b := r.backingOf(v)
	if b == nil {
		return control.Code(genl.ErrNoDisk)
	}
	var now unit.Sector
	if st, err := r.sizedStatus(v); err == nil {
		now = st.Size
	}
	ring, res := r.newRing(b, p, now)
	if !res.Succeeded() {
		return res
	}
	k, err := b.Capacity(ring, mdfile.Needs{Used: now, Asked: []unit.Sector{sectors(p.Size)}})
	if err != nil {
		return openFailed(err)
	}
	if k.MaxSize < now && ring != b.MD.Super.Ring {
		return control.Code(genl.ErrMDLayoutNoFit)
	}
	hadChecksums, zeroes := b.Checksums != nil, !asked && b.MD.Super.RoomLimit != 0 && !p.KeepData && !p.NoResync
	before := b.Zeroing()
	res = r.prepareRoom(v, b, k, p, asked)
	switch {
	case r.backingOf(v) != b: // A forced detach does not wait for the admin lock.
		return control.Code(genl.ErrNoDisk)
	case res.Code == resizeLater && p.OnlyRoom:
		return control.OK()
	case res.Code == resizeLater && !asked && b.Zeroing() != before: // The other disks begin now too.
		return r.command(ctx, &replication.Command{Kind: replication.CmdResize, Vol: int(v.number), Size: sectors(p.Size), Zeroes: true, IsZeroing: true})
	case res.Code == resizeLater:
		return res
	case !res.Succeeded() || p.OnlyRoom:
		res.Info = append(res.Info, r.resumeChecksumsAfterResize(v, b, hadChecksums)...)
		return res
	}
	if asked { // The peer decides the size. Its request has only said how much room to prepare.
		p = &genl.ResizeParms{}
	}
	removed := false
	if v.dev != nil && r.isPrimary() && !r.n.canResize() && targetSize(k, p) != now {
		if err := r.removeUnusedDevice(ctx, v); err != nil {
			r.resumeChecksumsAfterResize(v, b, hadChecksums)
			return r.refitDevice(ctx, v, v.dev == nil, r.refusedResize(err))
		}
		removed = true
	}
	cmd := &replication.Command{Kind: replication.CmdResize, Vol: int(v.number), Size: sectors(p.Size), Force: p.Force,
		NoResync: p.NoResync, KeepsData: p.KeepData, Zeroes: zeroes, Capacity: k, Asked: asked}
	if res = r.fitChecksumsToResize(v, b, *cmd); !res.Succeeded() {
		return r.refitDevice(ctx, v, removed, res)
	}
	if !b.MD.Super.ChecksumEpoch.WantsChecksums() {
		res = r.command(ctx, cmd)
	} else { // The checksums can go on only when the core has ended the resize.
		res = r.command(r.lifetime, cmd)
	}
	if res.Succeeded() || r.hasMetaDataAt(v, k) {
		b.Adopt(k)
		r.noteSize(v, b)
		r.lowerRoomLimit(v, b)
	}
	res.Info = append(res.Info, r.resumeChecksumsAfterResize(v, b, hadChecksums)...)
	return r.refitDevice(ctx, v, removed, res)
}

// hasMetaDataAt reports whether the meta data of a volume have the layout of k. They move before the peers vote on a
// resize, so they may have moved although the command has failed.
func (r *resource) hasMetaDataAt(v *volume, k *replication.Capacity) bool {
	st, err := r.sizedStatus(v)
	return err == nil && st.Disk.HasData() && st.MetaLayout == k.Layout
}

// targetSize returns the size that a resize may lead to on this node.
func targetSize(k *replication.Capacity, p *genl.ResizeParms) unit.Sector {
	if p.Size != 0 {
		return min(k.MaxSize, sectors(p.Size))
	}
	return k.MaxSize
}

// newRing returns the layout of the activity log that a resize asks for. It refuses one that is outside
// DRBD's bounds.
func (r *resource) newRing(b *bind.Backing, p *genl.ResizeParms, now unit.Sector) (actlog.Ring, control.Result) {
	ring := b.MD.Super.Ring
	if p.ALStripes == 0 && p.ALStripeSize == 0 {
		return ring, control.OK()
	}
	if p.ALStripes != 0 {
		ring.Stripes = p.ALStripes
	}
	if p.ALStripeSize != 0 {
		ring.StripeBlocks = p.ALStripeSize / 4
	}
	const largest, smallest = 16 << 20, 32 // KiB
	kib := uint64(ring.Stripes) * uint64(ring.StripeBlocks) * 4
	switch {
	case ring == b.MD.Super.Ring:
		return ring, control.OK()
	case kib > largest:
		return ring, control.Code(genl.ErrMDLayoutTooBig)
	case kib < smallest:
		return ring, control.Code(genl.ErrMDLayoutTooSmall)
	case !p.Force && !r.anyPeerEstablished():
		return ring, control.Code(genl.ErrMDLayoutConnected)
	}
	return ring, control.OK()
}

// anyPeerEstablished reports whether any volume replicates with a peer.
func (r *resource) anyPeerEstablished() bool {
	for _, c := range r.status().Conns {
		for _, p := range c.Devices {
			if p.Repl >= state.Established {
				return true
			}
		}
	}
	return false
}

// refusedResize returns the refusal to resize a volume whose device is in use.
func (r *resource) refusedResize(err error) control.Result {
	res := control.Fail(genl.SSNotSupported, "the device is in use and this kernel can't resize it (UPDATE_SIZE, Linux 6.16): close it, or demote first")
	res.Info = append(res.Info, r.refusedDemotion(err).Info...)
	return res
}

// refitDevice makes the block device match the volume again after a command whose result is res. removed
// says that the device was removed for that command. An error is added to the result.
func (r *resource) refitDevice(ctx context.Context, v *volume, removed bool, res control.Result) control.Result {
	var err error
	switch {
	case !r.isPrimary():
		_ = r.reconcileDevices(ctx) // An error is logged, and the work is tried again.
	case removed:
		err = r.createDevice(context.WithoutCancel(ctx), v)
		r.commitChange()
	default:
		err = r.updateSize(ctx, v)
	}
	if err != nil {
		r.log.Error().Err(err).Uint32("volume", v.number).Msg("resize: the block device")
		res.Info = append(res.Info, err.Error())
		if res.Succeeded() {
			res.Code = genl.ErrNoMem
		}
	}
	return res
}

// updateSize tells the kernel the new size of a live device, if the kernel can resize it.
func (r *resource) updateSize(ctx context.Context, v *volume) error {
	if v.dev == nil || !v.dev.live || !r.n.canResize() {
		return nil
	}
	st, err := r.sizedStatus(v)
	if err != nil || st.Size == v.dev.geometry.Size {
		return nil // If the volume has no size yet, the kernel is told when it gets one.
	}
	driver, err := r.n.ensureDriver(ctx)
	if err != nil {
		return err
	}
	if err := driver.UpdateSize(ctx, v.dev.id, uint64(st.Size)); err != nil {
		return fmt.Errorf("size of volume %d: %w", v.number, err)
	}
	r.mu.Lock()
	v.dev.geometry.Size = st.Size
	r.mu.Unlock()
	r.commitChange()
	r.log.Info().Uint32("volume", v.number).Uint64("sectors", uint64(st.Size)).Msg("block device resized")
	return nil
}

// followSize calls updateSize in the background, after the core has reported a new size. A peer may have
// caused that.
func (r *resource) followSize(number uint32) {
	r.spawn(func() {
		if r.lockAdmin(r.lifetime) != nil {
			return
		}
		defer r.unlockAdmin()
		if v := r.volumeByNumber(int(number)); v != nil {
			if st, err := r.sizedStatus(v); err == nil && st.Disk > state.Negotiating && r.keepSizeOption(v, uint64(st.SizeOption)) {
				r.commitChange()
			}
			r.takeSpareRoom(v)
			if err := r.updateSize(r.lifetime, v); err != nil {
				r.log.Error().Err(err).Msg("resize: the block device")
			}
		}
	})
}

// pinSize tells the core whether a volume has to keep its size, as it must while it has a block device
// that cannot be resized. It also tells the core the logical block size of the device.
func (r *resource) pinSize(v *volume, on bool) {
	cmd := &replication.Command{Kind: replication.CmdPin, Vol: int(v.number), Force: on}
	r.mu.Lock()
	if v.dev != nil && !v.dev.isBlank() {
		cmd.Block = v.dev.geometry.LogicalBlock
	}
	r.mu.Unlock()
	r.command(r.lifetime, cmd)
}

// pinSizes calls pinSize for all volumes when the role changes. Only a Primary's sizes are pinned, because
// a Secondary's device is made anew when it no longer fits.
func (r *resource) pinSizes(on bool) {
	for _, v := range r.volumeList() {
		r.pinSize(v, on && !r.n.canResize())
	}
}

// measureGrownDisks makes use of the new space of backing devices that have grown since they were
// attached, as DRBD 9 does when it connects. A peer that has grown meanwhile would otherwise refuse us as
// too small. The volume itself grows only when all disks have room. A Primary waits for the resize
// command, because its device may be in use. The caller holds the admin lock.
func (r *resource) measureGrownDisks(ctx context.Context) {
	if r.isPrimary() || r.anyPeerEstablished() {
		return
	}
	for _, v := range r.volumeList() {
		b := r.backingOf(v)
		if b == nil || b.MD.Super.Version != md.V09 {
			continue
		}
		if was := b.Data.Size(); b.Data.Refresh() != nil || b.Data.Size() <= was {
			continue
		}
		if res := r.resize(ctx, v, &genl.ResizeParms{}, true); res.Code == resizeLater {
			r.growWhenZeroed(v, b.Zeroing(), 0)
		} else if !res.Succeeded() {
			r.warnOfUnusedRoom(v, res.Info...)
		}
	}
}
