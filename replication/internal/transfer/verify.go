package transfer

import "github.com/urbd/urbd/replication/unit"

// This file has an online verify, which compares the digests of our blocks with those of a peer. The node that started
// it is in the state VerifyS, and asks for the blocks in order. The other node is in VerifyT, and counts the requests.
// A request is open until its result is known. ranges.go lets VerifyS compare many blocks with one request.

// Verify is one online verify of a volume with a peer.
type Verify struct {
	Lifetime
	pace
	ranges
	isTarget   bool
	peerJoined bool // In a cluster, the peer has said since the start that it takes part.
	// VerifyT: the first request has told where the verify begins. A P_STATE that arrives before that may be
	// older than the verify.
	hasBegun    bool
	isFinishing bool // The last ping is under way.

	start, stop unit.Sector // VerifyS ends before stop.
	pos         unit.Sector // VerifyS: the next block to ask for.
	left        uint64      // Blocks up to the end of the volume that have no result yet.
	open        int         // Requests that have no result yet.
	openSectors unit.Sector // The sectors of those requests.
	isHeld      bool        // The newest request, whose index is held, waits for a write.
	held        uint32

	skipped  uint64 // Sectors that could not be compared.
	found    uint64 // Blocks that differ.
	isMarked bool   // The bitmap has some of those blocks, and no resync has been offered since.
	run      Span   // The last run of differing blocks, which has not been reported yet.
	told     int    // How many ranges the third nodes have been told of.

	next Span // What the next verify is to cover. From is DRBD's ov_start_sector.
}

// NoVerify returns the Verify of a peer device that has had none. It has ended.
func NoVerify() *Verify { return &Verify{hasEnded: true} }

// NextStart returns where the next verify begins by default: where this one was stopped, or at 0.
func (v *Verify) NextStart() unit.Sector { return v.next.From }

// PlanNext notes what an administrator wants the next verify to cover, in a volume of so many blocks. That is at least
// one block, because the peer does not accept the end of a verify that has not begun.
func (v *Verify) PlanNext(r Span, blocks unit.Bit) {
	from := min(unit.BitOf(r.From), blocks-1).Sector()
	v.next = Span{from, max(r.End, from+1)}
}

// StartVerify returns a new verify of a volume of so many blocks. VerifyS covers what was planned on the one before it.
func StartVerify(before *Verify, isTarget bool, blocks unit.Bit, now int64) *Verify {
	before.mustHaveEnded()
	v := &Verify{isActive: true, isTarget: isTarget, stop: before.next.End, next: before.next}
	if !isTarget {
		v.pos = before.next.From
	}
	v.countFrom(v.pos, blocks, now)
	return v
}

// countFrom mirrors set_ov_position.
func (v *Verify) countFrom(at unit.Sector, blocks unit.Bit, now int64) {
	v.start, v.left = at, uint64(blocks-unit.BitOf(at))
	v.pace = newPace(v.left, now)
}

// End ends the verify, and notes where the next one would go on. That is no later than firstOpen, the lowest sector that
// waits for its result, because results do not come in order.
func (v *Verify) End(blocks unit.Bit, firstOpen unit.Sector) {
	v.Lifetime, v.open, v.openSectors, v.next = Lifetime{hasEnded: true}, 0, 0, Span{End: v.stop}
	for _, r := range v.toRecheck {
		firstOpen = min(firstOpen, r.From)
	}
	if left := unit.Bit(v.left); left > 0 && left <= blocks {
		v.next.From = min((blocks - left).Sector(), firstOpen)
	}
	v.toRecheck = nil
}

// This part is VerifyS.

// StopAt moves the end of a running verify, but not behind a block that has been asked for.
func (v *Verify) StopAt(stop unit.Sector) { v.stop = max(stop, v.pos) }

// Tick begins a tick.
func (v *Verify) Tick(now int64, c *Control) {
	v.tick(now, v.left)
	v.control(c)
}

// HasMore reports whether a block is left to ask for in a volume of that size.
func (v *Verify) HasMore(size unit.Sector) bool {
	return v.pos < min(v.stop, size) || len(v.toRecheck) > 0
}

// Ask returns the next blocks, and counts them as open. They are at most so many sectors, but at least one block.
func (v *Verify) Ask(size, most unit.Sector) (r Span) {
	v.mustBeActive()
	if len(v.toRecheck) > 0 {
		r = v.nextRecheck()
	} else {
		most = min(most, unit.Sector(max(v.credit, 0)), unit.BitsFor(min(v.stop, size)).Sector()-v.pos)
		r.From = v.pos
		v.pos += max(unit.BitOf(most), 1).Sector()
		r.End = min(v.pos, size)
	}
	v.open++
	v.openSectors += r.End - r.From
	v.credit -= int64(r.End - r.From)
	return r
}

// Hold notes that the newest request, which has the caller's index, has to wait for a write. No later request may pass
// it.
func (v *Verify) Hold(index uint32) { v.isHeld, v.held = true, index }

