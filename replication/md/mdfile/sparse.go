package mdfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

// This file reads and clears large bitmaps, which are gigabytes of zeroes as a rule.

// LargeBitmap is the size in bytes above which a new bitmap is not written where it reads as
// zeroes already. It is the bitmap of 2 TiB for one peer.
const LargeBitmap = 64 << 20

// Zeroer is a Device that may be able to zero a range without a write of zeroes. If ZeroRange fails, this package
// writes the zeroes instead.
type Zeroer interface {
	ZeroRange(offset, n int64) error
}

var zeroChunk [chunk]byte

// skipHole returns the first offset in [at, end) that may hold data other than zeroes, or end if there is none. It
// skips only whole blocks. Only a Device that is an io.Seeker on a sparse file has holes. Seek may return io.EOF to
// say that no data follow. After any other error, skipHole skips nothing.
func (f *File) skipHole(at, end uint64) uint64 {
	const seekData = 3 // SEEK_DATA
	seeker, ok := f.Device.(io.Seeker)
	if !ok {
		return at
	}
	data, err := seeker.Seek(int64(at), seekData)
	if errors.Is(err, io.EOF) {
		data, err = seeker.Seek(0, io.SeekEnd)
	}
	if err != nil || uint64(data) < at {
		return at
	}
	return min(end, at+(uint64(data)-at)/md.BlockSize*md.BlockSize)
}

// eachNonZero reads the bytes [start, start+n) in chunks. It calls do for each chunk that is not all zeroes, until
// do returns false. offset is relative to start, and data is valid only during the call.
func (f *File) eachNonZero(start, n uint64, do func(offset uint64, data []byte) bool) error {
	buf, end := make([]byte, min(n, chunk)), start+n
	for at := f.skipHole(start, end); at < end; at = f.skipHole(at+uint64(len(buf)), end) {
		buf = buf[:min(uint64(len(buf)), end-at)]
		if _, err := f.Device.ReadAt(buf, int64(at)); err != nil {
			return fmt.Errorf("reading the bitmap at byte %d: %w", at, err)
		}
		if !bytes.Equal(buf, zeroChunk[:len(buf)]) && !do(at-start, buf) {
			break
		}
	}
	return nil
}

// LoadSparseBitmap is LoadBitmap with a choice of where the bitmap's memory comes from.
func (f *File) LoadSparseBitmap(o bitmap.Options) (*bitmap.Bitmap, error) {
	o.BytesPerBit = f.Super.BytesPerBit
	b := bitmap.NewSparse(unit.BitsFor(f.Super.EffectiveSize), int(f.Super.MaxPeers), o)
	err := f.eachNonZero(f.Layout.Bitmap, uint64(b.Pages())*bitmap.PageSize, func(offset uint64, data []byte) bool {
		for ; len(data) > 0; offset, data = offset+bitmap.PageSize, data[bitmap.PageSize:] {
			b.DecodePage(int(offset/bitmap.PageSize), data[:bitmap.PageSize])
		}
		return true
	})
	if err != nil {
		b.Release()
		return nil, err
	}
	return b, nil
}

// NoteZeroes checks whether the device has only zeroes where the bitmap for size sectors is going to be, and calls
// b.NoteZeroes if so. b is the empty bitmap of a disk that was never attached.
func (f *File) NoteZeroes(b *bitmap.Bitmap, size unit.Sector) error {
	n, zero := min(md.BitmapBytes(size, f.Super.BytesPerBit, f.Super.MaxPeers), f.Layout.BitmapRoom), true
	err := f.eachNonZero(f.Layout.Bitmap, n, func(uint64, []byte) bool {
		zero = false
		return false
	})
	if err == nil && zero {
		b.NoteZeroes(int(n / bitmap.PageSize))
	}
	return err
}

// part is a chunk of a bitmap that is not all zeroes.
type part struct {
	offset uint64
	data   []byte
}

// readParts returns the first n bytes of the bitmap, without its zeroes. A chunk that equals a recent
// chunk shares its memory, as the chunks of a slot that is all dirty do.
func (f *File) readParts(n uint64) (parts []part, err error) {
	const period = bitmap.MaxSlots // The interleaving of the slots repeats after at most so many chunks.
	err = f.eachNonZero(f.Layout.Bitmap, n, func(offset uint64, data []byte) bool {
		recent := parts[max(0, len(parts)-period):]
		if i := slices.IndexFunc(recent, func(p part) bool { return bytes.Equal(p.data, data) }); i >= 0 {
			data = recent[i].data
		} else {
			data = bytes.Clone(data)
		}
		parts = append(parts, part{offset, data})
		return true
	})
	return parts, err
}
