package mdfile

import (
	"fmt"

	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

// LoadBitmap reads the bitmap of the agreed size.
func (f *File) LoadBitmap() (*bitmap.Bitmap, error) { return f.LoadSparseBitmap(bitmap.Options{}) }

// StoreBitmap writes the dirty pages of b and makes them stable.
func (f *File) StoreBitmap(b *bitmap.Bitmap) error {
	page := make([]byte, bitmap.PageSize)
	for i, ok := b.NextDirty(0); ok; i, ok = b.NextDirty(i + 1) {
		b.EncodePage(i, page)
		if _, err := f.Device.WriteAt(page, f.pageAt(i)); err != nil {
			return fmt.Errorf("writing bitmap page %d: %w", i, err)
		}
		b.MarkClean(i)
	}
	if err := f.Device.Sync(); err != nil {
		return fmt.Errorf("syncing the bitmap: %w", err)
	}
	return nil
}

func (f *File) pageAt(i int) int64 { return int64(f.Layout.Bitmap) + int64(i)*bitmap.PageSize }

// ForgetPeer frees the bitmap slot of node and clears its record.
//
// A slot without an owner must mark every block written since day 0. So the freed slot also gets the bits of
// another free slot, or all bits if no other slot is free. No bit is cleared, because the node still owns the slot
// if ForgetPeer is interrupted. The node's record gets the day-0 UUID of the other unallocated records. Mirrors
// drbd_adm_forget_peer.
func (f *File) ForgetPeer(node int) error {
	sb := &f.Super
	slot := int(sb.Peers[node].BitmapIndex)
	day0, free := dayZero(sb), freeSlot(sb)
	sb.Peers[node] = day0
	if slot < 0 {
		return f.Store()
	}
	b, err := f.LoadBitmap()
	if err != nil {
		return err
	}
	if free < 0 {
		b.SetAll(slot)
	} else {
		addSlot(b, free, slot)
	}
	if err := f.StoreBitmap(b); err != nil {
		return err
	}
	return f.Store()
}

// addSlot sets in slot to every bit that is set in slot from.
func addSlot(b *bitmap.Bitmap, from, to int) {
	for first := unit.Bit(0); first < b.Bits(); {
		end, isSet := b.Run(from, first)
		if isSet {
			b.MakeRoom()
			b.Set(to, first, end)
		}
		first = end
	}
}

// dayZero returns the record of an unallocated peer.
func dayZero(sb *md.Superblock) md.Peer {
	for n, p := range sb.Peers {
		if p.BitmapIndex == -1 && p.Flags == 0 && n != int(sb.NodeID) {
			return p
		}
	}
	return md.Peer{BitmapIndex: -1}
}

// freeSlot returns a bitmap slot without owner, -1 if there is none.
func freeSlot(sb *md.Superblock) int {
	for s := range int(sb.MaxPeers) {
		if !sb.SlotTaken(s) {
			return s
		}
	}
	return -1
}
