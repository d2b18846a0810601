package mdfile

import (
	"bytes"
	"fmt"
	"math/bits"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

// This file applies the activity log after a crash: it marks the log's extents in the bitmap toward all peers, and then
// empties the log. It also has the other changes that are made to the bitmap directly on the device. A void bitmap is
// one that the superblock declares untrustworthy, because a move or an overwrite of the meta data was interrupted.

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

// ALSeq returns the sequence number of the activity log, or the zero sequence number if the log cannot be read or is
// marked as disabled. A disabled log may have been about to move, so its area may hold older blocks.
func (f *File) ALSeq() actlog.Seq {
	if f.Super.Flags&md.ALDisabled != 0 {
		return actlog.Seq{}
	}
	area, err := f.readAL()
	if err != nil {
		return actlog.Seq{}
	}
	return actlog.ReadSeq(area)
}

// Applied is what ApplyAL did.
type Applied struct {
	Extents int    // The number of extents that were marked.
	Bits    uint64 // The number of newly set bits, of 4 KiB each.
}

// ApplyAL marks what a crashed Primary was writing to as out of sync, towards
// all peers, and makes the meta data clean.
//
// If the superblock declares the bitmap void, ApplyAL marks every block in every slot. Apart from that it does nothing
// if the log is already applied. An unreadable activity log is an error only if writes may have been in flight.
// ApplyAL first makes the bitmap stable, then the initialised ring, and last the clean superblock. It can therefore
// be interrupted and repeated. Mirrors meta_apply_al.
func (f *File) ApplyAL() (a Applied, err error) {
	if f.Super.BitmapIsVoid() {
		if err := f.fillVoidBitmap(); err != nil {
			return a, fmt.Errorf("marking all blocks after an interrupted change of the meta data: %w", err)
		}
	}
	if !f.Super.Unclean() && !f.hasUnappliedLog() {
		return a, nil
	}
	var r actlog.Replayed
	alSeq := f.ALSeq()
	if f.Super.Flags&md.PrimaryInd != 0 {
		if r, a, err = f.replayIntoBitmap(); err != nil {
			return a, err
		}
	} else if alSeq.Disk != 0 {
		r, _ = f.ReplayAL() // Find the newest transaction, if any. It holds the sequence number, so clearAL must erase it last.
	}
	if err := f.clearAL(r, alSeq); err != nil {
		return a, err
	}
	f.Super.Flags |= md.ALClean
	return a, f.Store()
}

// hasUnappliedLog reports whether the log of a crashed Primary names extents. ApplyAL empties the log, so that counts
// for more than the flag ALClean, which an older drbdmeta restores over any log.
func (f *File) hasUnappliedLog() bool {
	if f.Super.Flags&(md.PrimaryInd|md.ALDisabled) != md.PrimaryInd {
		return false
	}
	r, err := f.ReplayAL()
	return err == nil && len(r.Extents) > 0
}

func (f *File) replayIntoBitmap() (r actlog.Replayed, a Applied, err error) {
	r, err = f.ReplayAL()
	if err != nil && f.Super.Flags&md.ALDisabled != 0 {
		return r, a, nil // A disabled log is not needed, because the crash has caused or will cause a full resync.
	}
	if err != nil {
		return r, a, err
	}
	a.Extents = len(r.Extents)
	if a.Bits, err = f.markExtents(r.Extents); err != nil {
		return r, a, err
	}
	return r, a, f.syncBitmap()
}

// clearAL initialises a ring whose extents are already marked in the bitmap. The new ring keeps the sequence number t.
//
// A power failure may tear the blocks that are being written, and Replay refuses a ring that has torn blocks but no
// transaction. So clearAL keeps the newest transaction while it initialises all other blocks. It then moves that
// transaction to the block of transaction 0, and initialises this block last. Replay accepts that this block is torn
// if all other blocks are initialised.
func (f *File) clearAL(r actlog.Replayed, t actlog.Seq) error {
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

// moveBlock copies a block of the activity log, makes the copy stable, and then initialises the original block.
func (f *File) moveBlock(from, to int, t actlog.Seq) error {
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
func (f *File) bitmapBytes() uint64 { return bitmapBytesOf(&f.Super) }

func bitmapBytesOf(sb *md.Superblock) uint64 {
	return md.BitmapBytes(sb.EffectiveSize, sb.BytesPerBit, sb.MaxPeers)
}

// markExtents sets the bits of the given extents in all slots, as far as they lie within the agreed size. The extents are
// in ascending order. The slots are interleaved, so each extent is one range of bytes.
func (f *File) markExtents(extents []unit.Extent) (newly uint64, err error) {
	perExtent := unit.ExtentSize / uint64(f.Super.BytesPerBit)
	p := pager{f: f, at: -1}
	for _, e := range extents {
		first := uint64(e) * perExtent
		err := p.eachByte(first, min(first+perExtent, uint64(f.Super.Bits())), func(b *byte, mask byte) {
			newly += uint64(bits.OnesCount8(mask&^*b)) * uint64(f.Super.BytesPerBit/unit.BlockSize)
			*b |= mask
		})
		if err != nil {
			return newly, err
		}
	}
	return newly, p.flush()
}

// ClearSurplusBits clears the bits beyond the agreed size in the last 64-bit word of each slot, and returns their number.
// urbd and DRBD 8.4 ignore such bits, but some releases of DRBD 9 count them as out of sync for good. It writes nothing if
// there are none, and leaves the flush to the caller.
func (f *File) ClearSurplusBits() (cleared int, err error) {
	if f.Super.Version != md.V09 {
		return 0, nil
	}
	p, size := pager{f: f, at: -1}, uint64(f.Super.Bits())
	err = p.eachByte(size, wordsFor(size)*64, func(b *byte, mask byte) {
		cleared += bits.OnesCount8(mask & *b)
		*b &^= mask
	})
	if err != nil || cleared == 0 {
		return 0, err
	}
	return cleared, p.flush()
}

// MarkAll sets all bits in all slots, and makes them stable.
func (f *File) MarkAll() error {
	size := f.bitmapBytes()
	if size == 0 { // Without an agreed size, any part of the bitmap area may matter.
		size = f.FreshBitmap()
	}
	ones := bytes.Repeat([]byte{0xff}, int(min(size, chunk)))
	for at := uint64(0); at < size; at += chunk {
		if err := f.put(ones[:min(chunk, size-at)], f.Layout.Bitmap+at); err != nil {
			return err
		}
	}
	if _, err := f.ClearSurplusBits(); err != nil {
		return err
	}
	return f.syncBitmap()
}

func (f *File) syncBitmap() error {
	if err := f.Device.Sync(); err != nil {
		return fmt.Errorf("syncing the bitmap: %w", err)
	}
	return nil
}

// pager keeps one page of the bitmap area in memory, and writes it back before it loads another page.
type pager struct {
	f    *File
	at   int64 // The number of the loaded page, or -1 if there is none.
	page [md.BlockSize]byte
}

// eachByte calls do for the bytes that have the bits [first, end) of each slot, in ascending order. mask selects those bits.
func (p *pager) eachByte(first, end uint64, do func(b *byte, mask byte)) error {
	rowBytes := wordBytes * uint64(p.f.Super.MaxPeers) // A row has one 32-bit word of each slot.
	for first < end {
		row, n := first/32, min(end-first, 32-first%32)
		word := (uint64(1)<<n - 1) << (first % 32)
		for at := row * rowBytes; at < (row+1)*rowBytes; at++ {
			b, err := p.byteAt(at)
			if err != nil {
				return err
			}
			do(b, byte(word>>(at%wordBytes*8)))
		}
		first += n
	}
	return nil
}

// byteAt returns a pointer through which the caller can change byte i of the bitmap area.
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
