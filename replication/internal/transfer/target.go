package transfer

import (
	"math/bits"

	"github.com/urbd/urbd/replication/internal/syncrate"
	"github.com/urbd/urbd/replication/unit"
)

// This file has the target of a resync, which drives it: the target chooses which blocks to request next, and how many
// at a time. It walks through the bitmap in passes, and makes another pass if bits were set behind its position. The
// source may answer a large request by splitting it into pieces with data and pieces with zeroes, which the target then
// requests one by one. The rate is set once in each tick of 100 ms, by DRBD's controller if the configuration names a
// rate, and otherwise automatically.

type target struct {
	pausesUntil int64 // No pass begins before this time.
	pos         unit.Bit
	again       bool    // Bits were set or left behind pos, so another pass is needed.
	pieces      []piece // The ranges that the source has split, which are requested next.
	byChecksum  bool
	written     uint64 // How many answers have been written.
	isThrough   bool   // In a cluster: nothing is left to ask for.

	// Some bits are not on disk. Either the resync's writes go through the activity log, or the bitmap must be written
	// before the next block.
	logged, unsaved bool

	isAutomatic bool            // urbd chooses the speed in this tick.
	window      syncrate.Window // It limits the requests in flight of an automatic resync.
	zeroes      unit.Sector     // It grows with answers of zeroes, and shrinks with data.
}

// piece is a part of a range that the source has split.
type piece struct {
	Span
	isZero bool
}

// Enter makes us the target. Nothing may be written until Entered has been called for this resync.
func (s *Resync) Enter() { s.isActive, s.entering = false, s }

// IsEntering reports whether our state as a target is not on disk yet.
func (s *Resync) IsEntering() bool { return s.entering != nil }

// Entered notes that the target state is stable which an earlier call of Enter asked for. s is the present resync, and
// the argument is the resync on which Enter was called. Entered returns false if a later resync has called Enter since,
// and still waits for its own state to be stored.
func (s *Resync) Entered(which *Resync) bool {
	if s.entering != which {
		return false
	}
	s.entering = nil
	return true
}

// Activate lets a target begin to ask.
func (s *Resync) Activate(now int64) {
	if s.hasEnded || s.IsEntering() {
		panic("transfer: a resync is activated after its end, or before its state is stored")
	}
	s.isActive, s.nextTick = true, now
}

// IsByChecksum reports whether blocks are requested by their checksums.
func (s *Resync) IsByChecksum() bool { return s.target.byChecksum }

// This part chooses the blocks.

// Run is where the next request begins.
type Run struct {
	First, Limit unit.Bit // The request ends at Limit at the latest.
	IsZero       bool     // The source has just found zeroes there.
}

// Seek finds the next dirty block of this pass. The pieces of split ranges go first. nextSet returns the first set bit
// from a bit on, or all if there is none. The caller says with Pass how far it has gone.
func (s *Resync) Seek(nextSet func(from unit.Bit) unit.Bit, all unit.Bit) (r Run, found bool) {
	s.mustBeActive()
	t := &s.target
	for ; len(t.pieces) > 0; t.pieces = t.pieces[1:] {
		x := &t.pieces[0]
		from, limit := unit.BitsFor(x.From), min(unit.BitsFor(x.End), all)
		if first := nextSet(min(from, all)); first < limit {
			return Run{first, limit, x.isZero}, true
		}
	}
	first := nextSet(t.pos)
	return Run{First: first, Limit: all}, first < all
}

// Pass moves the position to end, which lies in the run that Seek has found.
func (s *Resync) Pass(end unit.Bit) {
	if t := &s.target; len(t.pieces) > 0 {
		t.pieces[0].From = end.Sector()
	} else {
		t.pos = end
	}
}

// ComeBack notes that a block which this pass may have left behind is still dirty.
func (s *Resync) ComeBack() { s.target.again = true }

// pauseAfterBadBlock is the pause before a pass that asks again for a block which the source could not read.
const pauseAfterBadBlock = 1e9

// SourceCannotRead notes that the source could not read a block, so that a later pass asks for it again.
func (s *Resync) SourceCannotRead(now int64) {
	s.target.again, s.target.pausesUntil = true, now+pauseAfterBadBlock
}

// BeginPass begins another pass if one is due, and reports whether it did.
func (s *Resync) BeginPass(now int64) bool {
	t := &s.target
	if !t.again || now < t.pausesUntil {
		return false
	}
	t.again, t.pos = false, 0
	return true
}

// Asked counts a request against the credit of the tick.
func (s *Resync) Asked(n unit.Sector) {
	s.mustBeActive()
	s.credit -= int64(n)
}

