package store

import (
	"slices"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
)

// This file changes the size of the bitmap, and moves the meta data to another location.

// Resize is a change of the volume's size.
type Resize struct {
	From, To unit.Sector
	IsClean  bool // New space needs no resync, so it gets no bits.
}

// DeviceMeasured gives the Store memory for a larger bitmap, after the size of the backing device was read again.
func (s *Store) DeviceMeasured(spare []uint64) { s.spare = spare }

// MayStayClear reports whether the bitmap of a new disk may begin without a set bit. DRBD sets them all at
// the first attach, which means writing gigabytes for a large volume. No data depend on those bits:
// the first resync of a disk that was just created is a full one, and sets all bits itself.
func (s *Store) MayStayClear() bool {
	return s.super.EffectiveSize == 0 && uuid.Same(s.super.CurrentUUID, uuid.JustCreated) && s.bm.GrowsIntoZeroes()
}

// Resize gives the bitmap its new size, and writes it. After that the superblock in memory takes the size, and the
// callback then runs, which has to call Sync.
//
// If the volume shrinks, the size is stored first, because the bitmap's last page loses bits that the old size needs.
// keepsSuperblock forbids that early write: after a crash without an activity log, the old superblock has to stay until
// the bits are stored.
func (s *Store) Resize(r Resize, keepsSuperblock bool, then func(ok bool)) {
	s.mustBeOpen()
	s.forgetPages()
	s.resizeBitmap(r)
	s.markOldLastBlock(r)
	s.findings.Truncate(r.To)
	if r.To < min(r.From, s.super.EffectiveSize) && !keepsSuperblock {
		s.super.EffectiveSize = r.To
		s.syncBeforeBitmap()
	}
	s.WriteBitmap(func(ok bool) {
		if ok {
			s.super.EffectiveSize = r.To
		}
		then(ok)
	})
}

// resizeBitmap uses the spare memory if that is large enough. As a rule a bitmap grows only once, at the first attach.
func (s *Store) resizeBitmap(r Resize) {
	var words []uint64
	bits := unit.BitsFor(r.To)
	if n := bitmap.WordsFor(bits, s.bm.Slots()); n != 0 && n <= len(s.spare) {
		words, s.spare = s.spare[:n], nil
	}
	s.bm.Resize(bits, words, !r.IsClean)
}

// markOldLastBlock marks the block in which the volume ended, if the growth adds sectors to that block.
func (s *Store) markOldLastBlock(r Resize) {
	if r.IsClean || r.To <= r.From || r.From%unit.SectorsPerBit == 0 {
		return
	}
	for slot := range s.bm.Slots() {
		s.bm.MakeRoom()
		s.bm.Set(slot, unit.BitOf(r.From), unit.BitsFor(r.From))
	}
}

// This part moves the meta data. The new place may overlap the old one, and the node may crash at any write. The
// superblock is written to the new place first, with flags that declare the bitmap and the activity log void. After a
// crash before these two are written, the next attach marks all blocks in all slots. Of the old meta data only the
// superblock is erased; later writes overwrite the rest.

// move is how far a move has got.
type move struct {
	isWanted bool // It is true from BeginMove until the bitmap is complete at the new location.
	stage    moveStage
	oldSuper uint64 // The byte at which the superblock was before the move.
}

type moveStage uint8

const (
	notMoving        moveStage = iota
	locationUnstored           // The Store has the new layout, but the superblock on disk still has the old one.
	bitmapVoid                 // The superblock on disk has the new layout, and declares the bitmap void.
)

// Location is where the meta data move to.
type Location struct {
	Layout     md.Layout
	Ring       actlog.Ring
	Spare      []uint64 // Memory for a larger bitmap.
	LogExtents uint32
}

// BeginMove announces a move. The caller stops all writes, and calls SwitchLocation when the log and the queue are idle.
func (s *Store) BeginMove() { s.move.isWanted = true }

// IsMoving reports whether a move has been announced, and has not ended.
func (s *Store) IsMoving() bool { return s.move.isWanted }

// GiveUpMove ends a move whose disk has failed.
func (s *Store) GiveUpMove() { s.move.isWanted = false }

// SwitchLocation takes the new layout and size, and has the new superblock written and then the old one erased. Both go
// before the jobs that are queued already, because those are going to write to the new place. The caller follows with
// FollowState and FillLocation.
func (s *Store) SwitchLocation(to Location, r Resize) {
	s.mustBeOpen()
	if s.IsWriting() {
		panic("store: the meta data move while their I/O is in flight")
	}
	s.move.stage, s.move.oldSuper = locationUnstored, s.layout.Superblock
	named := func(ok bool) {
		if ok {
			s.move.stage = bitmapVoid
		}
	}
	s.queue.jobs = slices.Insert(s.queue.jobs, 0, job{superblock, named}, job{erase, nil})
	s.layout, s.spare, s.super.Ring, s.super.EffectiveSize = to.Layout, to.Spare, to.Ring, r.To
	s.super.SetLayout(to.Layout)
	s.newLog(to.LogExtents)
	if unit.BitsFor(r.To) != s.bm.Bits() {
		s.resizeBitmap(r)
	}
	s.markOldLastBlock(r)
	s.bm.MarkAllDirty()
}

// FillLocation writes a fresh activity log and the whole bitmap to the new location, ends the move, and runs the
// callback then. The next superblock declares both valid again.
func (s *Store) FillLocation(then func(ok bool)) {
	s.add(job{freshLog, nil})
	s.WriteBitmap(func(ok bool) {
		s.move.isWanted = false
		if ok {
			s.move = move{}
		}
		then(ok)
	})
}

// eraseOldSuperblock keeps the old superblock from being found again, for example if the growth of the device is taken
// back. After a shrink the old place lies beyond the end of the device, and is left alone.
func (s *Store) eraseOldSuperblock() {
	if old := s.move.oldSuper; old < s.layout.Superblock {
		clear(s.queue.page(pageSuper))
		s.write(old, pageSuper)
	}
}