// Held returns the request that waits, if there is one.
func (v *Verify) Held() (index uint32, isHeld bool) { return v.held, v.isHeld }

// Release notes that no request waits any more.
func (v *Verify) Release() { v.isHeld = false }

// This part is VerifyT.

// PeerAsked counts a request of the peer as open. The first one tells where the verify begins.
func (v *Verify) PeerAsked(r Span, blocks unit.Bit, now int64) {
	v.mustBeActive()
	if !v.hasBegun {
		v.hasBegun = true
		v.countFrom(r.From, blocks, now)
	}
	v.speed.Mark(now, v.left)
	v.open++
	v.openSectors += r.End - r.From
}

// HasBegun reports whether the peer's first request has come.
func (v *Verify) HasBegun() bool { return v.hasBegun }

// This part takes the results.

// Open returns how many sectors have been asked for, and have no result.
func (v *Verify) Open() unit.Sector { return v.openSectors }

// Done counts the blocks of an open request that has its result.
func (v *Verify) Done(r Span) {
	v.close(r)
	v.left -= min(v.left, r.blocks())
}

func (v *Verify) close(r Span) {
	if v.open == 0 {
		panic("transfer: a result for a block that is not open")
	}
	v.open--
	v.openSectors -= r.End - r.From
}

// Skip counts a block that could not be compared.
func (v *Verify) Skip(r Span) { v.skipped += uint64(r.End - r.From) }

// Differs counts a block that differs, and collects adjacent ones into a run. It returns the run before it if the block
// does not continue that one. isMarked says that the block has got a bit. Mirrors ov_out_of_sync_print.
func (v *Verify) Differs(r Span, isMarked bool) (ended Span) {
	v.found++
	v.isMarked = v.isMarked || isMarked
	if v.run.End > 0 && r.From == v.run.End {
		v.run.End = r.End
		return Span{}
	}
	ended, v.run = v.run, r
	return ended
}

// Agrees notes that the blocks of r are equal, and returns the run of differing blocks that this ends, or zero. A
// single block ends only the run that it follows. A larger range ends any run, because the range just behind the run
// may have had its result first.
func (v *Verify) Agrees(r Span) (ended Span) {
	if r.From != v.run.End && r.blocks() == 1 {
		return Span{}
	}
	return v.EndRun()
}

// EndRun returns the run of differences that has not been returned yet, or zero.
func (v *Verify) EndRun() (ended Span) {
	ended, v.run = v.run, Span{}
	return ended
}

// maxToldRanges limits the ranges that third nodes are told of. A superblock has room for fewer anyway.
const maxToldRanges = 256

// CountTold counts a range that the third nodes are about to be told of. It returns false if that would be too many.
func (v *Verify) CountTold() bool {
	v.told++
	return v.told <= maxToldRanges
}

// HasMarked reports whether the bitmap has blocks that this verify has found, and no resync has been offered since.
func (v *Verify) HasMarked() bool { return v.isMarked }

// ResyncOffered notes that either node has offered a resync.
func (v *Verify) ResyncOffered() { v.isMarked = false }

// This part ends a verify.

// PeerJoined notes that the peer has said that it takes part.
func (v *Verify) PeerJoined() { v.peerJoined = true }

// IsLeftByPeer is called when the peer no longer takes part. It reports whether the peer has left a verify that was not
// over.
func (v *Verify) IsLeftByPeer() bool { return v.peerJoined && !v.isFinishing }

// IsComplete reports whether all blocks have their results. On VerifyT it never becomes true if VerifyS stops before
// the end of the volume.
func (v *Verify) IsComplete(size unit.Sector) bool {
	if v.isTarget {
		return v.isActive && v.open == 0 && v.hasBegun && v.left == 0
	}
	return v.isActive && v.open == 0 && !v.HasMore(size)
}

// IsThrough reports whether we were VerifyS, and every block up to the stop sector has had its result. Unlike IsComplete,
// it still holds after the end.
func (v *Verify) IsThrough() bool { return !v.isTarget && v.isFinishing }

// BeginFinishing notes that the last ping is sent. It returns false if that has been done already.
func (v *Verify) BeginFinishing() (isFirst bool) {
	isFirst, v.isFinishing = !v.isFinishing, true
	return isFirst
}

// IsFinishing reports whether the last ping is under way.
func (v *Verify) IsFinishing() bool { return v.isFinishing }

// Result is how far a verify has got.
type Result struct {
	Progress
	Start, Stop, Position unit.Sector // VerifyT knows only the first.
	Left, Found           uint64      // In blocks.
	Skipped               uint64      // In sectors.
}

// Result returns the figures of the verify.
func (v *Verify) Result(now int64) Result {
	return Result{v.progress(now, v.left), v.start, v.stop, v.pos, v.left, v.found, v.skipped}
}
