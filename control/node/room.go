package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/internal/ondisk/signature"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/disk"
	"github.com/urbd/urbd/replication/unit"
)

// This file makes the new part of a grown volume read as zeroes. The room of a disk is the capacity that is left for
// the volume beside the meta data and the checksums. A disk offers no room beyond md.Superblock.RoomLimit:
//
//	the meta data and the checksums move -> the room beyond the limit is zeroed -> a higher limit is stable -> the volume grows
//
// Nothing below the limit is ever zeroed, so a volume that has shrunk gets its data back. A disk gets a limit when
// urbdadm first uses it. The limit is all the room that the disk has then, unless init or apply has given it the size
// of the volume. A disk that is managed through drbdadm or drbdsetup gets no limit, because a caller such as LINSTOR
// prepares its disks itself, and does not wait.
//
// The zeroes are written without the admin lock. The callers of the functions here hold that lock, unless a comment
// says otherwise.

// quickZeroingTimeout is how long after the start of a zeroing the holder of the admin lock waits for it. That is
// enough for a disk that unmaps.
const quickZeroingTimeout = 2 * time.Second

// resizeLater is the code of a resize that has to be repeated when the zeroes are written.
const resizeLater = genl.RetCode(replication.ResizeLater)

// limitRoom stores a new limit in the superblock. isZeroed says that the room which it adds has been zeroed.
func (r *resource) limitRoom(v *volume, b *bind.Backing, limit unit.Sector, isZeroed bool) control.Result {
	b.DropZeroing()
	hasSpareRoom := b.MD.Super.HasSpareRoom && limit < b.Room()
	res := r.command(r.lifetime, &replication.Command{Kind: replication.CmdLimitRoom, Vol: int(v.number), Size: limit, Zeroes: isZeroed, KeepsData: hasSpareRoom})
	if res.Succeeded() {
		b.MD.Super.RoomLimit, b.MD.Super.HasSpareRoom = limit, hasSpareRoom
	}
	return res
}

// beginToLimitRoom gives a limit to a disk that has none. b may be nil.
func (r *resource) beginToLimitRoom(v *volume, b *bind.Backing) control.Result {
	if b == nil || b.MD.Super.RoomLimit != 0 || !b.CanLimitRoom() {
		return control.OK()
	}
	return r.limitRoom(v, b, b.Room(), false)
}

// keepRoom raises the limit of a disk to end, without zeroing the room that this adds.
func (r *resource) keepRoom(v *volume, b *bind.Backing, end unit.Sector) control.Result {
	if limit := b.MD.Super.RoomLimit; limit == 0 || end <= limit {
		return control.OK()
	}
	return r.limitRoom(v, b, end, false)
}

// leaveRoomBeyond stops a zeroing that reaches beyond end. It is called before meta data or checksums are moved there.
func leaveRoomBeyond(b *bind.Backing, end unit.Sector) {
	if z := b.Zeroing(); z != nil && z.End > end {
		b.DropZeroing()
	}
}

// lowerRoomLimit lowers the limit after meta data or checksums have taken some of the room, so that their area is
// zeroed when they leave it. If that fails, the next attach does it.
func (r *resource) lowerRoomLimit(v *volume, b *bind.Backing) {
	if b.Room() < b.MD.Super.RoomLimit {
		r.limitRoom(v, b, b.Room(), false)
	}
}

// zeroRoom has the disk zeroed from its limit up to end at least, unless that is under way or done.
func (r *resource) zeroRoom(v *volume, b *bind.Backing, end unit.Sector) (*bind.Zeroing, error) {
	limit := b.MD.Super.RoomLimit
	if z := b.Zeroing(); z != nil && z.From == limit && z.End >= end {
		return z, nil
	}
	// A new disk is not checked: its contents have been given up, or it would not have a limit yet.
	if isNew := b.MD.Super.EffectiveSize == 0 && r.backingOf(v) != b; !isNew {
		if found, _, err := signature.Read(b.Data, uint64(b.Data.Size())); err == nil && found.Bytes > limit.Bytes() {
			return nil, fmt.Errorf("the %s on %s reaches into the new room, which would be zeroed. Run 'urbdadm resize %s --keep-data' to keep it",
				found.Name, b.Data.Path(), r.volumeName(v.number))
		}
	}
	r.log.Info().Uint32("volume", v.number).Uint64("from", limit.Bytes()).Uint64("to", end.Bytes()).Msg("the new room of the disk is being zeroed")
	return b.Zero(limit, end, func(f *disk.File, from, end uint64) bind.Blanker {
		if wrap := r.n.wrapBlanker.Load(); wrap != nil {
			return (*wrap)(f.Blanker(from, end))
		}
		return f.Blanker(from, end)
	})
}

