package mdfile

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

// This file adds bitmap slots to existing meta data, so that a volume can have more peers with a disk. On disk the
// bitmap is a sequence of rows, each with one 32-bit word of every slot. More slots make every row longer, so the whole
// bitmap has to be written anew. A slot without an owner has to mark every block written since day 0, the generation
// that all new, zeroed disks of a volume share.

const wordBytes = 4

// NoRoomError says that the device is too small for more bitmap slots.
type NoRoomError struct {
	Missing uint64 // bytes by which the device has to grow
}

func (e *NoRoomError) Error() string {
	return fmt.Sprintf("the device needs %d KiB more for these bitmap slots", e.Missing>>10)
}

// AddSlots rewrites meta data of version 9 with more bitmap slots, and returns them. capacity
// is the size of the device in bytes; it is above f.Capacity if the device has grown and its
// internal meta data are still at the old end. An unclean activity log is applied first.
//
// Whenever the power fails, the device has valid meta data with the old or the new number of
// slots, the same UUIDs, and every bit that was set. Where the bitmap is rewritten in its
// place, further bits may be set then, which only makes the next resync longer.
//
// Nothing is written if the error is a *NoRoomError.
func (f *File) AddSlots(slots uint32, capacity uint64) (*File, error) {
	if f.Super.Version != md.V09 || slots <= f.Super.MaxPeers || capacity < f.Capacity {
		return nil, fmt.Errorf("%v meta data with %d bitmap slots cannot be given %d", f.Super.Version, f.Super.MaxPeers, slots)
	}
	to, ok := f.withSlots(slots, capacity)
	if !ok {
		return nil, f.noRoom(slots, capacity)
	}
	if _, err := f.ApplyAL(); err != nil {
		return nil, err
	}
	to.Super.Flags = f.Super.Flags
	w := widening{from: f, to: to, old: make([]byte, f.bitmapBytes()), free: f.Super.FreeSlot()}
	if _, err := f.Device.ReadAt(w.old, int64(f.Layout.Bitmap)); err != nil {
		return nil, fmt.Errorf("reading the bitmap: %w", err)
	}
	if to.Layout.Superblock == f.Layout.Superblock {
		return to, f.carryChecksums(to, w.inPlace)
	}
	return to, f.carryChecksums(to, w.atNewEnd)
}

func (f *File) internal() bool { return f.Placement == md.Internal || f.Placement == md.FlexInternal }

// withSlots returns f as it would be with more slots on a device of capacity bytes. ok reports whether the device
// has enough room for a safe conversion.
func (f *File) withSlots(slots uint32, capacity uint64) (to *File, ok bool) {
	sb := f.Super
	sb.MaxPeers = slots
	to, err := newFile(Location{f.Device, f.Placement, capacity}, sb)
	if err != nil {
		return nil, false
	}
	if to.Layout.Superblock != f.Layout.Superblock { // The old meta data must stay intact until the new are complete.
		return to, to.Layout.Bitmap >= f.Layout.Superblock+md.BlockSize
	}
	data := sb.EffectiveSize
	if data == 0 && f.internal() { // The disk was never attached, and may have data anywhere.
		data = f.Layout.MaxData
	}
	return to, to.Layout.MaxData >= data && to.bitmapBytes() <= to.Layout.BitmapRoom
}

// noRoom finds out by how much the device has to grow.
func (f *File) noRoom(slots uint32, capacity uint64) error {
	if f.Placement >= 0 {
		return fmt.Errorf("%d bitmap slots do not fit into the 128 MiB of a meta-disk index: move the meta data to a device of their own with dump-md and restore-md", slots)
	}
	fits := func(blocks uint64) bool {
		_, ok := f.withSlots(slots, capacity+blocks*md.BlockSize)
		return ok
	}
	low, high := uint64(0), uint64(1) // Growing the device by low blocks is not enough.
	for ; !fits(high); low, high = high, 2*high {
		if high > 1<<32 {
			return fmt.Errorf("meta data cannot have %d bitmap slots on a device of this size", slots)
		}
	}
	for high-low > 1 {
		if middle := (low + high) / 2; fits(middle) {
			high = middle
		} else {
			low = middle
		}
	}
	return &NoRoomError{high * md.BlockSize}
}

