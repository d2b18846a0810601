package mdfile

import (
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/md"
)

// StoredChecksums returns the plan of the checksums that are valid on the disk now, or nil. Unlike PlanChecksums it
// changes nothing.
func (f *File) StoredSums() *checksum.Plan {
	area, label, hasLabel := f.label(f.Super.EffectiveSize)
	if !hasLabel || !f.Super.Seal.IsDrawn() || md.Seal(label.Seal) != f.Super.Seal {
		return nil
	}
	return &checksum.Plan{Area: area, Label: label}
}
