package node

import (
	"context"
	"math/rand/v2"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// This file starts, moves and stops the checksums of an attached disk. The checksums are valid only while the
// superblock and their label have the same checksum epoch. Every change is one of two sequences:
//
//	the epoch is invalidated -> the meta data move -> the engine moves the checksums -> a new epoch is stable
//	the epoch is invalidated -> the engine stops -> (a resize, or nothing) -> a new epoch is stable -> the engine starts
//
// So no write bypasses the checksums while the two epochs match. The caller of each function holds the admin lock. No
// function takes the context of a request, because a sequence must not end in the middle of a step.

// sizeToHold returns the size of a running volume that a disk must hold when it is attached, or 0.
func (r *resource) sizeToHold(v *volume) unit.Sector {
	now := r.snapshotOf(r.status(), nil, nil)
	if d := now.Device(v.number); d != nil && r.isPrimary() {
		return unit.Sector(d.Stats.Size)
	}
	return unit.Sector(health.SizeNeeded(&now, v.number, true))
}

// startChecksums has the engine keep the checksums of a plan, whose epoch is stable.
func (r *resource) startChecksums(e *engine.Engine, v *volume, b *bind.Backing, plan *checksum.Plan) error {
	if err := e.StartChecksums(r.lifetime, uint16(v.number), *plan); err != nil {
		return err
	}
	r.useChecksums(v, b, plan)
	if plan.IsNew {
		r.log.Info().Uint32("volume", v.number).Msg("the checksums of the disk begin anew")
	}
	return nil
}

// useChecksums notes the plan that the engine has now.
func (r *resource) useChecksums(v *volume, b *bind.Backing, plan *checksum.Plan) {
	b.Checksums = plan
	r.noteChecksums(v, plan.Area.Start)
	b.Data.NoteWritesBelow(plan.Area.Start)
}

// stopChecksums invalidates the checksum epoch, and stops the checksums if the disk has any. The disk still wants
// checksums, and offers as much room as before.
func (r *resource) stopChecksums(v *volume, b *bind.Backing) control.Result {
	if res := r.storeChecksumEpoch(v, b, md.ChecksumsWanted, 0); !res.Succeeded() || b.Checksums == nil {
		return res
	}
	if err := r.currentEngine().StopChecksums(r.lifetime, uint16(v.number)); err != nil {
		return control.Fail(genl.ErrIntr, "%v", err)
	}
	b.Checksums = nil
	r.noteChecksums(v, 0)
	b.Data.NoteWritesBelow(0)
	return control.OK()
}

// eraseChecksums is stopChecksums for a disk whose volume may grow over the checksums.
func (r *resource) eraseChecksums(v *volume, b *bind.Backing) control.Result {
	if res := r.stopChecksums(v, b); !res.Succeeded() {
		return res
	}
	if err := b.MD.EraseChecksums(r.needsOf(v).Used); err != nil {
		return control.Fail(genl.ErrIOMDDisk, "%v", err)
	}
	return control.OK()
}

// storeChecksumEpoch returns when the superblock is stable with that epoch. If room is not 0, the disk offers that much
// from now on.
func (r *resource) storeChecksumEpoch(v *volume, b *bind.Backing, epoch md.ChecksumEpoch, room unit.Sector) control.Result {
	cmd := &replication.Command{Kind: replication.CmdChecksumEpoch, Vol: int(v.number), ChecksumEpoch: epoch}
	if room != 0 {
		cmd.Capacity = &replication.Capacity{Layout: b.MD.Layout, MaxSize: room}
	}
	res := r.command(r.lifetime, cmd)
	if res.Succeeded() {
		b.MD.Super.ChecksumEpoch = epoch
	}
	return res
}

// needsOf returns what a volume needs of its disk now.
func (r *resource) needsOf(v *volume) mdfile.Needs {
	st, err := r.sizedStatus(v)
	if err != nil {
		return mdfile.Needs{}
	}
	return mdfile.Needs{Used: st.Size, Asked: []unit.Sector{st.SizeOption}}
}

// resumeChecksums gives new checksums to a disk that wants them, has none, and has the room.
func (r *resource) resumeChecksums(v *volume, b *bind.Backing) control.Result {
	if b.Checksums != nil || !b.MD.Super.ChecksumEpoch.WantsChecksums() {
		return control.OK()
	}
	area, fits := b.RoomForChecksums(b.MD.Layout, r.needsOf(v))
	if !fits {
		return r.storeChecksumEpoch(v, b, md.ChecksumsWanted, b.MD.Layout.MaxData)
	}
	epoch := md.NewChecksumEpoch(rand.Uint64())
	leaveRoomBeyond(b, unit.SectorsOf(area.Start))
	if res := r.storeChecksumEpoch(v, b, epoch, unit.SectorsOf(area.Start)); !res.Succeeded() {
		return res
	}
	if err := r.startChecksums(r.currentEngine(), v, b, mdfile.NewChecksums(area, epoch)); err != nil {
		return control.Fail(genl.ErrIntr, "%v", err)
	}
	r.lowerRoomLimit(v, b)
	return control.OK()
}

// takeSpareRoom gives checksums to a disk that has waited for them, if its volume has turned out to leave the room.
// That is the case for a used disk that replaces another one: until it has met its peers, it may have data anywhere.
func (r *resource) takeSpareRoom(v *volume) {
	b, needs := r.backingOf(v), r.needsOf(v)
	if b == nil || needs.Used == 0 {
		return
	}
	if _, fits := b.RoomForChecksums(b.MD.Layout, needs); fits {
		r.resumeChecksums(v, b) // If the core refuses, the next attach or resize does it.
	}
}

// fitChecksumsToResize comes before a resize. It moves the checksums to the end of a disk that has grown. It ends them if the
// volume or the other meta data need their area. A resize that the core would refuse at once leaves them alone.
func (r *resource) fitChecksumsToResize(v *volume, b *bind.Backing, resize replication.Command) control.Result {
	area := checksumsAreaOf(resize.Capacity)
	if b.Checksums == nil || area == b.Checksums.Area {
		return control.OK()
	}
	trial := resize
	trial.IsTrial = true
	if res := r.command(r.lifetime, &trial); !res.Succeeded() {
		return res
	}
	if canMoveChecksums(b, area) {
		return r.moveChecksums(v, b, resize)
	}
	return r.eraseChecksums(v, b)
}

// checksumsAreaOf returns what a capacity leaves for checksums. That area is empty if the volume may take all the room.
func checksumsAreaOf(k *replication.Capacity) checksum.Area {
	return checksum.Area{Start: k.MaxSize.Bytes(), End: k.Layout.Bitmap}
}

// canMoveChecksums reports whether the checksums of a disk can go to an area while it is in use.
func canMoveChecksums(b *bind.Backing, to checksum.Area) bool {
	return b.Checksums != nil && to.Start < to.End && to != b.Checksums.Area && to.Start >= b.Checksums.Start && to.End >= b.Checksums.End
}

// moveChecksums moves the meta data to the layout of a resize, and then the checksums, which may take the old place of the meta
// data. The disk offers as much as before, and checks its reads all the while.
func (r *resource) moveChecksums(v *volume, b *bind.Backing, resize replication.Command) control.Result {
	oldEpoch, k := b.MD.Super.ChecksumEpoch, *resize.Capacity
	plan := mdfile.NewChecksums(checksumsAreaOf(&k), md.NewChecksumEpoch(rand.Uint64()))
	if res := r.storeChecksumEpoch(v, b, md.ChecksumsWanted, 0); !res.Succeeded() {
		return res
	}
	k.MaxSize = unit.SectorsOf(b.Checksums.Start)
	resize.Capacity, resize.KeepsSize = &k, true
	if res := r.command(r.lifetime, &resize); !res.Succeeded() && !r.hasMetaDataAt(v, &k) {
		r.storeChecksumEpoch(v, b, oldEpoch, 0) // If this fails too, the next attach starts another epoch.
		return res
	}
	b.Adopt(&k)
	r.noteSize(v, b)
	if err := r.currentEngine().MoveChecksums(r.lifetime, uint16(v.number), *plan); err != nil {
		r.log.Warn().Err(err).Uint32("volume", v.number).Msg("the checksums could not be moved to the end of the disk, and begin anew")
		return r.eraseChecksums(v, b)
	}
	r.useChecksums(v, b, plan)
	return r.storeChecksumEpoch(v, b, md.ChecksumEpoch(plan.Epoch), 0)
}

// resumeChecksumsAfterResize calls resumeChecksums after each resize, whether that has succeeded or not. It returns
// remarks for the administrator.
func (r *resource) resumeChecksumsAfterResize(v *volume, b *bind.Backing, hadChecksums bool) (notes []string) {
	switch res := r.resumeChecksums(v, b); {
	case !res.Succeeded():
		r.log.Warn().Uint32("volume", v.number).Strs("why", res.Info).Msg("the disk has no checksums after the resize: run urbdadm checksums --add")
	case hadChecksums && b.Checksums == nil:
		r.logChecksumsGivenUp(v)
		return []string{"The disk has given up its checksums, because the volume needs their room. They come back when the disk has grown."}
	}
	return nil
}

func (r *resource) logChecksumsGivenUp(v *volume) {
	r.log.Warn().Uint32("volume", v.number).Msg("the disk gives up its checksums, because the volume needs their room: they come back when the disk has grown")
}

// giveUpChecksumsForPeer answers a replication.Resize with TooSmall. The core asks again at each attempt to connect.
func (r *resource) giveUpChecksumsForPeer(x replication.Resize) {
	ctx, cancel := context.WithTimeout(r.lifetime, peerResizeTimeout)
	defer cancel()
	if r.lockAdmin(ctx) != nil {
		return
	}
	defer r.unlockAdmin()
	v := r.volumeByNumber(x.Vol)
	if v == nil {
		return
	}
	b := r.backingOf(v)
	if b == nil || !b.MD.Super.ChecksumEpoch.WantsChecksums() {
		return
	}
	if b.Checksums != nil {
		r.logChecksumsGivenUp(v)
	}
	if r.eraseChecksums(v, b).Succeeded() && r.keepRoom(v, b, min(x.Size, b.Room())).Succeeded() {
		r.storeChecksumEpoch(v, b, md.ChecksumsWanted, b.MD.Layout.MaxData)
	}
}

// backingOf returns the open backing device of a volume, or nil.
func (r *resource) backingOf(v *volume) *bind.Backing {
	r.mu.Lock()
	defer r.mu.Unlock()
	return v.backing.Backing
}
