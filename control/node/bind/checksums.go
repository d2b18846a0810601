package bind

import (
	"fmt"
	"math/rand/v2"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// WhyNoSums returns the reason why the disk cannot have checksums however large it is, or "".
func (b *Backing) WhyNoSums() string {
	switch l := b.Data.Limits(); {
	case b.Data != b.Meta:
		return "its meta data are on another device"
	case b.MD.Super.Version != md.V09:
		return "its meta data have the format v08"
	case l.DAX: // Kernel DRBD would write to it without invalidating the checksum epoch.
		return "it is persistent memory (DAX)"
	case l.LogicalBlock > checksum.BlockBytes:
		return fmt.Sprintf("its sectors have %d bytes, and a checksum covers %d", l.LogicalBlock, checksum.BlockBytes)
	}
	return ""
}

// TakesOffer reports whether the disk could have checksums, and nobody has asked for them or declined them yet.
func (b *Backing) TakesOffer() bool { return b.MD.Super.Seal == md.NoSeal && b.WhyNoSums() == "" }

// planSums decides which checksums the disk is attached with.
func (b *Backing) planSums(conf *replication.DiskConf) (err error) {
	asked := []unit.Sector{conf.DiskSize, b.place.Needed}
	if b.WhyNoSums() != "" {
		asked = append(asked, b.MD.Layout.MaxData)
	}
	found := *b.MD // The checksum epoch that the disk came with decides how much may be erased.
	hadSums := found.Super.Seal.IsDrawn()
	if b.place.OffersSums && b.TakesOffer() {
		b.MD.Super.Seal = md.SealWanted
	}
	if b.Sums, err = b.MD.PlanSums(rand.Uint64(), asked...); err != nil {
		return fmt.Errorf("store the checksum epoch on %s: %w", b.Meta.Path(), err)
	}
	if b.Sums == nil && b.MD.Super.Seal == md.SealWanted {
		if err := found.EraseSums(found.Super.EffectiveSize); err != nil {
			return fmt.Errorf("give up the checksums on %s: %w", b.Meta.Path(), err)
		}
	}
	b.HasLostLabel = hadSums && b.Sums != nil && b.Sums.IsNew
	return nil
}

// RoomForSums returns the area that checksums would have beside meta data with the layout l. It returns false if the
// disk wants none, or cannot have them.
func (b *Backing) RoomForSums(l md.Layout, needs mdfile.Needs) (checksum.Area, bool) {
	if !b.MD.Super.Seal.WantsSums() || b.WhyNoSums() != "" {
		return checksum.Area{}, false
	}
	return mdfile.SumsArea(b.MD.Super.Version, l, needs)
}
