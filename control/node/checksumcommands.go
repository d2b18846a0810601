package node

import (
	"context"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// This file carries out "urbdadm checksums" with the steps of checksums.go.

// ChangeChecksums answers genl.CmdChecksums.
func (n *Node) ChangeChecksums(ctx context.Context, minor uint32, change genl.ChecksumsChange) control.Result {
	return n.changeVolume(ctx, minor, func(r *resource, v *volume) control.Result {
		b := r.backingOf(v)
		switch {
		case change == genl.ChecksumsOffer:
			return r.offerChecksums(v, b)
		case b == nil:
			return control.Code(genl.ErrNoDisk)
		case change == genl.ChecksumsMove:
			return r.moveChecksumsEarly(v, b)
		case change == genl.ChecksumsAdd:
			return r.addChecksums(v, b)
		case change == genl.ChecksumsForget:
			return r.forgetChecksums(v, b)
		case change == genl.ChecksumsRemove:
			return r.removeChecksums(v, b)
		}
		_, res := r.measureForChecksums(v, b)
		return res
	})
}

func succeedWith(text string) control.Result {
	res := control.OK()
	res.Info = []string{text}
	return res
}

// measureForChecksums returns what the disk would offer with checksums, or says why it cannot have them as it is.
func (r *resource) measureForChecksums(v *volume, b *bind.Backing) (*replication.Capacity, control.Result) {
	if why := b.WhyNoChecksums(); why != "" {
		return nil, control.Fail(genl.ErrInvalidRequest, "%s cannot keep checksums, because %s. Scrubs still compare its blocks with the other disks, "+
			"and dm-integrity below the disk can stand in for checksums.", b.Data.Path(), why)
	}
	needs := r.needsOf(v)
	k, err := b.Capacity(b.MD.Super.Ring, needs)
	if err != nil {
		return nil, openFailed(err)
	}
	area, fits := mdfile.ChecksumsArea(md.V09, k.Layout, needs)
	if fits {
		return k, control.OK()
	}
	size, has := needs.Used, uint64(b.Data.Size())
	for _, asked := range needs.Asked {
		size = max(size, min(asked, k.Layout.MaxData))
	}
	enough, err := mdfile.CapacityForChecksums(b.MD.Super.Shape(md.Internal, has), size)
	if err != nil {
		return nil, openFailed(err)
	}
	const mib = 1 << 20
	return nil, control.Fail(genl.ErrDiskTooSmall, "%s has no room for checksums. Grow it by %d MiB, as with 'lvextend -L +%[2]dM'. "+
		"Or shrink the data to %d KiB, and then the volume with 'urbdadm resize %s --size=%[3]dK'.",
		b.Data.Path(), (enough-has+mib-1)/mib, area.Start>>10, r.volumeName(v.number))
}

// offerChecksums has the disk of a volume, and the later ones, get checksums as soon as they have the room. They also zero
// their new room from now on. b may be nil.
func (r *resource) offerChecksums(v *volume, b *bind.Backing) control.Result {
	v.offersChecksums.Store(true)
	if res := r.beginToLimitRoom(v, b); !res.Succeeded() || b == nil || !b.TakesOffer() {
		return res
	}
	return r.storeChecksumEpoch(v, b, md.ChecksumsWanted, 0)
}

// moveChecksumsEarly does the part of a resize that takes long, while no peer waits for it.
func (r *resource) moveChecksumsEarly(v *volume, b *bind.Backing) control.Result {
	if res := r.offerChecksums(v, b); !res.Succeeded() {
		return res
	}
	k, err := b.Capacity(b.MD.Super.Ring, r.needsOf(v))
	if err != nil {
		return openFailed(err)
	}
	if !canMoveChecksums(b, checksumsAreaOf(k)) {
		return control.OK()
	}
	return r.fitChecksumsToResize(v, b, replication.Command{Kind: replication.CmdResize, Vol: int(v.number), Capacity: k})
}

// addChecksums gives a disk checksums. A disk that lacks the room records that it wants them, so that the volume does
// not take the room that the administrator is about to add.
func (r *resource) addChecksums(v *volume, b *bind.Backing) control.Result {
	if b.Checksums != nil {
		return succeedWith("The disk keeps checksums already.")
	}
	k, res := r.measureForChecksums(v, b)
	if !res.Succeeded() && res.Code != genl.ErrDiskTooSmall {
		return res
	}
	if stored := r.storeChecksumEpoch(v, b, md.ChecksumsWanted, 0); !stored.Succeeded() {
		return stored
	}
	if k == nil {
		res.Info = append(res.Info, "Then repeat the command. From now on, new room on this disk goes to its checksums first.")
		return res
	}
	if k.Layout != b.MD.Layout {
		res = r.moveMetaData(v, b, k)
	}
	if resumed := r.resumeChecksums(v, b); res.Succeeded() {
		res = resumed
	}
	switch {
	case !res.Succeeded():
		return res
	case b.Checksums == nil:
		return control.Fail(genl.ErrDiskTooSmall, "The volume has grown meanwhile. Repeat the command.")
	}
	return succeedWith("The disk keeps checksums now. A block gets one when it is written, or when a scrub finds its copies equal.")
}

// moveMetaData moves the meta data to the end of a disk that has grown. The volume keeps its size, so it may be in use on
// any kernel.
func (r *resource) moveMetaData(v *volume, b *bind.Backing, k *replication.Capacity) control.Result {
	leaveRoomBeyond(b, k.MaxSize)
	k.MaxSize = r.needsOf(v).Used
	if res := r.command(r.lifetime, &replication.Command{Kind: replication.CmdResize, Vol: int(v.number), Capacity: k, IsTrial: true}); !res.Succeeded() {
		return res
	}
	res := r.command(r.lifetime, &replication.Command{Kind: replication.CmdResize, Vol: int(v.number), Capacity: k, Asked: true})
	if res.Succeeded() || r.hasMetaDataAt(v, k) {
		b.Adopt(k)
		r.noteSize(v, b)
	}
	return res
}

func (r *resource) forgetChecksums(v *volume, b *bind.Backing) control.Result {
	if b.Checksums == nil {
		return succeedWith("The disk keeps no checksums.")
	}
	res := r.stopChecksums(v, b) // The old checksums stay as untrusted ones, which can still tell a corrupt copy from a good one.
	if res.Succeeded() {
		res = r.resumeChecksums(v, b)
	}
	if !res.Succeeded() {
		return res
	}
	return succeedWith("The disk has forgotten all its checksums. A block gets a new one when it is written, or when a scrub finds its copies equal.")
}

func (r *resource) removeChecksums(v *volume, b *bind.Backing) control.Result {
	if !b.MD.Super.ChecksumEpoch.WantsChecksums() {
		if b.TakesOffer() {
			if res := r.storeChecksumEpoch(v, b, md.ChecksumsDeclined, 0); !res.Succeeded() {
				return res
			}
		}
		return succeedWith("The disk keeps no checksums.")
	}
	if res := r.eraseChecksums(v, b); !res.Succeeded() {
		return res
	}
	if res := r.storeChecksumEpoch(v, b, md.ChecksumsDeclined, b.MD.Layout.MaxData); !res.Succeeded() {
		return res
	}
	r.log.Info().Uint32("volume", v.number).Msg("the checksums of the disk were removed")
	r.zeroRoomOfChecksums(v, b)
	return succeedWith("The disk keeps no checksums any more. Once no disk does, the volume grows over their room.")
}