// Split takes the source's advice to ask for a range in parts of step sectors. filled has a bit for each part with data.
func (s *Resync) Split(r Span, step unit.Sector, filled uint64) {
	for from := r.From; from < r.End; {
		isZero := filled&1 == 0
		run := bits.TrailingZeros64(^filled)
		if isZero {
			run = bits.TrailingZeros64(filled)
		}
		end := min(from+unit.Sector(run)*step, r.End)
		s.target.pieces = append(s.target.pieces, piece{Span{from, end}, isZero})
		from, filled = end, filled>>run
	}
	s.credit += int64(r.End - r.From) // The parts count toward the rate.
}

// zeroesForMore is how many sectors of zeroes make the target expect more of them.
const zeroesForMore = 1 << 20 / unit.SectorSize

// GotBlocks keeps track of whether the source has mostly zeroes where the resync stands.
func (s *Resync) GotBlocks(n unit.Sector, areZero bool) {
	s.Arrived(n)
	if t := &s.target; areZero {
		t.zeroes = min(t.zeroes+n, 2*zeroesForMore)
	} else {
		t.zeroes -= min(t.zeroes, 4*n)
	}
}

// ExpectsZeroes reports whether the next range of the pass probably has no data.
func (s *Resync) ExpectsZeroes() bool {
	return len(s.target.pieces) == 0 && s.target.zeroes >= zeroesForMore
}

// BlockWritten counts an answer that our disk has written.
func (s *Resync) BlockWritten() { s.target.written++ }

// Written returns how many answers our disk has written.
func (s *Resync) Written() uint64 { return s.target.written }

// NothingLeft notes that the target of a cluster has nothing left to ask for, and reports whether that is new.
func (s *Resync) NothingLeft() (isNews bool) {
	isNews, s.target.isThrough = !s.target.isThrough, true
	return isNews
}

// MoreLeft undoes NothingLeft.
func (s *Resync) MoreLeft() { s.target.isThrough = false }

// IsThrough reports whether NothingLeft holds.
func (s *Resync) IsThrough() bool { return s.target.isThrough }

// This part tracks the bits of a target that are not on its disk yet. They matter because the source clears its own
// bits at our ack, and our disk's cache may still lose the block.

// MarkedInMemory notes that bits were set only in memory. The bitmap must be written before the next block.
func (s *Resync) MarkedInMemory() { s.target.unsaved = true }

// MarkedByPrimary notes that bits were set in memory which the activity log can cover, as long as there is a Primary.
func (s *Resync) MarkedByPrimary() { s.target.logged = true }

// HasUnstoredMarks reports whether there are bits of either kind.
func (s *Resync) HasUnstoredMarks() bool { return s.target.logged || s.target.unsaved }

// CoverMarks is called before a block is written. It says whether the caller has to write the bitmap first, and whether
// the block has to go through the activity log.
func (s *Resync) CoverMarks(hasPrimary bool) (mustSave, mustLog bool) {
	t := &s.target
	mustSave, mustLog = t.unsaved || t.logged && !hasPrimary, t.logged && hasPrimary
	t.unsaved, t.logged = false, mustLog
	return mustSave, mustLog
}

// This part paces the requests.

// TickAsSource begins a tick of a source, which only measures its speed.
func (s *Resync) TickAsSource(now int64, bits uint64) { s.tick(now, bits) }

// TickControlled begins a tick of a target whose configuration names a rate.
func (s *Resync) TickControlled(now int64, bits uint64, c *Control) {
	s.tick(now, bits)
	s.target.isAutomatic = false
	s.control(c)
}

// TickAutomatic begins a tick of any other target. A new request is then made whenever one ends, within a window of at
// most so many requests that follows the link and the disks. limit is in KiB/s, or 0.
func (s *Resync) TickAutomatic(now int64, bits uint64, maxRequests int, limit uint32) {
	s.tick(now, bits)
	s.target.isAutomatic = true
	s.target.window.Tick(now, maxRequests)
	s.allow(limit)
}

// IsAutomatic reports whether urbd chooses the speed in this tick.
func (s *Resync) IsAutomatic() bool { return s.target.isAutomatic }

// Window returns how many requests an automatic resync may have in flight. The gentle window keeps about one queued.
func (s *Resync) Window(isGentle bool) int {
	if isGentle {
		return s.target.window.Gentle()
	}
	return s.target.window.Size()
}

// HasReached reports whether this tick's answers, together with the sectors that are asked for, reach a rate in KiB/s.
func (s *Resync) HasReached(rate uint32, asked uint64) bool {
	return int64(s.arrived+asked) >= syncrate.PerTick(rate)
}

// RequestTook tells the window how long a successful request has taken.
func (s *Resync) RequestTook(ns int64) { s.target.window.Done(ns) }

// Refused keeps an automatic resync from asking again within this tick for what the source has just refused.
func (s *Resync) Refused() {
	if s.target.isAutomatic {
		s.credit = min(s.credit, 0)
	}
}
