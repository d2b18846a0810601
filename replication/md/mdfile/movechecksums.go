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

// carrySums calls change, which replaces the meta data f by to and stores the superblock of to. The checksums move before
// that if the new meta data take a part of their area, and afterwards otherwise.
func (f *File) carrySums(to *File, change func() error) error {
	from := f.StoredSums()
	if from == nil || to.Layout.Bitmap == f.Layout.Bitmap {
		return change()
	}
	to.Super.Seal = md.SealWanted
	used := cmp.Or(f.Super.EffectiveSize, unit.SectorsOf(from.Start)) // A disk that was never attached may have data anywhere.
	area, fits := SumsArea(md.V09, to.Layout, Needs{Used: used})
	plan := NewSums(area, f.Super.Seal.Next())
	// Checksums that cannot be moved, as across a bad sector, are backfilled later. That must not make the disk
	// unusable.
	move := func() bool { return fits && checksum.MoveStored(*from, *plan, f.Device) == nil }

	isMoved, goesDown := false, to.Layout.Bitmap < f.Layout.Bitmap
	if goesDown {
		f.Super.Seal = md.SealWanted
		if err := f.Store(); err != nil {
			return err
		}
		isMoved = move()
		if !fits {
			if err := f.EraseSums(f.Super.EffectiveSize); err != nil {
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
		to.Super.Seal = md.Seal(plan.Seal)
	}
	return to.Store()
}
