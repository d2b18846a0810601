package mdfile

import (
	"cmp"

	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

// This file moves the checksums of a disk that is down when its other meta data get another layout.
//
// No superblock has an active checksum epoch during the move, and the new epoch is stored last. So after an
// interruption the next attach chooses another epoch, under which no stored checksum can report corruption.

// carryChecksums calls change, which replaces the meta data f by the meta data to, and stores their superblock. The
// checksums move before that call if the new meta data take a part of their area, and otherwise after it.
func (f *File) carryChecksums(to *File, change func() error) error {
	from := f.StoredChecksums()
	if from == nil || to.Layout.Bitmap == f.Layout.Bitmap {
		return change()
	}
	to.Super.ChecksumEpoch = md.ChecksumsWanted
	used := cmp.Or(f.Super.EffectiveSize, unit.SectorsOf(from.Start)) // A disk that was never attached may have data anywhere.
	area, fits := ChecksumsArea(md.V09, to.Layout, Needs{Used: used})
	plan := NewChecksums(area, f.Super.ChecksumEpoch.Next())
	// Checksums that cannot be moved, as across a bad sector, are backfilled later. That must not make the disk
	// unusable.
	move := func() bool { return fits && checksum.MoveStored(*from, *plan, f.Device) == nil }

	isMoved, goesDown := false, to.Layout.Bitmap < f.Layout.Bitmap
	if goesDown {
		f.Super.ChecksumEpoch = md.ChecksumsWanted
		if err := f.Store(); err != nil {
			return err
		}
		isMoved = move()
		if !fits {
			if err := f.EraseChecksums(f.Super.EffectiveSize); err != nil {
				return err
			}
		}
	}
	if err := change(); err != nil {
		return err
	}
	if !goesDown {
		isMoved = move()
	}
	if isMoved {
		to.Super.ChecksumEpoch = md.ChecksumEpoch(plan.Epoch)
	}
	return to.Store()
}
