package mdfile

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication/md"
)

// This file has the meta data as a value in memory, apart from any device. A dump is printed from an Image and parsed
// into one, and the methods here convert it before it is restored. A slot is the bitmap toward one peer. A slot without
// an owner marks every block written since day 0, the generation that all new, zeroed disks of a volume share.

// Image is what a dump says: a superblock without geometry, and the bitmap slots.
type Image struct {
	Super      md.Superblock
	Bitmaps    []Slot
	Provenance md.Provenance
}

// wordsPerChunk is how many words of each slot are read or written at once. Such a chunk is a multiple of the block
// size for every number of slots.
const wordsPerChunk = 4096

// Image reads the meta data into memory.
func (f *File) Image() (*Image, error) {
	slots := uint64(f.Super.MaxPeers)
	img := &Image{Super: f.Super, Bitmaps: make([]Slot, slots), Provenance: f.provenance}
	size, pair := f.bitmapBytes(), 2*wordBytes*slots // A pair of rows has one 64-bit word of each slot.
	buf := make([]byte, min(size, wordsPerChunk*pair))
	for at := uint64(0); at < size; at += uint64(len(buf)) {
		buf = buf[:min(uint64(len(buf)), size-at)]
		if _, err := f.Device.ReadAt(buf, int64(f.Layout.Bitmap+at)); err != nil {
			return nil, fmt.Errorf("reading the bitmap at byte %d: %w", f.Layout.Bitmap+at, err)
		}
		for rows := buf; uint64(len(rows)) >= pair; rows = rows[pair:] {
			for s := range slots {
				low, high := binary.LittleEndian.Uint32(rows[s*wordBytes:]), binary.LittleEndian.Uint32(rows[(slots+s)*wordBytes:])
				img.Bitmaps[s].add(1, uint64(high)<<32|uint64(low))
			}
		}
	}
	return img, nil
}

// Marked returns the number of set bits in a slot, without those beyond the agreed size.
func (img *Image) Marked(slot int) uint64 { return img.Bitmaps[slot].count(uint64(img.Super.Bits())) }

// Resample gives the bitmap another number of bytes per bit. Every block that was marked stays marked.
func (img *Image) Resample(bytesPerBit uint32) {
	sb := &img.Super
	if bytesPerBit == sb.BytesPerBit {
		return
	}
	for s, slot := range img.Bitmaps {
		img.Bitmaps[s] = slot.resampled(sb.EffectiveSize.Bytes(), uint64(sb.BytesPerBit), uint64(bytesPerBit))
	}
	sb.BytesPerBit = bytesPerBit
}

// ToV08 converts an image of version 9, and keeps the bits of one slot. An error is that of md.Superblock.ToV08.
func (img *Image) ToV08(slot int, force bool) error {
	sb, err := img.Super.ToV08(slot, force)
	if err != nil {
		return err
	}
	kept := img.Bitmaps[slot].resampled(sb.EffectiveSize.Bytes(), uint64(img.Super.BytesPerBit), uint64(sb.BytesPerBit))
	*img = Image{Super: sb, Bitmaps: []Slot{kept}}
	return nil
}

// KeepSlots reduces the bitmap to the given slots, which are numbered anew in that order. A node that loses its slot is
// due for a full resync if it lacks anything, because no other slot is known to have those blocks.
func (img *Image) KeepSlots(kept []int) {
	sb := &img.Super
	for n := range sb.Peers {
		peer := &sb.Peers[n]
		old := int(peer.BitmapIndex)
		if old < 0 {
			continue
		}
		peer.BitmapIndex = int32(slices.Index(kept, old))
		if peer.BitmapIndex < 0 {
			img.Provenance.Peers[n] = 0
			if peer.BitmapUUID != 0 || img.Marked(old) > 0 {
				peer.Flags |= md.PeerFullSync
			}
		}
	}
	var bitmaps []Slot
	for _, old := range kept {
		bitmaps = append(bitmaps, img.Bitmaps[old])
	}
	img.Bitmaps, sb.MaxPeers = bitmaps, uint32(len(kept))
}

// AddSlots raises the number of slots. A new slot has to mark every block written since day 0, so it is a copy of a slot
// without an owner, which AddSlots returns. If it returns -1, there is none and the new slots have all bits set.
//
// An administrator may have given a new slot to a node by editing the dump. That node gets the UUID of day 0. Without such
// a UUID the free slots may have gaps, so its slot has all bits set.
func (img *Image) AddSlots(slots uint32) (copied int) {
	sb := &img.Super
	copied = sb.FreeSlot()
	dayZero := sb.DayZero(int(sb.NodeID))
	for s := int(sb.MaxPeers); s < int(slots); s++ {
		owner := sb.OwnerOf(s)
		if owner >= 0 && sb.Peers[owner].BitmapUUID == 0 {
			sb.Peers[owner].BitmapUUID, sb.Peers[owner].BitmapDagtag = dayZero.BitmapUUID, dayZero.BitmapDagtag
		}
		if copied < 0 || owner >= 0 && dayZero.BitmapUUID == 0 {
			img.Bitmaps = append(img.Bitmaps, fullSlot(uint64(sb.Bits())))
		} else {
			img.Bitmaps = append(img.Bitmaps, img.Bitmaps[copied])
		}
	}
	sb.MaxPeers = slots
	return copied
}
