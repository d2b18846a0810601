package mdfile

import (
	"fmt"

	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/md"
)

// checkSettled reads the bitmap for md.CheckSettled.
func (f *File) checkSettled() error {
	bits, err := f.LoadSparseBitmap(bitmap.Options{})
	if err != nil {
		return err
	}
	defer bits.Release()
	return f.Super.CheckSettled(bits.Weight)
}

// DropProvenance stores the superblock if the one on the device has the flags of md.HasProvenance. That has to happen
// before the first bit is set: DRBD would take the flags for a statement about that bit, and Open would refuse the disk.
func (f *File) DropProvenance() error {
	block := make([]byte, md.BlockSize)
	if _, err := f.Device.ReadAt(block, int64(f.Layout.Superblock)); err != nil {
		return fmt.Errorf("reading the superblock at byte %d: %w", f.Layout.Superblock, err)
	}
	if !md.HasProvenance(block) {
		return nil
	}
	return f.Store()
}
