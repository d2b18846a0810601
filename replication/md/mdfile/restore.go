package mdfile

import (
	"encoding/binary"
	"fmt"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
)

const (
	// MaxStripes and MaxStripeKB limit the number and the size of the activity log's stripes in new meta data.
	// MaxALKB and MinALKB limit the size of all stripes together.
	MaxStripes  = 1024
	MaxStripeKB = 16777216
	MaxALKB     = 32 << 10
	MinALKB     = 32
)

// freshALExtents is the value of al-extents that drbdmeta stores. An attach replaces it.
const freshALExtents = 257

// Restored says which bits of the dump Restore has left out.
type Restored struct {
	Truncated bool // There were words beyond the bitmap's area.
	Surplus   int  // See ClearSurplusBits.
}

// Restore writes meta data with the content of img and the geometry of p, in the same order as Create. It writes
// nothing if they would not be valid, or would leave less than their agreed size for data.
//
// Restore initialises the activity log. So it marks the meta data clean unless they are a Primary's, whatever the dump
// says. That matters because drbdmeta 9.22 dumps version 8 without flags. Mirrors meta_restore_md.
func (img *Image) Restore(p Location) (*File, Restored, error) {
	sb := img.Super
	sb.ALExtents = freshALExtents
	if sb.Flags&md.PrimaryInd == 0 {
		sb.Flags |= md.ALClean
	}
	var r Restored
	f, err := newFittingFile(p, sb)
	if err != nil {
		return nil, r, err
	}
	f.provenance = img.Provenance
	err = f.overwrite(func() (err error) {
		if r.Truncated, err = f.putBitmaps(img.Bitmaps); err != nil {
			return fmt.Errorf("writing the bitmap: %w", err)
		}
		r.Surplus, err = f.ClearSurplusBits()
		return err
	})
	if err != nil {
		return nil, r, err
	}
	return f, r, nil
}

// newFittingFile is newFile for meta data that must be valid, and must leave the data of their agreed size alone.
func newFittingFile(p Location, sb md.Superblock) (*File, error) {
	if err := sb.CheckFields(); err != nil {
		return nil, err
	}
	f, err := newFile(p, sb)
	if err == nil && sb.EffectiveSize > f.Layout.MaxData {
		return nil, fmt.Errorf("the meta data would leave %d sectors for data, and %d were agreed", f.Layout.MaxData, sb.EffectiveSize)
	}
	return f, err
}

// cursor walks the words of a slot.
type cursor struct {
	runs []Run
	used uint64 // words of runs[0] that were taken
}

// next returns the next word, zero when there are no more.
func (c *cursor) next() uint64 {
	for len(c.runs) > 0 && c.used == c.runs[0].Count {
		c.runs, c.used = c.runs[1:], 0
	}
	if len(c.runs) == 0 {
		return 0
	}
	c.used++
	return c.runs[0].Word
}

// rest reports whether any word is left.
func (c *cursor) rest() bool { return len(c.runs) > 1 || len(c.runs) == 1 && c.used < c.runs[0].Count }

// putBitmaps writes all slots, interleaved, chunk by chunk.
func (f *File) putBitmaps(slots []Slot) (truncated bool, err error) {
	cursors := make([]cursor, len(slots))
	for s := range slots {
		cursors[s].runs = slots[s]
	}
	size, n := f.bitmapBytes(), uint64(len(slots))
	buf := make([]byte, min(size, wordsPerChunk*8*n))
	for at := uint64(0); at < size; at += uint64(len(buf)) {
		buf = buf[:min(uint64(len(buf)), size-at)]
		interleave(buf, cursors)
		if _, err := f.Device.WriteAt(buf, int64(f.Layout.Bitmap+at)); err != nil {
			return false, err
		}
	}
	for s := range cursors {
		truncated = truncated || cursors[s].rest()
	}
	return truncated, nil
}

// interleave fills buf with the next words of the cursors, in groups of one 64-bit word from each slot. buf may end
// within a group only at the end of the bitmap area.
func interleave(buf []byte, cursors []cursor) {
	n := len(cursors)
	clear(buf)
	put := func(half, slot int, v uint32) {
		if i := 4 * (half*n + slot); i < len(buf) {
			binary.LittleEndian.PutUint32(buf[i:], v)
		}
	}
	for half := 0; 4*half*n < len(buf); half += 2 {
		for s := range cursors {
			w := cursors[s].next()
			put(half, s, uint32(w))
			put(half+1, s, uint32(w>>32))
		}
	}
}

// CheckRing says whether new meta data may have an activity log of this shape.
func CheckRing(r actlog.Ring) error {
	kb := uint64(r.Stripes) * uint64(r.StripeBlocks) * 4
	switch {
	case r.Stripes > MaxStripes || r.StripeBlocks > MaxStripeKB/4 || kb > MaxALKB:
		return fmt.Errorf("invalid (too large) al-stripe* settings")
	case kb < MinALKB:
		return fmt.Errorf("invalid (too small) al-stripe* settings")
	}
	return nil
}

var _ [md.BlockSize]byte = [actlog.BlockSize]byte{}
