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

// WhyNoChecksums returns the reason why the disk cannot have checksums however large it is, or "".
func (b *Backing) WhyNoChecksums() string {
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
func (b *Backing) TakesOffer() bool {
	return b.MD.Super.ChecksumEpoch == md.NoChecksumEpoch && b.WhyNoChecksums() == ""
}

// planChecksums decides which checksums the disk is attached with.
func (b *Backing) planChecksums(conf *replication.DiskConf) (err error) {
	asked := []unit.Sector{conf.DiskSize, b.location.Needed}
	if b.WhyNoChecksums() != "" {
		asked = append(asked, b.MD.Layout.MaxData)
	}
	found := *b.MD // The checksum epoch that the disk came with decides how much may be erased.
	hadChecksums := found.Super.ChecksumEpoch.IsActive()
	if b.location.OffersChecksums && b.TakesOffer() {
		b.MD.Super.ChecksumEpoch = md.ChecksumsWanted
	}
	if b.Checksums, err = b.MD.PlanChecksums(rand.Uint64(), asked...); err != nil {
		return fmt.Errorf("store the checksum epoch on %s: %w", b.Meta.Path(), err)
	}
	if b.Checksums == nil && b.MD.Super.ChecksumEpoch == md.ChecksumsWanted {
		if err := found.EraseChecksums(found.Super.EffectiveSize); err != nil {
			return fmt.Errorf("give up the checksums on %s: %w", b.Meta.Path(), err)
		}
	}
	b.HasLostLabel = hadChecksums && b.Checksums != nil && b.Checksums.IsNew
	return nil
}

// RoomForChecksums returns the area that checksums would have beside meta data with the layout l. It returns false if the
// disk wants none, or cannot have them.
func (b *Backing) RoomForChecksums(l md.Layout, needs mdfile.Needs) (checksum.Area, bool) {
	if !b.MD.Super.ChecksumEpoch.WantsChecksums() || b.WhyNoChecksums() != "" {
		return checksum.Area{}, false
	}
	return mdfile.ChecksumsArea(b.MD.Super.Version, l, needs)
}
