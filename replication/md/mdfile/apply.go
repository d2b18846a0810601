package mdfile

import (
	"fmt"
	"math/bits"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

func sectors(bytes uint64) unit.Sector { return unit.SectorsOf(bytes) }

// ReplayAL reads the activity log of the device.
func (f *File) ReplayAL() (actlog.Replayed, error) {
	area, err := f.readAL()
	if err != nil {
		return actlog.Replayed{}, err
	}
	return actlog.Replay(area, f.Super.Ring)
}

func (f *File) readAL() ([]byte, error) {
	area := make([]byte, f.Layout.ALBytes)
	if _, err := f.Device.ReadAt(area, int64(f.Layout.AL)); err != nil {
		return nil, fmt.Errorf("reading the activity log: %w", err)
	}
	return area, nil
}

// Tally returns the tally of the activity log. A log that cannot be read has none. Neither has one that is marked
// as disabled, because it may have been about to move, and its place may hold older blocks.
func (f *File) Tally() actlog.Tally {
	if f.Super.Flags&md.ALDisabled != 0 {
		return actlog.Tally{}
	}
	area, err := f.readAL()
	if err != nil {
		return actlog.Tally{}
	}
	return actlog.ReadTally(area)
}

// Applied is what ApplyAL did.
type Applied struct {
	Extents int    // that were marked
	Bits    uint64 // of 4 KiB each, that were clear before
}

// ApplyAL marks what a crashed Primary was writing to as out of sync, towards
// all peers, and makes the meta data clean.
//
// Nothing happens if they are clean already. An activity log that cannot be
// read is an error only if writes may have been in flight. The bitmap is stable
// before the ring is made anew, and that before the superblock says clean: it
// can be interrupted and repeated. Mirrors meta_apply_al.
func (f *File) ApplyAL() (a Applied, err error) {
	if !f.Super.Unclean() {
		return a, nil
	}
	var r actlog.Replayed
	tally := f.Tally()
	if f.Super.Flags&md.PrimaryInd != 0 {
		if r, a, err = f.replayIntoBitmap(); err != nil {
			return a, err
		}
	} else if tally.Disk != 0 {
		r, _ = f.ReplayAL() // The newest transaction has the tally, so it has to go last. A damaged log has none.
	}
	if err := f.clearAL(r, tally); err != nil {
		return a, err
	}
	f.Super.Flags |= md.ALClean
	return a, f.Store()
}

func (f *File) replayIntoBitmap() (r actlog.Replayed, a Applied, err error) {
	r, err = f.ReplayAL()
	if err != nil && f.Super.Flags&md.ALDisabled != 0 {
		return r, a, nil // it says nothing: a crash led to a full resync already, or will
	}
	if err != nil {
		return r, a, err
	}
	a.Extents = len(r.Extents)
	if a.Bits, err = f.markExtents(r.Extents); err != nil {
		return r, a, err
	}
	if err := f.Device.Sync(); err != nil {
		return r, a, fmt.Errorf("syncing the bitmap: %w", err)
	}
	return r, a, nil
}

// clearAL makes a ring anew whose extents are in the bitmap. Blocks may be torn
// if the power fails meanwhile, and a ring of torn blocks without a transaction
// is refused: so the newest transaction stays until the others are gone, then a
// copy of it in the block that the first transaction goes to. That one may be
// torn when all others are initialised. The new ring keeps the tally t.
func (f *File) clearAL(r actlog.Replayed, t actlog.Tally) error {
	if r.Valid == 0 {
		return f.initialiseAL(t)
	}
	first := f.Super.Ring.BlockOf(0)
	for i := range f.Super.Ring.Blocks() {
		if i != r.Block {
			if err := f.initialiseBlock(i, t); err != nil {
				return err
			}
		}
	}
	if r.Block != first {
		if err := f.moveBlock(r.Block, first, t); err != nil {
			return err
		}
	}
	if err := f.syncAL(); err != nil {
		return err
	}
	return f.initialiseBlock(first, t)
}

// moveBlock has a block of the activity log elsewhere before it is cleared.
func (f *File) moveBlock(from, to int, t actlog.Tally) error {
	block := make([]byte, actlog.BlockSize)
	if _, err := f.Device.ReadAt(block, f.blockAt(from)); err != nil {
		return fmt.Errorf("reading the activity log: %w", err)
	}
	if err := f.syncAL(); err != nil {
		return err
	}
	if _, err := f.Device.WriteAt(block, f.blockAt(to)); err != nil {
		return fmt.Errorf("initializing activity log: %w", err)
	}
	if err := f.syncAL(); err != nil {
		return err
	}
	return f.initialiseBlock(from, t)
}

func (f *File) syncAL() error {
	if err := f.Device.Sync(); err != nil {
		return fmt.Errorf("syncing the activity log: %w", err)
	}
	return nil
}

// bitmapBytes returns the size of the bitmap of the agreed size.
func (f *File) bitmapBytes() uint64 {
	return md.BitmapBytes(f.Super.EffectiveSize, f.Super.BytesPerBit, f.Super.MaxPeers)
}

// markExtents sets all bits of the extents, ascending, in all slots: since the
// slots are interleaved, that is one range of bytes for each. Bits beyond the
// end of the device are set as well, up to the end of the area, as drbdmeta
// does; whoever loads the bitmap drops them.
func (f *File) markExtents(extents []unit.Extent) (newly uint64, err error) {
	perExtent := unit.ExtentSize / uint64(f.Super.BytesPerBit)
	row := 4 * uint64(f.Super.MaxPeers) // bytes: a 32-bit word of each slot
	p := pager{f: f, at: -1}
	for _, e := range extents {
		first := uint64(e) * perExtent
		word := (uint64(1)<<min(perExtent, 32) - 1) << (first % 32) // with large blocks an extent is part of one
		at, end := first/32*row, min((first+perExtent+31)/32*row, f.bitmapBytes())
		for ; at < end; at++ {
			b, err := p.byteAt(at)
			if err != nil {
				return newly, err
			}
			mask := byte(word >> (at % 4 * 8))
			newly += uint64(bits.OnesCount8(mask&^*b)) * uint64(f.Super.BytesPerBit/unit.BlockSize)
			*b |= mask
		}
	}
	return newly, p.flush()
}

// pager is a window of one page of the bitmap area.
type pager struct {
	f    *File
	at   int64 // page number, -1 none
	page [md.BlockSize]byte
}

// byteAt returns byte i of the area, to be changed.
func (p *pager) byteAt(i uint64) (*byte, error) {
	if page := int64(i / md.BlockSize); page != p.at {
		if err := p.flush(); err != nil {
			return nil, err
		}
		if _, err := p.f.Device.ReadAt(p.page[:], p.offset(page)); err != nil {
			return nil, fmt.Errorf("reading bitmap page %d: %w", page, err)
		}
		p.at = page
	}
	return &p.page[i%md.BlockSize], nil
}

func (p *pager) flush() error {
	if p.at < 0 {
		return nil
	}
	if _, err := p.f.Device.WriteAt(p.page[:], p.offset(p.at)); err != nil {
		return fmt.Errorf("writing bitmap page %d: %w", p.at, err)
	}
	return nil
}

func (p *pager) offset(page int64) int64 { return int64(p.f.Layout.Bitmap) + page*md.BlockSize }
