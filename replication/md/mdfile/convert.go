package mdfile

import (
	"fmt"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

// Rewrite replaces the meta data by sb, which has the other version and may have another geometry. The activity log of f
// must be applied. The new bitmap has all bits set if isMarked is true, and none otherwise.
//
// Whenever the power fails, the device has the new meta data, or the old ones with their UUIDs and a void bitmap.
func (f *File) Rewrite(sb md.Superblock, isMarked bool) (*File, error) {
	to, err := newFittingFile(f.Location, sb)
	if err != nil {
		return nil, err
	}
	alSeq, void := f.ALSeq(), *f
	void.Super.VoidBitmap()
	void.Super.ChecksumEpoch = md.NoChecksumEpoch
	if err := void.Store(); err != nil {
		return nil, err
	}
	if err := f.EraseChecksums(f.Super.EffectiveSize); err != nil {
		return nil, err
	}
	if err := to.initialiseAL(alSeq); err != nil {
		return nil, err
	}
	if err := to.zero(to.Layout.Bitmap, to.FreshBitmap()); err != nil {
		return nil, fmt.Errorf("initializing bitmap: %w", err)
	}
	if isMarked {
		if err := to.MarkAll(); err != nil {
			return nil, err
		}
	}
	if err := to.syncBitmap(); err != nil {
		return nil, err
	}
	if err := to.StoreConverted(); err != nil {
		return nil, err
	}
	if f.internal() && f.Layout.Bitmap < to.Layout.Bitmap { // The volume may grow over what the old meta data leave.
		if err := f.zero(f.Layout.Bitmap, to.Layout.Bitmap-f.Layout.Bitmap); err != nil {
			return nil, fmt.Errorf("clearing the old meta data: %w", err)
		}
	}
	return to, to.syncBitmap()
}

// StoreConverted is Store for a superblock that replaces a superblock of the other version. A write that is torn
// between sectors leaves either the old or the new superblock.
//
// Version 8 uses only the first sector. So the conversion goes through a block that has the first sector of version 8
// and the other sectors of version 9, in both directions.
func (f *File) StoreConverted() error {
	old, converted := make([]byte, md.BlockSize), make([]byte, md.BlockSize)
	if _, err := f.Device.ReadAt(old, int64(f.Layout.Superblock)); err != nil {
		return fmt.Errorf("reading the superblock at byte %d: %w", f.Layout.Superblock, err)
	}
	f.Super.Encode(converted)
	v08, v09 := old, converted
	if f.Super.Version == md.V08 {
		v08, v09 = converted, old
	}
	copy(v08[unit.SectorSize:], v09[unit.SectorSize:])
	if err := f.putSuper(v08); err != nil {
		return err
	}
	return f.Store()
}
