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
func (r *resource) startSums(e *engine.Engine, v *volume, b *bind.Backing, plan *checksum.Plan) error {
	if err := e.StartSums(r.life, uint16(v.number), *plan); err != nil {
		return err
	}
	r.useSums(v, b, plan)
	if plan.IsNew {
		r.log.Info().Uint32("volume", v.number).Msg("the checksums of the disk begin anew")
	}
	return nil
}

// useSums notes the plan that the engine has now.
func (r *resource) useSums(v *volume, b *bind.Backing, plan *checksum.Plan) {
	b.Sums = plan
	r.noteSums(v, plan.Area.Start)
	b.Data.NoteWritesBelow(plan.Area.Start)
}

// stopChecksums invalidates the checksum epoch, and stops the checksums if the disk has any. The disk still wants
// checksums, and offers as much room as before.
func (r *resource) stopSums(v *volume, b *bind.Backing) control.Result {
	if res := r.storeSeal(v, b, md.SealWanted, 0); !res.Succeeded() || b.Sums == nil {
		return res
	}
	if err := r.currentEngine().StopSums(r.life, uint16(v.number)); err != nil {
		return control.Fail(genl.ErrIntr, "%v", err)
	}
	b.Sums = nil
	r.noteSums(v, 0)
	b.Data.NoteWritesBelow(0)
	return control.OK()
}

// eraseSums is stopSums for a disk whose volume may grow over the checksums.
func (r *resource) eraseSums(v *volume, b *bind.Backing) control.Result {
	if res := r.stopSums(v, b); !res.Succeeded() {
		return res
	}
	if err := b.MD.EraseSums(r.needsOf(v).Used); err != nil {
		return control.Fail(genl.ErrIOMDDisk, "%v", err)
	}
	return control.OK()
}

