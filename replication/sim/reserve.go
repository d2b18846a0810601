package sim

import (
	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// tinyReserve supplies the memory of the bitmaps in a run that is short of memory. A chunk covers only a few blocks,
// each bitmap owns one leaf, and a request for another leaf succeeds only by chance. So the bitmaps mark coarsely all
// the time, and differently on each node.
type tinyReserve struct {
	dice      Rand
	luck      float64 // luck is the probability that a request for a leaf succeeds.
	chunkBits int
	zeroes    bool // New disks are attached with no bit set, as disks with a large bitmap are.
}

// stintBitmaps gives a quarter of the runs a tiny reserve.
func (w *World) stintBitmaps(seed uint64) {
	dice := Rand{seed ^ 0x1eaf}
	if dice.Chance(0.25) {
		w.reserve = &tinyReserve{luck: []float64{0, 0, 0.1, 0.7}[dice.Intn(4)], chunkBits: 64 << dice.Intn(4), zeroes: dice.Chance(0.5)}
		w.reserve.dice = dice
	}
}

// attachAsLarge has new disks attached as the daemon attaches large ones, with no bit set. Their bitmaps get all the
// memory that they ask for.
func (w *World) attachAsLarge() { w.reserve = &tinyReserve{luck: 1, chunkBits: 512, zeroes: true} }

// Take implements bitmap.Memory.
func (r *tinyReserve) Take(bool) []uint64 {
	if !r.dice.Chance(r.luck) {
		return nil
	}
	return make([]uint64, 1+r.chunkBits/64) // A bitmap with one leaf per segment uses no more than this.
}

// Give implements bitmap.Memory.
func (r *tinyReserve) Give([]uint64) {}

// loadBitmap reads the bitmap for an attach. size is what the disk has room for.
func (w *World) loadBitmap(f *mdfile.File, size unit.Sector) (*bitmap.Bitmap, error) {
	r := w.reserve
	if r == nil {
		return f.LoadBitmap()
	}
	w.Cover["attached with a tiny reserve"]++
	b, err := f.LoadSparseBitmap(bitmap.Options{Memory: r, ChunkBits: r.chunkBits, SegmentLeaves: 1})
	if err == nil && r.zeroes && f.Super.EffectiveSize == 0 {
		err = f.NoteZeroes(b, size)
	}
	return b, err
}