// awaitZeroing reports whether z has ended within timeout of its start.
func (r *resource) awaitZeroing(z *bind.Zeroing, timeout time.Duration) bool {
	select {
	case <-z.Ended:
	case <-r.lifetime.Done():
	case <-time.After(timeout - time.Since(z.Began)):
	}
	return isClosed(z.Ended)
}

// commitZeroing raises the limit if a zeroing has ended. If the zeroing has failed, the next attempt starts a new one.
func (r *resource) commitZeroing(v *volume, b *bind.Backing) control.Result {
	z := b.Zeroing()
	switch {
	case z == nil || !isClosed(z.Ended):
		return control.OK()
	case z.Err != nil:
		b.DropZeroing()
		return control.Fail(genl.ErrIOMDDisk, "%v. The volume keeps its size. Look at the kernel's log, and repeat the command", z.Err)
	}
	return r.limitRoom(v, b, z.End, true)
}

// prepareRoom makes the room available that a resize needs. k is the disk's new capacity. It returns resizeLater while
// the room is being zeroed.
func (r *resource) prepareRoom(v *volume, b *bind.Backing, k *replication.Capacity, p *genl.ResizeParms, asked bool) control.Result {
	leaveRoomBeyond(b, k.MaxSize)
	if res := r.commitZeroing(v, b); !res.Succeeded() {
		return res
	}
	end := targetSize(k, p)
	if used := r.needsOf(v).Used; p.NoResync && end > used && b.ZeroedTo > used {
		return control.Fail(genl.SSNotSupported, "the new room of %s has been zeroed, so it may differ from that of the other disks. Leave out --assume-clean", b.Data.Path())
	}
	if limit := b.MD.Super.RoomLimit; limit == 0 || end <= limit {
		return control.OK()
	}
	hadChecksums := b.Checksums != nil
	if res := r.vacateRoom(v, b, k, p, asked); !res.Succeeded() {
		return res
	}
	if p.KeepData || p.NoResync {
		return r.keepRoom(v, b, end)
	}
	z, err := r.zeroRoom(v, b, end)
	if err != nil {
		return control.Fail(genl.ErrInvalidRequest, "%v", err)
	}
	timeout := quickZeroingTimeout
	if isOnlyChecksums := hadChecksums && b.Checksums == nil && z.End-z.From < z.End/512; isOnlyChecksums {
		timeout = forever // The checksums come back after each attempt that fails, so two slow disks would never be ready at once.
	}
	if !r.awaitZeroing(z, timeout) {
		return control.Code(resizeLater)
	}
	if r.backingOf(v) != b {
		return control.Code(genl.ErrNoDisk)
	}
	return r.commitZeroing(v, b)
}

// vacateRoom moves the checksums and the meta data to where k has them. The volume keeps its size.
func (r *resource) vacateRoom(v *volume, b *bind.Backing, k *replication.Capacity, p *genl.ResizeParms, asked bool) control.Result {
	cmd := replication.Command{Kind: replication.CmdResize, Vol: int(v.number), Size: sectors(p.Size), Capacity: k, Asked: asked}
	if res := r.fitChecksumsToResize(v, b, cmd); !res.Succeeded() || k.Layout == b.MD.Layout {
		return res
	}
	cmd.KeepsSize = true
	res := r.command(r.lifetime, &cmd)
	if res.Succeeded() || r.hasMetaDataAt(v, k) {
		b.Adopt(k)
		r.noteSize(v, b)
	}
	return res
}

// limitRoomAtAttach settles the limit of a disk that the core is about to get, and zeroes room that has come since its last
// attach. It returns the zeroing if that goes on. With mayWait, a quick disk offers its room from the start.
func (r *resource) limitRoomAtAttach(v *volume, b *bind.Backing, mayWait bool) *bind.Zeroing {
	super, room := &b.MD.Super, b.Attach.MaxSize
	defer func() { b.Attach.Super.RoomLimit, b.Attach.Super.HasSpareRoom = super.RoomLimit, super.HasSpareRoom }()
	switch {
	case !b.CanLimitRoom() || super.RoomLimit == 0 && !v.offersChecksums.Load():
		super.RoomLimit = 0
		return nil
	case super.RoomLimit == 0 || super.RoomLimit < super.EffectiveSize:
		super.RoomLimit = room
	}
	if super.RoomLimit < room {
		super.RoomLimit = max(super.RoomLimit, r.sizeToHold(v)) // The volume may have grown without this disk.
	}
	super.RoomLimit = min(super.RoomLimit, room)
	end := room
	if option := b.Attach.Conf.DiskSize; option != 0 {
		end = min(end, option)
	}
	if end <= super.RoomLimit || super.HasSpareRoom {
		return nil
	}
	z, err := r.zeroRoom(v, b, end)
	switch {
	case err != nil:
		r.warnOfUnusedRoom(v, err.Error())
		return nil
	case !mayWait || !r.awaitZeroing(z, quickZeroingTimeout) || z.Err != nil:
		return z
	}
	b.DropZeroing()
	b.Attach.ZeroedFrom, super.RoomLimit = z.From, z.End
	return nil
}

