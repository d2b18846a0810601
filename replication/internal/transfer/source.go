package transfer

import (
	"slices"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file has what the source of a resync remembers in order to tell the target's current messages from stale ones.
// The target requests blocks, the source sends them, and the target's ack clears the source's bits. But bits may be set
// again while a block is in flight, and the acks, refusals and states of an earlier resync may arrive late. The core
// notes such events here, and asks before it clears a bit or ends the resync. The last part decides when application
// writes are withheld from the target.
//
// To offer a resync is to send the peer our bitmap. A single pass is a resync whose target gets none of the Primary's
// writes, so each marked block is copied once while new bits keep being set.

type source struct {
	offeredAt int64 // When we last offered a resync to an urbd peer in a cluster.
	isMarked  bool  // Bits were set since our last offer, so an ack may be older than the bit that it would clear.

	wasAsked      bool       // The target has asked for a block.
	said          state.Disk // The disk state with which the target has ended the resync. It is Diskless until then.
	hasFinished   bool       // We have ended the resync as its source.
	oldRefusals   bool       // Refusals that belong to an earlier resync may still arrive.
	lacks         Span       // A range that covers all writes which failed on our disk, but which the target has.
	hasLostWriter bool       // A third node was Primary, and was lost before it said which nodes have its last writes.
	missedWrite   bool       // The target has missed a write, so its checksums may be older than our bits.
	unchanged     []Span     // In a single pass, the unacknowledged requests in whose range no bit has been set since they arrived.
	withheld      withheld
}

// Offered notes that we have offered the peer the next resync, with all bits that are set now.
func (s *Resync) Offered() { s.source.isMarked = false }

// OfferedAt is like Offered, and also notes the time. It is used toward an urbd peer in a cluster, where the ack of a
// write from before the offer may belong to an earlier resync, and to a disk that the peer no longer has.
func (s *Resync) OfferedAt(now int64) { s.source.isMarked, s.source.offeredAt = false, now }

// IsAfterOffer reports whether a write that started at the given time is newer than the last call of OfferedAt.
func (s *Resync) IsAfterOffer(start int64) bool { return start >= s.source.offeredAt }

// This part tracks the target until it ends the resync.

// TargetAsked notes that the target has asked for a block. The first request cancels an earlier TargetEnded: requests
// and states arrive in order on one stream, so that end belonged to the previous resync.
func (s *Resync) TargetAsked() {
	if src := &s.source; !src.wasAsked {
		src.wasAsked, src.said = true, state.Diskless
	}
}

// WasAsked reports whether the target has asked for a block.
func (s *Resync) WasAsked() bool { return s.source.wasAsked }

// TargetEnded notes the disk state with which the target has ended the resync, once all its acks have arrived.
func (s *Resync) TargetEnded(disk state.Disk) { s.source.said = disk }

// TargetsEnd returns the disk state from TargetEnded, or Diskless.
func (s *Resync) TargetsEnd() state.Disk { return s.source.said }

// TargetHasAll notes that the target has become UpToDate, in a resource of two nodes that is no cluster. If the target
// has asked for a block in this resync, the blocks that we counted as failed belonged to an earlier one.
func (s *Resync) TargetHasAll() {
	if s.source.wasAsked {
		s.failed = 0
	}
}

// AwaitOldRefusals keeps refusals from counting as failures until OldRefusalsArrived. It is for a resync that begins
// while blocks of an earlier one are unacknowledged. The target refused those blocks when it lost its disk. The refusals
// travel on the control stream, so they may arrive after the target's new bitmap. If a block really fails meanwhile, the
// target reports that at the end.
func (s *Resync) AwaitOldRefusals() { s.source.oldRefusals = true }

// OldRefusalsArrived is called when a ping has been answered, because all old refusals precede that answer.
func (s *Resync) OldRefusalsArrived() { s.source.oldRefusals = false }

// TargetRefused counts a range that the target could not write.
func (s *Resync) TargetRefused(r Span) {
	if !s.source.oldRefusals {
		s.Fail(r)
	}
}

// This part says whether an ack may clear bits.

// OwnWriteFailed notes that our disk has failed a write that the target has.
func (s *Resync) OwnWriteFailed(r Span) {
	if lacks := s.source.lacks; lacks.End != 0 {
		r = Span{min(lacks.From, r.From), max(lacks.End, r.End)}
	}
	s.source.lacks = r
}

// Lacks returns a range that covers all writes of OwnWriteFailed. It is zero if there were none.
func (s *Resync) Lacks() Span { return s.source.lacks }

// TargetMissedWrite notes that the target has missed a write of ours.
func (s *Resync) TargetMissedWrite() { s.source.missedWrite = true }

// MayTrustChecksums reports whether the target's checksums are no older than our bits.
func (s *Resync) MayTrustChecksums() bool { return !s.source.missedWrite }

// WriterLost notes that we have lost a Primary before it said which nodes have its last writes.
func (s *Resync) WriterLost() { s.source.hasLostWriter = true }

// HasLostWriter reports whether WriterLost was called during this resync.
func (s *Resync) HasLostWriter() bool { return s.source.hasLostWriter }

// TargetMissedThirdWrite notes that bits were set for a third node's write, and that the target is told of them. From
// now on only the target knows what it lacks.
func (s *Resync) TargetMissedThirdWrite() { s.source.isMarked = true }

// MarkedFor notes that bits were set in a range, which the acks of earlier requests must not clear.
func (s *Resync) MarkedFor(r Span) {
	s.source.isMarked = true
	s.source.unwatch(r)
}

// Watch notes a request of a single pass. The Primary keeps writing during such a pass, so we have to know for each
// request whether its ack may clear our bits.
func (s *Resync) Watch(r Span) {
	s.source.unwatch(r) // An earlier request for the range was refused or split.
	s.source.unchanged = append(s.source.unchanged, r)
}

func (src *source) unwatch(r Span) { src.unchanged = slices.DeleteFunc(src.unchanged, r.overlaps) }

// TakeAck handles the target's ack that a range is equal to ours, and reports whether a bit in that range may be newer
// than the ack.
func (s *Resync) TakeAck(r Span) (mayBeStale bool) {
	mayBeStale = s.source.isMarked && !slices.Contains(s.source.unchanged, r)
	s.source.unwatch(r)
	return mayBeStale
}

// This part implements the option resync-without-replication. While much of a resync is left, a Primary does not send
// its writes to the target, and only tells the target which blocks it has written. The next pass then transfers each
// such block once, however often it was written.

// fewBlocks is the number of blocks left at which writes are sent to the target again.
const fewBlocks = 128

type withheld struct {
	on         bool
	isStuck    bool        // The last pass did not halve the dirty bits.
	served     []Span      // The requests that the target has not acknowledged yet.
	last       unit.Sector // The first sector of the last request.
	comesAgain unit.Sector // How much the target will request again because we have split its requests.
	pass       uint64      // The bits that were left when this pass began.
}

// BeginWithholding starts to withhold writes, if the number of dirty bits is large.
func (s *Resync) BeginWithholding(bits uint64) {
	if bits > fewBlocks {
		s.source.withheld = withheld{on: true, pass: bits}
	}
}

// IsWithholding reports whether writes are kept from the target.
func (s *Resync) IsWithholding() bool { return s.source.withheld.on }

// IsServing reports whether a range overlaps a request in flight. A write there is sent after all, because the target is
// about to mark those blocks in sync.
func (s *Resync) IsServing(r Span) bool {
	return slices.ContainsFunc(s.source.withheld.served, r.overlaps)
}

// Serve notes a request of the target. bits is the number of dirty bits that are left.
func (s *Resync) Serve(r Span, bits uint64) {
	w := &s.source.withheld
	if !w.on {
		return
	}
	switch {
	case r.From > w.last || r.From == w.last && w.comesAgain == 0:
		w.last = r.From
	case w.comesAgain > 0: // The parts of a split range begin no new pass.
		w.comesAgain -= min(w.comesAgain, r.End-r.From)
	default:
		w.last, w.isStuck, w.pass = r.From, bits > w.pass/2, bits
	}
	w.served = append(w.served, r)
}

// Served notes that the target has acknowledged the answer to a request.
func (s *Resync) Served(from unit.Sector) {
	w := &s.source.withheld
	if i := slices.IndexFunc(w.served, func(r Span) bool { return r.From == from }); i >= 0 {
		w.served = slices.Delete(w.served, i, i+1)
	}
}

// ServedBySplit notes that we have told the target to ask for a range in parts.
func (s *Resync) ServedBySplit(r Span) {
	s.source.withheld.comesAgain += r.End - r.From
	s.Served(r.From)
}

// ReviewWithholding ends the withholding when it no longer helps or is no longer allowed, and reports whether it did.
func (s *Resync) ReviewWithholding(bits uint64, isAllowed bool) (hasEnded bool) {
	w := &s.source.withheld
	hasEnded = w.on && (w.isStuck || bits <= fewBlocks || s.failed > 0 || !isAllowed)
	if hasEnded {
		*w = withheld{}
	}
	return hasEnded
}
