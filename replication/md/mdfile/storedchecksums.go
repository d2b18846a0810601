package mdfile

import (
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/md"
)

// StoredSums returns the checksums that count on the disk now, or nil. Unlike PlanSums it changes nothing.
func (f *File) StoredSums() *checksum.Plan {
	area, label, hasLabel := f.label(f.Super.EffectiveSize)
	if !hasLabel || !f.Super.Seal.IsDrawn() || md.Seal(label.Seal) != f.Super.Seal {
		return nil
	}
	return &checksum.Plan{Area: area, Label: label}
}