func (r *resource) warnOfUnusedRoom(v *volume, why ...string) {
	r.log.Warn().Uint32("volume", v.number).Strs("why", why).Msg("the lower disk has grown, but its room is not used: run urbdadm resize")
}

// growWhenZeroed resizes the volume once z has ended. It completes a growth that would have happened at once on a quick
// disk. size is what that growth has asked for, or 0 for the option size. z may be nil. The caller need not hold the
// admin lock.
func (r *resource) growWhenZeroed(v *volume, z *bind.Zeroing, size unit.Sector) {
	if z == nil {
		return
	}
	r.spawn(func() {
		if !r.awaitZeroing(z, forever) || errors.Is(z.Err, bind.ErrStopped) {
			return
		}
		if z.Err != nil {
			r.warnOfUnusedRoom(v, z.Err.Error())
			return
		}
		backoff := pause.Backoff{First: 100 * time.Millisecond, Max: 10 * time.Second}
		for r.growOverZeroes(v, size) == resizeLater {
			delay := backoff.Next()
			if !r.sleep(r.lifetime, delay+rand.N(delay)) { // Another disk is still being zeroed.
				return
			}
		}
	})
}

// growOverZeroes makes one attempt for growWhenZeroed. The caller does not hold the admin lock.
func (r *resource) growOverZeroes(v *volume, size unit.Sector) genl.RetCode {
	return r.n.changeVolume(r.lifetime, v.minor, func(_ *resource, now *volume) control.Result {
		st, err := r.sizedStatus(v)
		if b := r.backingOf(v); now != v || err != nil || b == nil || b.ZeroedTo <= st.Size {
			return control.OK()
		}
		if size <= st.Size {
			size = st.SizeOption
		}
		if size != 0 && size <= st.Size {
			return control.OK()
		}
		res := r.resizeForAdmin(r.lifetime, v, genl.ResizeParms{Size: uint64(size)})
		if !res.Succeeded() && res.Code != resizeLater {
			r.log.Info().Uint32("volume", v.number).Strs("why", res.Info).Msg("the new room is zeroed, and the volume cannot grow now")
		}
		return res
	}).Code
}

// zeroRoomOfChecksums zeroes the area of a disk's checksums after their removal, so that the volume can grow over it by
// itself.
func (r *resource) zeroRoomOfChecksums(v *volume, b *bind.Backing) {
	if limit := b.MD.Super.RoomLimit; limit == 0 || b.Room() <= limit || b.MD.Super.HasSpareRoom {
		return
	}
	if z, err := r.zeroRoom(v, b, b.Room()); err == nil && r.awaitZeroing(z, quickZeroingTimeout) {
		r.commitZeroing(v, b) // After a failure the next resize zeroes the room, and reports its error.
	}
}

// describeZeroing says what a resize waits for.
func (r *resource) describeZeroing(v *volume) string {
	if z := r.zeroingOf(v); z != nil && z.Left() > 0 {
		return fmt.Sprintf("Left to zero on this node: %s.", prose.Size(z.Left()))
	}
	return "Another node is still zeroing its new room, or is busy."
}

// zeroingOf returns the last zeroing of a volume's disk, or nil. The caller need not hold the admin lock.
func (r *resource) zeroingOf(v *volume) *bind.Zeroing {
	if b := r.backingOf(v); b != nil {
		return b.Zeroing()
	}
	return nil
}

// keepRoomForPeer answers a replication.Resize with HasGrown. The room is not zeroed, because the volume has data there.
// The core asks again at each attempt to connect. The caller does not hold the admin lock.
func (r *resource) keepRoomForPeer(x replication.Resize) {
	ctx, cancel := context.WithTimeout(r.lifetime, peerResizeTimeout)
	defer cancel()
	if r.lockAdmin(ctx) != nil {
		return
	}
	defer r.unlockAdmin()
	if v := r.volumeByNumber(x.Vol); v != nil {
		if b := r.backingOf(v); b != nil {
			r.keepRoom(v, b, min(x.Size, b.Room()))
		}
	}
}
