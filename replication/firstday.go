package replication

import (
	"cmp"
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/uuid"
)

// Who makes disks that read as zeroes, as LINSTOR does, gives them all one current UUID: that of
// day 0. The free slots of the bitmap count from there on, so a disk that is made like that years
// later gets only what was ever written. The records that no node has keep the UUID.

// countedFromStart stands for the dagtag in those records where we began the counting. Any other
// may have a gap: an older urbd left free slots alone.
const countedFromStart = 1

// spareRecords are those that no node has.
func (d *Device) spareRecords() (set nodes.Set) {
	for i := range d.super.Peers {
		if r := &d.super.Peers[i]; r.BitmapIndex < 0 && r.Flags == 0 && i != int(d.c.cfg.NodeID) && d.c.connOf(uint8(i)) == nil {
			set |= nodes.Of(i)
		}
	}
	return set
}

// firstDay is the UUID of day 0, and a record that has it; 0 if there is none.
func (d *Device) firstDay() (gen uint64, record int) {
	for i := len(d.super.Peers) - 1; d.bm != nil && i >= 0; i-- {
		if r := &d.super.Peers[i]; r.BitmapIndex < 0 && r.BitmapDagtag == countedFromStart && r.BitmapUUID != 0 {
			return r.BitmapUUID, i
		}
	}
	return 0, 0
}

// isFirstDay tells whether a generation is that of day 0.
func (d *Device) isFirstDay(gen uint64) bool {
	first, _ := d.firstDay()
	return first != 0 && uuid.Same(first, gen)
}

// beginFirstDay begins the counting on a disk that has a generation and was never attached, and tells
// whether it is one. That may be a later one than that of day 0 if the spare records say so.
func (d *Device) beginFirstDay() bool {
	s, spare := &d.super, d.spareRecords()
	if s.Version != md.V09 || s.EffectiveSize != 0 || s.CurrentUUID == 0 || uuid.Same(s.CurrentUUID, uuid.JustCreated) {
		return false
	}
	first := s.CurrentUUID
	spare.Each(func(i int) { first = cmp.Or(s.Peers[i].BitmapUUID, first) })
	if slices.ContainsFunc(s.Peers[:], func(r md.Peer) bool { return r.BitmapUUID != 0 && !uuid.Same(r.BitmapUUID, first) }) {
		return false
	}
	spare.Each(func(i int) { s.Peers[i].BitmapUUID, s.Peers[i].BitmapDagtag = first&^uuid.PrimaryBit, countedFromStart })
	return true
}

// everWritten is a free slot that has all that was written since day 0, -1 if there is none.
func (d *Device) everWritten() int {
	if first, _ := d.firstDay(); first != 0 {
		for slot := d.bm.Slots() - 1; slot >= 0; slot-- {
			if !d.super.SlotTaken(slot) {
				return slot
			}
		}
	}
	return -1
}

// releaseSlot has one that is about to be free say what the free ones do.
func (d *Device) releaseSlot(slot int) {
	if from := d.everWritten(); from >= 0 {
		d.addSlot(from, slot)
		return
	}
	d.bm.SetAll(slot)
}

// addSlot sets in one slot the bits of another.
func (d *Device) addSlot(from, to int) {
	src := slotBits{d.bm, from}
	for first := src.NextSet(0); first < d.bm.Bits(); {
		end := src.NextClear(first)
		d.bm.Set(to, first, end)
		first = src.NextSet(end)
	}
}
