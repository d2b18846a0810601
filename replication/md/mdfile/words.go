package mdfile

import (
	"encoding/binary"
	"fmt"

	"github.com/urbd/urbd/replication/md"
)

// words reads the 64-bit words of one bitmap slot from the device, including the padding in the last page. It reads
// the bitmap area in chunks that hold the same number of words of each slot.
type words struct {
	f     *File
	slot  uint64
	slots uint64
	n     uint64 // words of this slot
	buf   []byte
	first uint64 // word that buf begins with
	have  uint64 // words in buf
}

const wordsPerChunk = 4096 // A chunk holds this many words of each slot.

func (f *File) words(slot int) *words {
	w := &words{f: f, slot: uint64(slot), slots: uint64(f.Super.MaxPeers)}
	halves := f.bitmapBytes() / 4
	w.n = (halves + w.slots - 1 - w.slot) / w.slots / 2
	return w
}

// chunkBytes is a multiple of the block size for every number of slots.
func (w *words) chunkBytes() uint64 { return wordsPerChunk * 8 * w.slots }

// at returns word i of the slot. The word must not lie before the chunk that the previous call has used.
func (w *words) at(i uint64) (uint64, error) {
	if i >= w.first+w.have {
		if err := w.load(i / wordsPerChunk); err != nil {
			return 0, err
		}
	}
	half := 2 * (i - w.first) * w.slots
	lo := binary.LittleEndian.Uint32(w.buf[4*(half+w.slot):])
	hi := binary.LittleEndian.Uint32(w.buf[4*(half+w.slots+w.slot):])
	return uint64(hi)<<32 | uint64(lo), nil
}

func (w *words) load(n uint64) error {
	from := n * w.chunkBytes()
	size := min(w.chunkBytes(), w.f.bitmapBytes()-from)
	if w.buf == nil {
		w.buf = make([]byte, w.chunkBytes())
	}
	if _, err := w.f.Device.ReadAt(w.buf[:size], int64(w.f.Layout.Bitmap+from)); err != nil {
		return fmt.Errorf("reading the bitmap at byte %d: %w", w.f.Layout.Bitmap+from, err)
	}
	w.first, w.have = n*wordsPerChunk, wordsPerChunk
	return nil
}

var _ [wordsPerChunk * 8 % md.BlockSize]byte = [0]byte{}
