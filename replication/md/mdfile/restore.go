package mdfile

import (
	"encoding/binary"
	"fmt"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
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

// Restored says what Restore had to change to make the dump fit the device.
type Restored struct {
	SizeWas     unit.Sector // the agreed size of the dump, if it had to be reduced
	Truncated   bool        // words beyond the bitmap were left out
	EffectiveIs unit.Sector
}

// Restore writes meta data with the content of img and the geometry of p, in the same order as Create. If ring is
// not nil, it replaces the dump's layout of the activity log. Restore initialises the activity log, so it marks the
// meta data clean whatever the dump says. That matters because drbdmeta 9.22 dumps version 8 without flags. Mirrors
// meta_restore_md.
func (img *Image) Restore(p Place, ring *actlog.Ring) (*File, Restored, error) {
	if err := img.Admit(); err != nil {
		return nil, Restored{}, err
	}
	sb := img.Super
	sb.ALExtents = freshALExtents
	sb.Flags |= md.ALClean
	if ring != nil {
		sb.Ring = *ring
	}
	f, err := newFile(p, sb)
	if err != nil {
		return nil, Restored{}, err
	}
	var r Restored
	if f.Super.EffectiveSize > f.Layout.MaxData {
		r.SizeWas = f.Super.EffectiveSize
		f.Super.EffectiveSize = f.Layout.MaxData
	}
	r.EffectiveIs = f.Super.EffectiveSize
	err = f.overwrite(func() (err error) {
		if r.Truncated, err = f.putBitmaps(img.Bitmaps); err != nil {
			return fmt.Errorf("writing the bitmap: %w", err)
		}
		return nil
	})
	if err != nil {
		return nil, r, err
	}
	return f, r, nil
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

// rest reports whether any set bit is left.
func (c *cursor) rest() bool {
	for i, r := range c.runs {
		if r.Word != 0 && (i > 0 || c.used < r.Count) && r.Count > 0 {
			return true
		}
	}
	return false
}

// putBitmaps writes all slots, interleaved, chunk by chunk.
func (f *File) putBitmaps(slots [][]Run) (truncated bool, err error) {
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