// widening is one run of AddSlots.
type widening struct {
	from, to *File
	old      []byte // the bitmap of from
	free     int    // a slot of from without an owner, or -1
}

// atNewEnd writes complete meta data behind the old ones, and then removes the old ones.
func (w *widening) atNewEnd() error {
	if err := w.writeBitmap(true, false); err != nil {
		return err
	}
	if err := w.to.initialiseAL(actlog.Seq{}); err != nil {
		return err
	}
	// A superblock spans several sectors. Its first sector has the magic number, so that sector is written last.
	block := make([]byte, md.BlockSize)
	w.to.Super.Encode(block)
	clear(block[:unit.SectorSize])
	if err := w.to.putSuper(block); err != nil {
		return err
	}
	if err := w.to.Store(); err != nil {
		return err
	}
	return w.from.vacate(w.to)
}

// inPlace adds the slots without moving the superblock. It first writes the union of the old and the new bitmap, so
// that no set bit is missing in either layout. It then writes the new superblock, which differs from the old
// superblock only in its first sector. Finally it removes the bits of the old layout.
func (w *widening) inPlace() error {
	// A new slot is trusted only together with the bitmap UUID of a node that has no slot
	// yet. Without such a UUID the new slots can be filled last, and a power cut does not
	// leave their bits in the slots of the old layout.
	trusted := slices.ContainsFunc(w.from.Super.Peers[:], func(p md.Peer) bool { return p.BitmapIndex < 0 && p.BitmapUUID != 0 })
	if err := w.writeBitmap(trusted, true); err != nil {
		return err
	}
	if err := w.to.Store(); err != nil {
		return err
	}
	if err := w.writeBitmap(true, false); err != nil {
		return err
	}
	return w.to.syncBitmap()
}

// writeBitmap writes the bitmap area of the new layout. The new slots stay empty unless
// fillNew is set. With keepOld, the bits of the old layout stay where they are on the device.
func (w *widening) writeBitmap(fillNew, keepOld bool) error {
	size := w.to.Layout.BitmapRoom
	if !w.to.internal() {
		size = w.to.FreshBitmap()
	}
	oldStart := w.from.Layout.Bitmap
	buf := make([]byte, min(size, chunk))
	for done := uint64(0); done < size; done += uint64(len(buf)) {
		buf = buf[:min(uint64(len(buf)), size-done)]
		w.fill(buf, done, fillNew)
		at := w.to.Layout.Bitmap + done
		for i := max(at, oldStart); keepOld && i < min(at+uint64(len(buf)), oldStart+uint64(len(w.old))); i++ {
			buf[i-at] |= w.old[i-oldStart]
		}
		if err := w.to.put(buf, at); err != nil {
			return err
		}
	}
	return nil
}

// fill computes the part of the new bitmap that begins at byte offset. A slot without an owner
// has to hold every block written since day 0, so a new slot is a copy of a free one, or all
// ones if there is none.
func (w *widening) fill(buf []byte, offset uint64, fillNew bool) {
	clear(buf)
	oldSlots, slots := uint64(w.from.Super.MaxPeers), uint64(w.to.Super.MaxPeers)
	size := uint64(w.from.Super.Bits())
	rows := (size + 31) / 32
	for i := 0; i < len(buf); i += wordBytes {
		word := (offset + uint64(i)) / wordBytes
		row, slot := word/slots, word%slots
		switch {
		case row >= rows:
			return
		case slot < oldSlots:
			copy(buf[i:i+wordBytes], w.old[(row*oldSlots+slot)*wordBytes:])
		case !fillNew:
		case w.free >= 0:
			copy(buf[i:i+wordBytes], w.old[(row*oldSlots+uint64(w.free))*wordBytes:])
		default:
			binary.LittleEndian.PutUint32(buf[i:], uint32(uint64(1)<<min(size-row*32, 32)-1))
		}
	}
}
