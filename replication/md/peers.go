package md

import (
	"cmp"
	"fmt"
	"math/bits"
	"slices"

	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/unit"
)

// This file manages the superblock's records of the other nodes, and their bitmap slots. Each peer with a disk owns one
// slot, which marks the blocks that this peer may lack. Day 0 is the generation that all new, zeroed disks of a volume
// share. A slot without an owner marks every block written since then, so that a peer which joins later needs no full
// resync.

// Assign stores our own node id. Version 8 has no node ids, so for that version Assign also moves the record of the
// only peer to index peer, where Encode still finds it. Assign panics if the ids are equal or out of range, which a
// valid configuration rules out.
func (sb *Superblock) Assign(self, peer int) {
	if self == peer || self < 0 || peer < 0 || self >= MaxNodes || peer >= MaxNodes {
		panic(fmt.Sprintf("md: node ids %d and %d", self, peer))
	}
	sb.NodeID = int32(self)
	if sb.Version != V08 {
		return
	}
	rec := *sb.only()
	for n := range sb.Peers {
		sb.Peers[n] = Peer{BitmapIndex: -1}
	}
	rec.BitmapIndex = 0
	sb.Peers[peer] = rec
}

// AllocateSlot returns the bitmap slot of node. A node that has no slot yet gets the lowest free slot. ok is false
// if it needs a slot and all are taken. Mirrors allocate_bitmap_index.
func (sb *Superblock) AllocateSlot(node int) (slot int, ok bool) {
	if i := sb.Peers[node].BitmapIndex; i != -1 {
		return int(i), true
	}
	slot = bits.TrailingZeros32(^sb.taken())
	if slot >= int(sb.MaxPeers) {
		return 0, false
	}
	sb.Peers[node].BitmapIndex = int32(slot)
	return slot, true
}

// taken returns the set of bitmap slots that have an owner.
func (sb *Superblock) taken() (set uint32) {
	for n := range sb.Peers {
		if i := sb.Peers[n].BitmapIndex; i >= 0 {
			set |= 1 << i
		}
	}
	return set
}

// SlotTaken reports whether a peer owns the bitmap slot. A slot without an owner marks every write since the start
// of the volume (day 0), for a peer that joins later.
func (sb *Superblock) SlotTaken(slot int) bool { return sb.taken()>>slot&1 != 0 }

// OwnerOf returns the node that owns a bitmap slot, or -1.
func (sb *Superblock) OwnerOf(slot int) int {
	return slices.IndexFunc(sb.Peers[:], func(p Peer) bool { return int(p.BitmapIndex) == slot })
}

// FreeSlot returns the first bitmap slot without an owner, or -1.
func (sb *Superblock) FreeSlot() int {
	if slot := bits.TrailingZeros32(^sb.taken()); slot < int(sb.MaxPeers) {
		return slot
	}
	return -1
}

// IsUnused reports whether the record has never been given to a node. Such a record keeps the UUID of day 0.
func (p Peer) IsUnused() bool { return p.BitmapIndex == -1 && p.Flags == 0 }

// DayZero returns the unused record that names the generation since which the free slots mark all writes. Tools may
// have left unused records that disagree. As in DRBD, the UUID that most of them have counts, and of equally frequent
// ones that with the lower dagtag. 0 names no generation, and is returned only if no record has another UUID. The record
// of the node self does not count.
func (sb *Superblock) DayZero(self int) Peer {
	votes := map[uint64]int{}
	var voters []Peer
	for n, p := range sb.Peers {
		if n != self && p.IsUnused() && p.Generation() != 0 {
			votes[p.Generation()]++
			voters = append(voters, p)
		}
	}
	if len(voters) == 0 {
		return Peer{BitmapIndex: -1}
	}
	return slices.MinFunc(voters, func(a, b Peer) int {
		return cmp.Or(cmp.Compare(votes[b.Generation()], votes[a.Generation()]), cmp.Compare(a.BitmapDagtag, b.BitmapDagtag))
	})
}

// Generation returns the bitmap UUID without its lowest bit, which tells only the role of the node.
func (p Peer) Generation() uint64 { return p.BitmapUUID &^ 1 }

// ClearOwnRecord removes a bitmap UUID from the record of the node itself, where "set-gi" may have put one. A node tracks
// no writes toward itself, and a DRBD that is told of such a UUID does not end its resync with this node.
func (sb *Superblock) ClearOwnRecord(self int) {
	if sb.Version == V09 {
		sb.Peers[self].BitmapUUID, sb.Peers[self].BitmapDagtag = 0, 0
	}
}

// Apply marks the extents of a replayed activity log out of sync in all slots of b, including slots without an
// owner. It ignores bits beyond the end of b, and returns the number of newly set bits.
//
// Before the caller writes anything else, it must write the dirty pages of b, then an initialised ring, and then a
// superblock with ALClean.
func Apply(b *bitmap.Bitmap, extents []unit.Extent) (newly uint64) {
	for _, e := range extents {
		first := min(unit.BitOf(e.Sector()), b.Bits())
		end := min(first+unit.BitsPerExtent, b.Bits())
		for s := range b.Slots() {
			newly += b.Set(s, first, end)
		}
	}
	return newly
}
