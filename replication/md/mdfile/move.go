package mdfile

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/urbd/urbd/replication/md"
)

// Move moves internal meta data to the end of a device that has grown to capacity bytes since f was written. The
// agreed size does not change, so the volume grows only at the next attach. The checksums move too.
//
// Move reads the bitmap at its old offset. drbdmeta 9.22 uses the new offset instead, which shifts the bits if the
// size of the bitmap area has changed.
//
// If the device has grown by less than the size of the meta data, the new ones overwrite the old ones. Move then
// first declares the bitmap void in the old superblock and in the new one. So an interruption costs a full resync, and
// loses no bit, whichever of the two is found afterwards.
//
// Once the new meta data are stable, Move zeroes the remains of the old meta data, starting with the superblock. The
// old superblock must not be found again, and the old area becomes part of the data. Mirrors
// v08_move_internal_md_after_resize.
func (f *File) Move(capacity uint64) (*File, error) {
	to, err := newFile(Location{f.Device, f.Placement, capacity}, f.Super)
	if err != nil {
		return nil, err
	}
	if to.Layout.MaxData < cmp.Or(f.Super.EffectiveSize, f.Layout.MaxData) {
		return nil, errors.New("the device has grown by less than its bitmap would, so the meta data would overwrite the end of the data; " +
			"nothing was changed. Grow the device by another MiB")
	}
	if err := f.carryChecksums(to, func() error { return f.moveTo(to) }); err != nil {
		return nil, err
	}
	return to, nil
}

func (f *File) moveTo(to *File) error {
	bitmap := f.bitmapBytes()
	if f.Super.EffectiveSize == 0 { // Without an agreed size, any part of the bitmap area may matter.
		bitmap = min(f.Layout.BitmapRoom, to.Layout.BitmapRoom)
	}
	parts, err := f.readParts(bitmap)
	if err != nil {
		return fmt.Errorf("reading the old meta data: %w", err)
	}
	log := make([]byte, f.Layout.ALBytes)
	if _, err := f.Device.ReadAt(log, int64(f.Layout.AL)); err != nil {
		return fmt.Errorf("reading the old meta data: %w", err)
	}
	if to.Layout.Bitmap < f.Layout.Superblock+md.BlockSize {
		for _, void := range []File{*f, *to} {
			void.Super.VoidBitmap()
			if err := void.Store(); err != nil {
				return err
			}
		}
	}
	if err := to.zero(to.Layout.Bitmap, to.Layout.BitmapRoom); err != nil {
		return fmt.Errorf("clearing the new bitmap: %w", err)
	}
	for _, p := range parts {
		if err := to.put(p.data, to.Layout.Bitmap+p.offset); err != nil {
			return err
		}
	}
	if err := to.put(log, to.Layout.AL); err != nil {
		return err
	}
	if err := to.Store(); err != nil {
		return err
	}
	return f.vacate(to)
}

// fillVoidBitmap sets all bits in all slots, and then clears the flags that have asked for that.
func (f *File) fillVoidBitmap() error {
	if err := f.MarkAll(); err != nil {
		return err
	}
	for n := range f.Super.Peers {
		f.Super.Peers[n].Flags &^= md.PeerFullSync
	}
	return f.Store()
}

// vacate zeroes the old meta data, f, except where the new meta data overlap them. The new meta data lie closer to
// the end of the device.
func (f *File) vacate(to *File) error {
	end := min(f.Layout.Superblock+md.BlockSize, to.Layout.Bitmap)
	if end > f.Layout.Superblock {
		if err := f.Wipe(); err != nil {
			return err
		}
	}
	if end <= f.Layout.Bitmap {
		return nil
	}
	if err := f.zero(f.Layout.Bitmap, end-f.Layout.Bitmap); err != nil {
		return fmt.Errorf("clearing the old meta data: %w", err)
	}
	if err := f.Device.Sync(); err != nil {
		return fmt.Errorf("syncing the cleared meta data: %w", err)
	}
	return nil
}

// put writes p, whole blocks, at byte at.
func (f *File) put(p []byte, at uint64) error {
	if len(p) == 0 {
		return nil
	}
	if _, err := f.Device.WriteAt(p, int64(at)); err != nil {
		return fmt.Errorf("writing meta data at byte %d: %w", at, err)
	}
	return nil
}
