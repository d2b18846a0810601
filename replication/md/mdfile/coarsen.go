package mdfile

import (
	"encoding/binary"
	"fmt"
	"math/bits"

	"github.com/urbd/urbd/replication/md"
)

// Coarsen rewrites internal meta data of version 9 with a bitmap in which each bit stands for more bytes, and returns
// them. The smaller bitmap leaves more room for data. An unclean activity log is applied first.
//
// Whenever the power fails, the device has valid meta data with the old or the new bitmap, the same UUIDs, and every
// block marked that was. Further blocks may be marked, which only makes the next resync longer.
func (f *File) Coarsen(bytesPerBit uint32) (*File, error) {
	if f.Super.Version != md.V09 || !f.internal() || bytesPerBit <= f.Super.BytesPerBit {
		return nil, fmt.Errorf("%v meta data with %d bytes per bit cannot be given %d", f.Super.Version, f.Super.BytesPerBit, bytesPerBit)
	}
	if _, err := f.ApplyAL(); err != nil {
		return nil, err
	}
	sb := f.Super
	sb.BytesPerBit = bytesPerBit
	to, err := newFile(f.Location, sb)
	if err != nil {
		return nil, err
	}
	if err := f.carryChecksums(to, func() error { return f.coarsenTo(to) }); err != nil {
		return nil, err
	}
	return to, nil
}

func (f *File) coarsenTo(to *File) error {
	old := make([]byte, f.Layout.BitmapRoom)
	if _, err := f.Device.ReadAt(old, int64(f.Layout.Bitmap)); err != nil {
		return fmt.Errorf("reading the bitmap: %w", err)
	}
	folded := make([]byte, to.Layout.BitmapRoom)
	fold(folded, old[:f.bitmapBytes()], uint64(f.Super.MaxPeers), uint64(to.Super.BytesPerBit/f.Super.BytesPerBit))

	// The new bitmap takes the end of the old one's place. As in AddSlots, their union is right in both layouts.
	union := old[to.Layout.Bitmap-f.Layout.Bitmap:]
	for i := range union {
		union[i] |= folded[i]
	}
	if err := to.put(union, to.Layout.Bitmap); err != nil {
		return err
	}
	if err := to.Store(); err != nil {
		return err
	}
	if err := to.put(folded, to.Layout.Bitmap); err != nil {
		return err
	}
	return to.syncBitmap()
}

// fold sets a bit of to for each run of factor bits of from in which one is set.
func fold(to, from []byte, slots, factor uint64) {
	for word := range uint64(len(from) / wordBytes) {
		row, slot := word/slots, word%slots
		for set := binary.LittleEndian.Uint32(from[word*wordBytes:]); set != 0; set &= set - 1 {
			bit := (row*32 + uint64(bits.TrailingZeros32(set))) / factor
			if at := (bit/32*slots+slot)*wordBytes + bit%32/8; at < uint64(len(to)) {
				to[at] |= 1 << (bit % 8)
			}
		}
	}
}
