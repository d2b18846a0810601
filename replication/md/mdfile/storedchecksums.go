package mdfile

import (
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/md"
)

// StoredChecksums returns the plan of the checksums that are valid on the disk now, or nil. Unlike PlanChecksums it
// changes nothing.
func (f *File) StoredChecksums() *checksum.Plan {
	area, label, hasLabel := f.label(f.Super.EffectiveSize)
	if !hasLabel || !f.Super.ChecksumEpoch.IsActive() || md.ChecksumEpoch(label.Epoch) != f.Super.ChecksumEpoch {
		return nil
	}
	return &checksum.Plan{Area: area, Label: label}
}
