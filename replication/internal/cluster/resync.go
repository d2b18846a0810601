package cluster

import (
	"cmp"

	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file decides which resyncs begin in a cluster (rule ResyncOffers). Each node that has data which a peer lacks
// offers a resync by sending its bitmap; peerreport.ShouldResync says when. The peer accepts one offer at a time by
// replying with its own bitmap, and declines the others. Only the target ends what was offered, so both nodes always
// know which resync a packet belongs to.
//
// A peer "trades offers" if it keeps to this exchange, as urbd does and kernel DRBD does not. Day 0 is the generation
// that all new, zeroed disks of a volume share.

// Source describes a peer that might give us a resync.
type Source struct {
	FailedBefore   bool // The last resync from it left blocks out.
	BackingOff     bool // Our disk has failed a write just after a resync had made it UpToDate, so the next resync is delayed.
	Draining       bool // The writes of a former Primary are not yet stable here.
	Stale          bool // It calls its disk UpToDate, but we know that the disk is Outdated.
	Unproven       bool // It calls its disk UpToDate, but we are a Primary with an Inconsistent disk, and don't know yet that it follows us.
	IsDirect       bool // It is a Primary with a good disk of its own.
	AheadOfPrimary bool // Our disk stays UpToDate because it is ahead of what we last heard from our Primary.

	HasOther     bool // Another peer is our source, or is about to be.
	OtherRunning bool // That resync has begun.
	OtherLeads   bool // That peer is a Primary with data.
}

// Declined reports whether we want no resync from the peer (rule ResyncOffers). Only a Primary with its own good disk
// may replace the source that we have.
func (s Source) Declined() bool {
	replacesOther := s.IsDirect && s.OtherRunning && !s.OtherLeads
	prefersOther := s.HasOther && !replacesOther
	failsAgain := s.FailedBefore || s.BackingOff
	return failsAgain || s.Draining || s.Stale || s.Unproven || s.AheadOfPrimary || prefersOther
}

// UnstableSource describes a peer whose data are better than ours, although a resync from it cannot make our disk
// UpToDate.
type UnstableSource struct {
	Outdated bool // The peer's disk is Outdated. Otherwise it follows a Primary that we don't reach.

	IsNeededByRecord bool // Our disk is consistent, and the record relies on its generation.
	HasBetter        bool // Another peer has a disk that is better than Outdated, or is newer than this peer's.
	UndoesResync     bool // Our disk has a part of newer data than the peer's, from a resync that was interrupted.
	HasPassed        bool // We have had one resync from such a source since we lost the Primary.
}

// Accepted reports whether we want a resync from the peer (rule ResyncOffers).
func (s UnstableSource) Accepted() bool {
	switch {
	case s.IsNeededByRecord:
		return false
	case s.Outdated:
		return !s.HasBetter && !s.UndoesResync
	}
	return !s.HasPassed
}

// Offer is the state of the offers between us and one peer. It lasts as long as the connection.
type Offer struct {
	Received bool // The peer's bitmap has arrived, and we have not finished answering it.
	Replied  bool // Our bitmap is on its way in reply.
	Crossed  bool // Both nodes offered a resync at the same time.
	Unsent   bool // Our own offer waits for its bits to be written, so the peer has not got its bitmap.
}

// Bitmap is what a complete bitmap of the peer means.
type Bitmap uint8

// These are the results of Offer.HearBitmap.
const (
	Void     Bitmap = iota // It has crossed our offer, or belongs to a resync that the loss of a disk has ended.
	Accepted               // It is the reply to our offer, so the resync begins.
	Offered                // It is an offer that we have to answer.
)

// HearBitmap takes the peer's bitmap (rule ResyncOffers). ours and theirs are the replication states of both nodes. A
// peer that trades offers is in WFBitMapS while its offer stands; a kernel may send its bitmap in any state.
func (o *Offer) HearBitmap(ours, theirs state.Repl, tradesOffers bool) Bitmap {
	switch {
	case ours == state.WFBitMapS && theirs == state.WFBitMapS:
		o.Crossed = true
		return Void
	case ours == state.WFBitMapS:
		return Accepted
	case tradesOffers && theirs != state.WFBitMapS:
		return Void
	}
	o.Received = true
	return Offered
}

// MayOffer reports whether both nodes are free for an offer of ours (rule ResyncOffers).
func (o *Offer) MayOffer(ours, theirs state.Repl) bool {
	peerIsFree := theirs <= state.Established || theirs == state.WFBitMapT
	return ours == state.Established && peerIsFree && !o.Received
}

// Answer is what we do about the peer's offer.
type Answer uint8

// These are the results of Offer.Answer.
const (
	NoAnswer Answer = iota
	Accept          // We reply with our bitmap, and become the target.
	Decline         // We answer as if the resync had begun and ended.
)

// Answer returns what to do about an offer (rule ResyncOffers). We accept it if we have chosen the peer as our source.
// Kernel DRBD takes a declined offer for a resync that has made us UpToDate, so its offer is declined only when our
// disk is UpToDate.
func (o *Offer) Answer(ours state.Repl, disk state.Disk, tradesOffers bool) Answer {
	switch {
	case !o.Received || o.Replied:
	case ours == state.WFBitMapT:
		return Accept
	case ours == state.Established && (tradesOffers || disk == state.UpToDate):
		return Decline
	}
	return NoAnswer
}

// Extent says which blocks an offer has to name.
type Extent uint8

// Each extent includes the ones before it.
const (
	MarkedBlocks  Extent = iota // Our bitmap reaches back to the peer's generation.
	WrittenBlocks               // The peer has the UUID of day 0, and needs all blocks that were ever written.
	AllBlocks
)

// Target describes the disk to which we offer a resync.
type Target struct {
	Ancestry     *uuid9.Ancestry // Its generation, and that generation's ancestors.
	TradesOffers bool            // It keeps its dirty bits when it moves to a later generation.
	IsDayZero    bool            // It has the UUID of day 0.
	HasSpareSlot bool            // We have a slot that marks all writes since day 0.
	Resumes      bool            // We have offered this very disk all that it lacked, and it is in the middle of a resync.
}

// Lacks returns which blocks the target may lack (rule ResyncOffers). current is our generation, and since is our
// bitmap UUID toward the target, or 0.
func (t Target) Lacks(current, since uint64) Extent {
	switch {
	case uuid.Same(t.Ancestry.Current, current):
		return MarkedBlocks
	case t.IsDayZero && t.Resumes:
		return MarkedBlocks
	case t.IsDayZero && t.HasSpareSlot:
		return WrittenBlocks // All disks of day 0 have one generation, so our bits may be those of an earlier one.
	case t.IsDayZero:
		return AllBlocks
	case uuid.Same(t.Ancestry.Current, since):
		return MarkedBlocks
	case t.TradesOffers && t.Ancestry.Covers(cmp.Or(since, current)):
		return MarkedBlocks
	}
	return AllBlocks
}

// TargetHasEnded reports whether a change of the peer's replication state from was to is ends our resync or our offer
// (rule ResyncOffers). A target that goes Behind only waits for the resync to go on.
func TargetHasEnded(ours, was, is state.Repl) bool {
	wasTarget := was.IsTarget() && was.Syncing()
	return ours.IsSource() && wasTarget && !is.Syncing() && is != state.Behind
}
