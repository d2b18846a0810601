package sim

import (
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// covered checks that each block in which the nodes differ would be found if both engines died now. A bitmap or an
// activity log must cover the block, unless the next handshake would not rely on the bitmaps (see resyncsAll). Power
// cuts are checked by CrashImages instead.
func (s *Story) covered() {
	for i, a := range s.A.vols {
		b := s.B.vols[i]
		differ := differing(a.disk.now.data, b.disk.now.data)
		if differ.empty() {
			continue
		}
		ma, mb := s.leftOf(a), s.leftOf(b)
		open := differ.without(ma.cover).without(mb.cover)
		end := int(unit.BitsFor(min(ma.super.EffectiveSize, mb.super.EffectiveSize)))
		if at := open.first(); at >= 0 && at < end && !resyncsAll(&ma.super, &mb.super) {
			s.failf("volume %d: the nodes differ in block %d, which no bitmap and no activity log covers\n%s", i, at, s.Dump())
		}
	}
}

// left holds the stored superblock of a volume, and the blocks that would be marked after an attach.
type left struct {
	super md.Superblock
	cover bits
}

// leftOf attaches a copy of the volume's present meta data, and returns what the attach finds.
func (s *Story) leftOf(v *Volume) left {
	place := v.place
	place.Device = newImage(v.metaBase(), v.meta.now.meta)
	f, err := mdfile.Open(place)
	if err != nil {
		s.failf("node %d: the meta data of volume %d: %v", v.n.ID, v.num, err)
	}
	l := left{super: f.Super}
	if _, err = f.ApplyAL(); err != nil {
		s.failf("node %d: the activity log of volume %d: %v", v.n.ID, v.num, err)
	}
	bm, err := f.LoadBitmap()
	if err != nil {
		s.failf("node %d: the bitmap of volume %d: %v", v.n.ID, v.num, err)
	}
	x := &attached{}
	(&crash{Story: s}).coverOf(v, f, bm, x)
	l.cover = x.cover
	if f.Super.Flags&md.ALDisabled != 0 && f.Super.Flags&(md.PrimaryInd|md.CrashedPrimary) != 0 {
		for i := range bm.Bits() { // A crash under "al-updates no" leads to a full resync.
			l.cover.set(int(i))
		}
	}
	return l
}

// resyncsAll reports whether the next handshake of two disks would not rely on their bitmaps, by the UUID rules of
// level 101. Such a handshake begins a full sync, or finds a split brain or unrelated data, which an operator resolves.
func resyncsAll(a, b *md.Superblock) bool {
	v := uuid.Compare(sideOf(a, 1), sideOf(b, 0), uuid.Link{Version: 101, Features: wire.Features84})
	return v.Result.IsFull() || v.Result.IsSplitBrain() || v.Result == uuid.Unrelated
}

func sideOf(sb *md.Superblock, peer int) *uuid.Side {
	if sb.Version == md.V08 {
		peer = 0
	}
	u := &uuid.Side{}
	u.Current, u.Bitmap, u.History = sb.CurrentUUID, sb.Peers[peer].BitmapUUID, [2]uint64{sb.History[0], sb.History[1]}
	if sb.Flags&(md.PrimaryInd|md.CrashedPrimary) != 0 {
		u.Flags |= uuid.FlagCrashedPrimary
	}
	return u
}
