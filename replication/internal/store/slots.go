package store

import (
	"cmp"
	"slices"

	"github.com/urbd/urbd/replication/internal/findings"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/uuid"
)

// This file gives the other nodes their entries in the superblock, and their slots in the bitmap. A slot is the set of
// out-of-sync bits toward one other disk. None of these changes queues a write: either the next attach makes them
// again, or the caller waits for a Sync.

// Slots returns how many slots the bitmap has.
func (s *Store) Slots() int { return s.bm.Slots() }

// IsSlotTaken reports whether a node has the slot.
func (s *Store) IsSlotTaken(slot int) bool { return s.super.SlotTaken(slot) }

// PassOnlyEntry gives a peer the one entry that v08 meta data have, with its slot and its bitmap UUID.
func (s *Store) PassOnlyEntry(self, peer int) { s.super.Assign(self, peer) }

// SlotsAssigned ends the part of an attach in which the configured peers get their slots. self is our node-id.
func (s *Store) SlotsAssigned(self int) {
	s.super.NodeID = int32(self)
	s.stored.outdated = snapshotOf(&s.super).outdated // The entry of v08 meta data has only now got its node.
}

// AllotSlot returns the slot of a node, and gives it a free one if it has none. It returns -1 if all are taken.
func (s *Store) AllotSlot(node int) int {
	if slot, ok := s.super.AllocateSlot(node); ok && slot < s.bm.Slots() {
		return slot
	}
	return -1
}

// TakeBackSlot frees the slot of a node that has never had a disk.
func (s *Store) TakeBackSlot(node int) { s.super.Peers[node].BitmapIndex = -1 }

// PrepareToForget gives the slot of a node the bits of a free slot. The bitmap must be written before Forget.
func (s *Store) PrepareToForget(node int) {
	if slot := int(s.super.Peers[node].BitmapIndex); slot >= 0 {
		s.MarkWrittenBlocks(slot)
	}
}

// Forget clears the entry of a node, and its findings.
func (s *Store) Forget(node int) {
	s.findings.Equal(0, findings.End, node)
	s.findings.Release(0, findings.End, nodes.Of(node))
	s.super.Peers[node] = md.Peer{BitmapIndex: -1}
}

// This part handles disks of day 0. A tool that creates disks which read as zeroes, as LINSTOR does, gives
// them all the same current UUID, which is called the UUID of day 0. The free slots of the bitmap record
// every write from then on. So a disk that is created in the same way years later needs only the blocks that
// were ever written. The superblock's unused peer entries keep that UUID.

// countedFromStart is stored as the dagtag of those entries if we began the recording ourselves. With any
// other value the free slots may have a gap, because an older urbd did not update them.
const countedFromStart = 1

// DayZero returns the UUID of day 0 and the index of a peer entry that has it. gen is 0 if there is none.
func (s *Store) DayZero() (gen uint64, entry int) {
	for i := len(s.super.Peers) - 1; s.IsOpen() && i >= 0; i-- {
		if r := &s.super.Peers[i]; r.BitmapIndex < 0 && r.BitmapDagtag == countedFromStart && r.BitmapUUID != 0 {
			return r.BitmapUUID, i
		}
	}
	return 0, 0
}

// BeginDayZero begins to record writes in the free slots, if the disk has a generation but was never
// attached, and reports whether it did. The disk's generation may be later than that of day 0, in which case
// the unused peer entries have the UUID of day 0. configured are this node and its peers.
func (s *Store) BeginDayZero(configured nodes.Set) bool {
	super := &s.super
	if super.Version != md.V09 || super.EffectiveSize != 0 || super.CurrentUUID == 0 || uuid.Same(super.CurrentUUID, uuid.JustCreated) {
		return false
	}
	var unused nodes.Set
	for i, r := range super.Peers {
		unused |= nodes.Of(i).If(r.BitmapIndex < 0 && r.Flags == 0 && !configured.Has(i))
	}
	first := super.CurrentUUID
	unused.Each(func(i int) { first = cmp.Or(super.Peers[i].BitmapUUID, first) })
	if slices.ContainsFunc(super.Peers[:], func(r md.Peer) bool { return r.BitmapUUID != 0 && !uuid.Same(r.BitmapUUID, first) }) {
		return false
	}
	unused.Each(func(i int) {
		super.Peers[i].BitmapUUID, super.Peers[i].BitmapDagtag = first&^uuid.PrimaryBit, countedFromStart
	})
	return true
}

// CountFromDayZero makes the UUID of day 0 the bitmap UUID of a node that has just got a free slot.
func (s *Store) CountFromDayZero(node int) {
	first, _ := s.DayZero()
	s.super.Peers[node].BitmapUUID, s.super.Peers[node].BitmapDagtag = first, 0
}

// KnowsWrittenBlocks reports whether a free slot has recorded all writes since day 0.
func (s *Store) KnowsWrittenBlocks() bool { return s.everWritten() >= 0 }

// MarkWrittenBlocks marks in a slot all that was written since day 0. If that is not known, it marks all blocks.
func (s *Store) MarkWrittenBlocks(slot int) {
	from := s.everWritten()
	if from < 0 {
		s.MarkAll(slot)
		return
	}
	for first, end := range s.Marks(from).Runs() {
		s.MakeRoom()
		s.Mark(slot, first, end)
	}
}

// everWritten returns a free slot that marks everything written since day 0, or -1 if there is none.
func (s *Store) everWritten() int {
	if first, _ := s.DayZero(); first != 0 {
		for slot := s.bm.Slots() - 1; slot >= 0; slot-- {
			if !s.super.SlotTaken(slot) {
				return slot
			}
		}
	}
	return -1
}
