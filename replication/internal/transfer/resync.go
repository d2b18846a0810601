package transfer

import (
	"fmt"

	"github.com/urbd/urbd/replication/unit"
)

// This file has the beginning, the pauses and the end of a resync, on either side.

// Resync is one resynchronisation of a volume with a peer.
type Resync struct {
	Lifetime
	// entering is the resync that has made us a target, while that state is not stored yet. It may be this resync or an
	// earlier one.
	entering    *Resync
	isFinishing bool // The last ping, or in a cluster the last flush, is under way.
	isStoring   bool // The resync has ended, and what it has brought about is being made stable.

	pace
	failed, equal    uint64 // Blocks that could not be synchronised, and blocks whose checksums were equal.
	pausedAt, paused int64

	target target
	source source
}

// NoResync returns the Resync of a peer device that has had none. It has ended.
func NoResync() *Resync { return &Resync{hasEnded: true} }

// Start describes a resync that begins.
type Start struct {
	Now        int64
	Blocks     uint64 // How many bits are set.
	ByChecksum bool   // We are the target, and ask for blocks by their checksums.
	IsOffered  bool   // We are the source, and the resync follows our last offer.
}

// StartResync returns a new, active resync. It takes over three things from the previous one: a state that is not
// stored yet, the time of the last offer, and whether bits have been set since that offer. The last matters because the
// target may have stored its bitmap before it heard of those bits.
func StartResync(before *Resync, st Start) *Resync {
	before.mustHaveEnded()
	return &Resync{isActive: true, entering: before.entering, pace: newPace(st.Blocks, st.Now),
		target: target{byChecksum: st.ByChecksum},
		source: source{offeredAt: before.source.offeredAt, isMarked: before.source.isMarked && st.IsOffered}}
}

// End ends the resync. It may be called again.
func (s *Resync) End() { s.Lifetime, s.isFinishing = Lifetime{hasEnded: true}, false }

// Pause notes that the resync is paused.
func (s *Resync) Pause(now int64) { s.pausedAt = now }

// Continue ends a pause, if there was one. The target begins a new pass.
func (s *Resync) Continue(now int64) {
	if s.pausedAt != 0 {
		s.paused += now - s.pausedAt
		s.pausedAt, s.nextTick, s.target.pos = 0, now, 0
	}
}

// Fail counts the blocks of a range that could not be synchronised.
func (s *Resync) Fail(r Span) { s.failed += r.blocks() }

// Failed returns how many blocks have failed.
func (s *Resync) Failed() uint64 { return s.failed }

// HasBlocksLeft reports whether the given number of set bits exceeds the number of blocks that have failed.
func (s *Resync) HasBlocksLeft(bits uint64) bool { return bits > s.failed }

// FoundEqual counts the blocks of a range whose checksums were equal.
func (s *Resync) FoundEqual(r Span) { s.equal += r.blocks() }

// Progress returns the statistics of the resync. bits is the number of bits that are still set.
func (s *Resync) Progress(now int64, bits uint64) Progress {
	p := s.progress(now, bits-min(bits, s.failed))
	p.Failed, p.Equal, p.Paused = s.failed, s.equal, s.paused
	return p
}

// BeginFinishing notes that the last ping or flush is under way, after which the resync may end.
func (s *Resync) BeginFinishing() { s.isFinishing = true }

// EndFinishing notes that the last ping or flush has been answered.
func (s *Resync) EndFinishing() { s.isFinishing = false }

// MayFinish reports whether the resync is active, and no last ping or flush is under way.
func (s *Resync) MayFinish() bool { return s.isActive && !s.isFinishing }

// BeginStoringEnd notes that the resync has succeeded, and that this is not stable yet. On a target the blocks are
// being flushed, and on a source the superblock is being written.
func (s *Resync) BeginStoringEnd(asSource bool) { s.isStoring, s.source.hasFinished = true, asSource }

// EndStored notes that the end of the resync is stable.
func (s *Resync) EndStored() { s.isStoring = false }

// IsStoringEnd reports whether the end of the resync is being stored on the given side.
func (s *Resync) IsStoringEnd(asSource bool) bool {
	return s.isStoring && s.source.hasFinished == asSource
}

// String describes the resync, for the report on a core that is stuck.
func (s *Resync) String() string {
	return fmt.Sprintf("active %v finishing %v pos %d again %v failed %d credit %d", s.isActive, s.isFinishing, s.target.pos,
		s.target.again, s.failed, s.credit)
}

// Marked notes that bits were set from first on while the resync runs. A target has to come back for those behind it.
func (s *Resync) Marked(first unit.Bit) { s.target.again = s.target.again || first < s.target.pos }
