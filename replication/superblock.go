package replication

import (
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
)

// This file is what the superblock says of the states, and of the peers.

// updateFlags computes the flags of the superblock from the states and has it
// written if one changed. Mirrors __drbd_set_state of 8.4; what was a flag of
// the device there (connected, peer outdated) is one of the peer in version 9.
func (d *Device) updateFlags() {
	if d.bm == nil || d.disk < state.Inconsistent {
		return
	}
	f := d.super.Flags &^ (md.Consistent | md.PrimaryInd | md.WasUpToDate | md.CrashedPrimary | md.ALClean | md.ALDisabled)
	f |= flagIf(d.crashed, md.CrashedPrimary) | flagIf(d.disk > state.Inconsistent, md.Consistent) |
		flagIf(d.disk > state.Outdated && !d.c.pledgedOutdated(), md.WasUpToDate) | flagIf(!d.conf.ALUpdates || d.moving, md.ALDisabled)
	primary := d.c.role == state.Primary && !d.c.handed
	if d.c.cluster.is { // there PRIMARY_IND is of Secondaries, too
		f |= flagIf(primary, md.CrashedPrimary)
		primary = primary || d.place.writers != 0
	}
	for _, p := range d.pds() {
		if p != nil {
			primary = primary || (p.disk < state.Inconsistent || d.c.cluster.is) && p.conn.role == state.Primary
			p.updateFlags()
		}
	}
	d.loggedAgain = d.loggedAgain || primary
	f |= flagIf(primary, md.PrimaryInd)
	if !primary && d.super.Flags&md.PrimaryInd != 0 && !d.bitmapSafe {
		f |= md.PrimaryInd
		d.clearPrimaryInd()
	}
	if f != d.super.Flags {
		d.super.Flags = f
		d.meta.dirty = true
	}
	if d.meta.dirty {
		d.meta.sync(nil)
	}
}

// clearPrimaryInd has PRIMARY_IND, and with it the activity log, forgotten once
// the bitmap is on disk. If a Primary has come and gone while the bitmap was
// written, it may have set bits in pages that were done already, and the bitmap
// is written once more.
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
	if p.dev.c.cluster.is {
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

// fillSuper brings the superblock up to date with what the core keeps apart.
func (d *Device) fillSuper() {
	d.super.CurrentUUID = d.ids.Current()
	d.super.History[0], d.super.History[1] = d.ids.History()[0], d.ids.History()[1]
	for _, p := range d.pds() {
		if p != nil {
			d.super.Peers[p.conn.peer].BitmapUUID = p.gen().Bitmap
		}
	}
	if d.genPeer >= 0 {
		d.super.Peers[d.genPeer].BitmapUUID = d.ids.Toward(-1).Bitmap
	}
}

// metaApart tells whether the meta data are on a device of their own: what makes
// them stable leaves the cache of the data device as it is. A replica that loses
// what is in there, though the peer reported it stable, differs in extents that
// nobody remembers, unless it was flushed before they left the activity log.
func (d *Device) metaApart() bool { return d.layout.AL > d.layout.Superblock }

// assignSlots finds the bitmap slot of each peer.
func (d *Device) assignSlots() {
	self := int(d.c.cfg.NodeID)
	d.genPeer = -1
	for _, p := range d.pds() {
		if p != nil {
			d.assignSlot(p)
		}
	}
	d.super.NodeID = int32(self)
	d.countAbsent()
	for _, p := range d.pds() {
		if p != nil {
			return
		}
	}
	for i := range d.super.Peers {
		if d.super.Peers[i].BitmapIndex >= 0 && d.genPeer < 0 {
			d.genPeer = i // nobody is configured yet; keep what is there
		}
	}
}

// assignSlot gives a peer its slot in the bitmap. A slot that nobody had says
// nothing of a device that was in use: everything counts as dirty, unless it counts from day 0.
func (d *Device) assignSlot(p *PeerDevice) {
	node := int(p.conn.peer)
	if d.super.Version == md.V08 {
		d.super.Assign(int(d.c.cfg.NodeID), node)
	}
	had := d.super.Peers[node].BitmapIndex >= 0
	if p.slotless() && !had {
		p.slot = -1
		return
	}
	slot, ok := d.super.AllocateSlot(node)
	if !ok || slot >= d.bm.Slots() {
		p.slot = -1
		return
	}
	p.slot, d.genPeer = slot, -1
	switch first, _ := d.firstDay(); {
	case had || d.super.EffectiveSize == 0:
	case first != 0:
		d.super.Peers[node].BitmapUUID, d.super.Peers[node].BitmapDagtag = first, 0
		d.ids.SetBitmap(node, first)
	default:
		d.bm.SetAll(slot)
		d.meta.writeBitmap(nil)
	}
}

// followClient takes the slot from a peer that is meant to have no disk and never had one, and gives
// one to a peer that is to get a disk.
func (p *PeerDevice) followClient() {
	d := p.dev
	switch rec := &d.super.Peers[p.conn.peer]; {
	case d.bm == nil || d.super.Version != md.V09:
		return
	case p.slotless() && p.slot >= 0 && rec.Flags&md.PeerDeviceSeen == 0:
		rec.BitmapIndex, p.slot = -1, -1
		d.ids.DropBitmap(int(p.conn.peer))
	case !p.conf.Client && p.slot < 0:
		d.assignSlot(p)
	default:
		return
	}
	d.countAbsent()
	d.meta.sync(nil)
}

// slotless tells whether the peer is to leave the slots to others.
func (p *PeerDevice) slotless() bool { return p.conf.Client && p.dev.c.peersConfigured() > 1 }

// bitmapUUID is the one that the superblock has for a node; -1: for the one that nobody has
// configured yet.
func (d *Device) bitmapUUID(node int) uint64 {
	if node < 0 {
		node = d.genPeer
	}
	if node < 0 {
		return 0
	}
	return d.super.Peers[node].BitmapUUID
}
