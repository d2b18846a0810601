package mdfile

import (
	"fmt"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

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
