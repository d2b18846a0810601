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

// This file starts and stops the checksums of an attached disk. Every change is one sequence:
//
//	another seal is stable -> the engine stops -> (a resize, or nothing) -> a new seal is stable -> the engine starts
//
// So no data are written unchecked while the superblock has the seal of the label. The caller of each function has the
// turn. None takes the context of a request, because a sequence must not end in the middle of a step.

// sizeToHold returns the size of a running volume that a disk must hold when it is attached, or 0.
func (r *resource) sizeToHold(v *volume) unit.Sector {
	now := r.snapshotOf(r.status(), nil, nil)
	if d := now.Device(v.number); d != nil && r.isPrimary() {
		return unit.Sector(d.Stats.Size)
	}
	return unit.Sector(health.SizeNeeded(&now, v.number, true))
}

// startSums has the engine keep the checksums of a plan, whose seal is stable.
func (r *resource) startSums(e *engine.Engine, v *volume, b *bind.Backing, plan *checksum.Plan) error {
	if err := e.StartSums(r.life, uint16(v.number), *plan); err != nil {
		return err
	}
	b.Sums = plan
	r.noteSums(v, plan.Area.Start)
	b.Data.NoteWritesBelow(plan.Area.Start)
	if plan.IsNew {
		r.log.Info().Uint32("volume", v.number).Msg("the checksums of the disk begin anew")
	}
	return nil
}

// stopSums stores a seal that is not drawn, and ends the checksums if the disk has any. The disk offers as much as before.
func (r *resource) stopSums(v *volume, b *bind.Backing, seal md.Seal) control.Result {
	if res := r.storeSeal(v, b, seal, 0); !res.Succeeded() || b.Sums == nil {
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

// storeSeal returns when the superblock is stable with the seal. If room is not 0, the disk offers that much from now on.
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
	if res := r.storeSeal(v, b, seal, unit.SectorsOf(area.Start)); !res.Succeeded() {
		return res
	}
	if err := r.startSums(r.currentEngine(), v, b, mdfile.NewSums(area, seal)); err != nil {
		return control.Fail(genl.ErrIntr, "%v", err)
	}
	return control.OK()
}

// takeSpareRoom gives checksums to a disk that has waited for them, if its volume has turned out to leave the room. So it
// is for a used disk that replaces another one: until it has met its peers, it may have data anywhere.
func (r *resource) takeSpareRoom(v *volume) {
	b, needs := r.backingOf(v), r.needsOf(v)
	if b == nil || needs.Used == 0 {
		return
	}
	if _, fits := b.RoomForSums(b.MD.Layout, needs); fits {
		r.resumeSums(v, b) // If the core refuses, the next attach or resize does it.
	}
}

// stopSumsForResize ends the checksums if the resize changes their area, or needs it. A resize that the core would
// refuse at once leaves them alone.
func (r *resource) stopSumsForResize(v *volume, b *bind.Backing, resize replication.Command) control.Result {
	k := resize.Capacity
	if b.Sums == nil || k.Layout == b.MD.Layout && k.MaxSize.Bytes() == b.Sums.Area.Start {
		return control.OK()
	}
	resize.IsTrial = true
	if res := r.command(r.life, &resize); !res.Succeeded() {
		return res
	}
	return r.stopSums(v, b, md.SealWanted)
}

// resumeSumsAfterResize follows each resize, whether it has succeeded or not.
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
func (r *resource) giveUpSumsForPeer(number int) {
	ctx, cancel := context.WithTimeout(r.life, peerPatience)
	defer cancel()
	if r.takeTurn(ctx) != nil {
		return
	}
	defer r.endTurn()
	v := r.volumeByNumber(number)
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
	if r.stopSums(v, b, md.SealWanted).Succeeded() {
		r.storeSeal(v, b, md.SealWanted, b.MD.Layout.MaxData)
	}
}

// backingOf returns the open backing device of a volume, or nil.
func (r *resource) backingOf(v *volume) *bind.Backing {
	r.mu.Lock()
	defer r.mu.Unlock()
	return v.backing.Backing
}