// storeChecksumEpoch returns when the superblock is stable with that epoch. If room is not 0, the disk offers that much
// from now on.
func (r *resource) storeSeal(v *volume, b *bind.Backing, seal md.Seal, room unit.Sector) control.Result {
	cmd := &replication.Command{Kind: replication.CmdSeal, Vol: int(v.number), Seal: seal}
	if room != 0 {
		cmd.Capacity = &replication.Capacity{Layout: b.MD.Layout, MaxSize: room}
	}
	res := r.command(r.life, cmd)
	if res.Succeeded() {
		b.MD.Super.Seal = seal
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

// resumeSums gives new checksums to a disk that wants them, has none, and has the room.
func (r *resource) resumeSums(v *volume, b *bind.Backing) control.Result {
	if b.Sums != nil || !b.MD.Super.Seal.WantsSums() {
		return control.OK()
	}
	area, fits := b.RoomForSums(b.MD.Layout, r.needsOf(v))
	if !fits {
		return r.storeSeal(v, b, md.SealWanted, b.MD.Layout.MaxData)
	}
	seal := md.DrawSeal(rand.Uint64())
	leaveRoomBeyond(b, unit.SectorsOf(area.Start))
	if res := r.storeSeal(v, b, seal, unit.SectorsOf(area.Start)); !res.Succeeded() {
		return res
	}
	if err := r.startSums(r.currentEngine(), v, b, mdfile.NewSums(area, seal)); err != nil {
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
	if _, fits := b.RoomForSums(b.MD.Layout, needs); fits {
		r.resumeSums(v, b) // If the core refuses, the next attach or resize does it.
	}
}

// fitSumsToResize comes before a resize. It moves the checksums to the end of a disk that has grown. It ends them if the
// volume or the other meta data need their area. A resize that the core would refuse at once leaves them alone.
func (r *resource) fitSumsToResize(v *volume, b *bind.Backing, resize replication.Command) control.Result {
	area := sumsAreaOf(resize.Capacity)
	if b.Sums == nil || area == b.Sums.Area {
		return control.OK()
	}
	trial := resize
	trial.IsTrial = true
	if res := r.command(r.life, &trial); !res.Succeeded() {
		return res
	}
	if canMoveSums(b, area) {
		return r.moveSums(v, b, resize)
	}
	return r.eraseSums(v, b)
}

// sumsAreaOf returns what a capacity leaves for checksums. That area is empty if the volume may take all the room.
func sumsAreaOf(k *replication.Capacity) checksum.Area {
	return checksum.Area{Start: k.MaxSize.Bytes(), End: k.Layout.Bitmap}
}

// canMoveSums reports whether the checksums of a disk can go to an area while it is in use.
func canMoveSums(b *bind.Backing, to checksum.Area) bool {
	return b.Sums != nil && to.Start < to.End && to != b.Sums.Area && to.Start >= b.Sums.Start && to.End >= b.Sums.End
}

// moveSums moves the meta data to the layout of a resize, and then the checksums, which may take the old place of the meta
// data. The disk offers as much as before, and checks its reads all the while.
func (r *resource) moveSums(v *volume, b *bind.Backing, resize replication.Command) control.Result {
	oldSeal, k := b.MD.Super.Seal, *resize.Capacity
	plan := mdfile.NewSums(sumsAreaOf(&k), md.DrawSeal(rand.Uint64()))
	if res := r.storeSeal(v, b, md.SealWanted, 0); !res.Succeeded() {
		return res
	}
	k.MaxSize = unit.SectorsOf(b.Sums.Start)
	resize.Capacity, resize.KeepsSize = &k, true
	if res := r.command(r.life, &resize); !res.Succeeded() && !r.hasMetaDataAt(v, &k) {
		r.storeSeal(v, b, oldSeal, 0) // If this fails too, the next attach starts another epoch.
		return res
	}
	b.Adopt(&k)
	r.noteSize(v, b)
	if err := r.currentEngine().MoveSums(r.life, uint16(v.number), *plan); err != nil {
		r.log.Warn().Err(err).Uint32("volume", v.number).Msg("the checksums could not be moved to the end of the disk, and begin anew")
		return r.eraseSums(v, b)
	}
	r.useSums(v, b, plan)
	return r.storeSeal(v, b, md.Seal(plan.Seal), 0)
}

// resumeChecksumsAfterResize calls resumeChecksums after each resize, whether that has succeeded or not. It returns
// remarks for the administrator.
func (r *resource) resumeSumsAfterResize(v *volume, b *bind.Backing, hadSums bool) (notes []string) {
	switch res := r.resumeSums(v, b); {
	case !res.Succeeded():
		r.log.Warn().Uint32("volume", v.number).Strs("why", res.Info).Msg("the disk has no checksums after the resize: run urbdadm checksums --add")
	case hadSums && b.Sums == nil:
		r.logSumsGivenUp(v)
		return []string{"The disk has given up its checksums, because the volume needs their room. They come back when the disk has grown."}
	}
	return nil
}

func (r *resource) logSumsGivenUp(v *volume) {
	r.log.Warn().Uint32("volume", v.number).Msg("the disk gives up its checksums, because the volume needs their room: they come back when the disk has grown")
}

// giveUpSumsForPeer answers a replication.Resize with TooSmall. The core asks again at each attempt to connect.
func (r *resource) giveUpSumsForPeer(x replication.Resize) {
	ctx, cancel := context.WithTimeout(r.life, peerPatience)
	defer cancel()
	if r.takeTurn(ctx) != nil {
		return
	}
	defer r.endTurn()
	v := r.volumeByNumber(x.Vol)
	if v == nil {
		return
	}
	b := r.backingOf(v)
	if b == nil || !b.MD.Super.Seal.WantsSums() {
		return
	}
	if b.Sums != nil {
		r.logSumsGivenUp(v)
	}
	if r.eraseSums(v, b).Succeeded() && r.keepRoom(v, b, min(x.Size, b.Room())).Succeeded() {
		r.storeSeal(v, b, md.SealWanted, b.MD.Layout.MaxData)
	}
}

// backingOf returns the open backing device of a volume, or nil.
func (r *resource) backingOf(v *volume) *bind.Backing {
	r.mu.Lock()
	defer r.mu.Unlock()
	return v.backing.Backing
}
