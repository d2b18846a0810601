package mdfile

import (
	"fmt"

	"github.com/urbd/urbd/replication/md"
)

// checkSettled reads the bitmap for md.CheckSettled.
func (f *File) checkSettled() error {
	b, err := f.LoadBitmap()
	if err != nil {
		return err
	}
	defer b.Release()
	return f.Super.CheckSettled(b.Weight)
}

// DropProvenance stores the superblock if the one on the device has the flags of md.HasProvenance. That has to happen
// before the first bit is set: DRBD would take the flags for a statement about that bit, and Open would refuse the disk.
func (f *File) DropProvenance() error {
	block, err := f.storedSuper()
	if err != nil || !md.HasProvenance(block) {
		return err
	}
	return f.Store()
}

// DropUnknown stores the superblock of a File from OpenIgnoringUnknown. If a slot has tracked changed blocks, it first
// gets all its bits set: it is a spare slot again, and those must have every write since day 0.
func (f *File) DropUnknown() error {
	block, err := f.storedSuper()
	if err != nil {
		return err
	}
	if slot, isInUse := md.BookmarkSlot(block); isInUse && slot >= 0 && slot < int(f.Super.MaxPeers) {
		b, err := f.LoadBitmap()
		if err != nil {
			return err
		}
		defer b.Release()
		b.SetAll(slot)
		if err := f.StoreBitmap(b); err != nil {
			return err
		}
	}
	return f.Store()
}

// storedSuper returns the superblock as it is on the device.
func (f *File) storedSuper() ([]byte, error) {
	block := make([]byte, md.BlockSize)
	if _, err := f.Device.ReadAt(block, int64(f.Layout.Superblock)); err != nil {
		return nil, fmt.Errorf("reading the superblock at byte %d: %w", f.Layout.Superblock, err)
	}
	return block, nil
}
