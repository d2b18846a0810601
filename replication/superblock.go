package replication

import (
	"cmp"
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file keeps the superblock in step with the states and the generations.

// updateFlags computes the flags of the superblock from the states, and has the superblock written if a flag
// has changed. Mirrors __drbd_set_state of 8.4. The flags "connected" and "peer outdated" belong to the
// device there, and to each peer in version 9 of the meta data.
func (d *Device) updateFlags() {
	if d.bm == nil || d.disk < state.Inconsistent {
		return
	}
	f := d.super.Flags &^ (md.Consistent | md.PrimaryInd | md.WasUpToDate | md.CrashedPrimary | md.ALClean | md.ALDisabled)
	f |= flagIf(d.crashed, md.CrashedPrimary) | flagIf(d.disk > state.Inconsistent, md.Consistent) |
		flagIf(d.disk > state.Outdated && !d.c.pledgedOutdated(), md.WasUpToDate) | flagIf(!d.conf.ALUpdates || d.moving, md.ALDisabled)
	primary := d.c.role == state.Primary && !d.c.hasHandedOver
	if d.c.isCluster() { // In a cluster, a Secondary that gets writes sets PRIMARY_IND too.
		f |= flagIf(primary, md.CrashedPrimary)
		primary = primary || d.place.writers != 0
	}
	for _, p := range d.peerDevices() {
		if p != nil {
			primary = primary || (p.disk < state.Inconsistent || d.c.isCluster()) && p.conn.role == state.Primary
			p.updateFlags()
		}
	}
	d.loggedAgain = d.loggedAgain || primary
	f |= flagIf(primary, md.PrimaryInd)
	if !primary && d.super.Flags&md.PrimaryInd != 0 && !d.bitmapSafe {
		f |= md.PrimaryInd
		d.clearPrimaryInd()
	}
	if f&^d.super.Flags&md.PrimaryInd != 0 {
		d.countReuseOfLog()
	}
	if f != d.super.Flags {
		d.super.Flags = f
		d.meta.dirty = true
	}
	if d.meta.dirty {
		d.meta.sync(nil)
	}
}

// clearPrimaryInd clears PRIMARY_IND once the bitmap is on disk. An attach then no longer applies the
// activity log. If a Primary has come and gone while the bitmap was written, it may have set bits in pages
// that were done already, and the bitmap is written once more.
func (d *Device) clearPrimaryInd() {
	if d.clearing {
		return
	}
	d.clearing, d.loggedAgain = true, false
	if d.metaApart() {
		d.meta.syncData(nil)
	}
	d.meta.writeBitmap(func(ok bool) {
		d.clearing = false
		if ok {
			d.bitmapSafe = !d.loggedAgain
			d.updateFlags()
			d.bitmapSafe = false
		}
	})
}

func flagIf[F ~uint32 | ~uint64](on bool, f F) F {
	if on {
		return f
	}
	return 0
}

func (p *PeerDevice) updateFlags() {
	rec := &p.dev.super.Peers[p.conn.peer]
	f := rec.Flags &^ (md.PeerConnected | md.PeerOutdated | md.PeerFencing)
	outdated := p.disk >= state.Inconsistent && p.disk <= state.Outdated
	if p.dev.c.isCluster() {
		outdated = p.excused && !p.conn.usable() // A peer that is connecting may be UpToDate soon.
	}
	f |= flagIf(p.established(), md.PeerConnected) | flagIf(outdated, md.PeerOutdated)
	if p.dev.super.Version == md.V09 {
		f |= flagIf(p.conn.net.Fencing != FPDontCare, md.PeerFencing) |
			flagIf(p.disk >= state.Inconsistent && p.disk != state.DUnknown, md.PeerDeviceSeen) | md.NodeExists
	}
	if f != rec.Flags {
		rec.Flags = f
		p.dev.meta.dirty = true
	}
}

// fillSuper copies the generations from Device.ids into the superblock.
func (d *Device) fillSuper() {
	d.super.CurrentUUID = d.ids.Current()
	d.super.History[0], d.super.History[1] = d.ids.History()[0], d.ids.History()[1]
	for _, p := range d.peerDevices() {
		if p != nil {
			d.super.Peers[p.conn.peer].BitmapUUID = p.gen().Bitmap
		}
	}
	if d.genPeer >= 0 {
		d.super.Peers[d.genPeer].BitmapUUID = d.ids.Toward(-1).Bitmap
	}
}

// metaApart reports whether the meta data are on a device of their own. Making them stable then does not
// flush the cache of the data device. So the data must be flushed before their extents leave the activity
// log. Otherwise this disk could lose cached writes that the peer has reported stable, and the replicas
// would differ in extents that no node remembers.
func (d *Device) metaApart() bool { return d.layout.AL > d.layout.Superblock }

// This part handles disks of day 0. A tool that creates disks which read as zeroes, as LINSTOR does, gives
// them all the same current UUID, which is called the UUID of day 0. The free slots of the bitmap record
// every write from then on. So a disk that is created in the same way years later needs only the blocks that
// were ever written. The superblock's unused peer entries keep that UUID.

// countedFromStart is stored as the dagtag of those entries if we began the recording ourselves. With any
// other value the free slots may have a gap, because an older urbd did not update them.
const countedFromStart = 1

// spareRecords returns the superblock's peer entries that belong to no node.
func (d *Device) spareRecords() (set nodes.Set) {
	for i := range d.super.Peers {
		if r := &d.super.Peers[i]; r.BitmapIndex < 0 && r.Flags == 0 && i != int(d.c.cfg.NodeID) && d.c.connOf(uint8(i)) == nil {
			set |= nodes.Of(i)
		}
	}
	return set
}

// firstDay returns the UUID of day 0 and the index of a peer entry that has it. gen is 0 if there is none.
func (d *Device) firstDay() (gen uint64, record int) {
	for i := len(d.super.Peers) - 1; d.bm != nil && i >= 0; i-- {
		if r := &d.super.Peers[i]; r.BitmapIndex < 0 && r.BitmapDagtag == countedFromStart && r.BitmapUUID != 0 {
			return r.BitmapUUID, i
		}
	}
	return 0, 0
}

// isFirstDay reports whether gen is the generation of day 0.
func (d *Device) isFirstDay(gen uint64) bool {
	first, _ := d.firstDay()
	return first != 0 && uuid.Same(first, gen)
}

// beginFirstDay begins to record writes in the free slots, if the disk has a generation but was never
// attached, and reports whether it did. The disk's generation may be later than that of day 0, in which case
// the unused peer entries have the UUID of day 0.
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

// everWritten returns a free slot that marks everything written since day 0, or -1 if there is none.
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

// releaseSlot prepares a slot that is about to become free. It gets the bits of the other free slots, or all
// bits if none of them has recorded since day 0.
func (d *Device) releaseSlot(slot int) {
	if from := d.everWritten(); from >= 0 {
		d.addSlot(from, slot)
		return
	}
	d.bm.SetAll(slot)
}

// addSlot sets in slot to every bit that is set in slot from.
func (d *Device) addSlot(from, to int) {
	src := slotBits{d.bm, from}
	for first := src.NextSet(0); first < d.bm.Bits(); {
		end := src.NextClear(first)
		d.bm.MakeRoom()
		d.bm.Set(to, first, end)
		first = src.NextSet(end)
	}
}
