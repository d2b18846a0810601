package mdfile

import (
	"fmt"

	"github.com/urbd/urbd/replication/bitmap"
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
	return f.syncBitmap()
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
	day0, free := sb.DayZero(int(sb.NodeID)), sb.FreeSlot()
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
