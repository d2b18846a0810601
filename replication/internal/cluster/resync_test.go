package cluster

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
)

const established = state.Established

// Rule ResyncOffers says when a node declines a source.
func TestDeclined(t *testing.T) {
	for source, want := range map[Source]bool{
		{}:                                   false,
		{FailedBefore: true, IsDirect: true}: true,
		{BackingOff: true, IsDirect: true}:   true,
		{Draining: true}:                     true,
		{Stale: true}:                        true,
		{Unproven: true}:                     true,
		{AheadOfPrimary: true}:               true,
		{HasOther: true, OtherRunning: true}: true,
		{HasOther: true, IsDirect: true}:     true,
		{HasOther: true, OtherRunning: true, IsDirect: true}:                   false,
		{HasOther: true, OtherRunning: true, IsDirect: true, OtherLeads: true}: true,
	} {
		if source.Declined() != want {
			t.Errorf("%+v: Declined = %v", source, !want)
		}
	}
}

// Rule ResyncOffers says what a peer's bitmap means.
func TestHearBitmap(t *testing.T) {
	for _, c := range []struct {
		name         string
		ours, theirs state.Repl
		trades       bool
		want         Bitmap
		after        Offer
	}{
		{"an offer", established, state.WFBitMapS, true, Offered, Offer{Received: true}},
		{"the reply to ours", state.WFBitMapS, state.WFBitMapT, true, Accepted, Offer{}},
		{"two offers cross", state.WFBitMapS, state.WFBitMapS, true, Void, Offer{Crossed: true}},
		{"a late reply", established, state.WFBitMapT, true, Void, Offer{}},
		{"a kernel's bitmap comes before its state", established, established, false, Offered, Offer{Received: true}},
	} {
		var o Offer
		if got := o.HearBitmap(c.ours, c.theirs, c.trades); got != c.want || o != c.after {
			t.Errorf("%s: %d and %+v, want %d and %+v", c.name, got, o, c.want, c.after)
		}
	}
}

// Rule ResyncOffers says when a node may offer a resync.
func TestMayOffer(t *testing.T) {
	for _, c := range []struct {
		offer        Offer
		ours, theirs state.Repl
		want         bool
	}{
		{Offer{}, established, established, true},
		{Offer{}, established, state.WFBitMapT, true},
		{Offer{}, established, state.SyncTarget, false},
		{Offer{}, state.VerifyS, established, false},
		{Offer{Received: true}, established, established, false},
	} {
		if got := c.offer.MayOffer(c.ours, c.theirs); got != c.want {
			t.Errorf("%+v: MayOffer = %v", c, got)
		}
	}
}

// Rule ResyncOffers says how a node answers an offer.
func TestAnswer(t *testing.T) {
	open := Offer{Received: true}
	for _, c := range []struct {
		name   string
		offer  Offer
		ours   state.Repl
		disk   state.Disk
		trades bool
		want   Answer
	}{
		{"no offer yet", Offer{}, state.WFBitMapT, outdated, true, NoAnswer},
		{"from our source", open, state.WFBitMapT, outdated, true, Accept},
		{"it is accepted once", Offer{Received: true, Replied: true}, state.WFBitMapT, outdated, true, NoAnswer},
		{"from another node", open, established, inconsistent, true, Decline},
		{"a kernel waits", open, established, inconsistent, false, NoAnswer},
		{"until our disk is good", open, established, upToDate, false, Decline},
	} {
		if got := c.offer.Answer(c.ours, c.disk, c.trades); got != c.want {
			t.Errorf("%s: answer %d, want %d", c.name, got, c.want)
		}
	}
}

// Rule ResyncOffers says which blocks a target may lack.
func TestLacks(t *testing.T) {
	const first, old, between, current = 10, 20, 30, 40
	descendant := (&uuid9.Ancestry{Current: old}).Then(between)
	for _, c := range []struct {
		name   string
		target Target
		since  uint64
		want   Extent
	}{
		{"our generation", Target{Ancestry: &uuid9.Ancestry{Current: current}}, 0, MarkedBlocks},
		{"where our bitmap began", Target{Ancestry: &uuid9.Ancestry{Current: old}}, old, MarkedBlocks},
		{"it has gone on from there", Target{Ancestry: descendant, TradesOffers: true}, old, MarkedBlocks},
		{"a kernel has gone on from there", Target{Ancestry: descendant}, old, AllBlocks},
		{"an image from before", Target{Ancestry: &uuid9.Ancestry{Current: first}, TradesOffers: true}, old, AllBlocks},
		{"a disk of day 0", Target{Ancestry: &uuid9.Ancestry{Current: first}, TradesOffers: true, IsDayZero: true, HasSpareSlot: true}, old, WrittenBlocks},
		{"a disk of day 0 in the place of another", Target{Ancestry: &uuid9.Ancestry{Current: first}, IsDayZero: true, HasSpareSlot: true}, first, WrittenBlocks},
		{"the same without a spare slot", Target{Ancestry: &uuid9.Ancestry{Current: first}, IsDayZero: true}, first, AllBlocks},
		{"a disk of day 0 that resumes its resync", Target{Ancestry: &uuid9.Ancestry{Current: first}, IsDayZero: true, Resumes: true}, first, MarkedBlocks},
	} {
		if got := c.target.Lacks(current, c.since); got != c.want {
			t.Errorf("%s: extent %d, want %d", c.name, got, c.want)
		}
	}
}

// Rule ResyncOffers says when the target has ended a resync.
func TestTargetHasEnded(t *testing.T) {
	for _, c := range []struct {
		ours, was, is state.Repl
		want          bool
	}{
		{state.SyncSource, state.SyncTarget, established, true},
		{state.WFBitMapS, state.PausedSyncT, established, true}, // This is how an offer is declined.
		{state.WFBitMapS, state.WFBitMapT, established, false},
		{state.SyncSource, state.SyncTarget, state.PausedSyncT, false},
		{state.SyncSource, state.SyncTarget, state.Behind, false},
		{established, state.SyncTarget, established, false},
	} {
		if got := TargetHasEnded(c.ours, c.was, c.is); got != c.want {
			t.Errorf("%+v: TargetHasEnded = %v", c, got)
		}
	}
}

// Rule ResyncOffers says when a node accepts an Outdated source or a single pass.
func TestUnstableSourceAccepted(t *testing.T) {
	for _, c := range []struct {
		name string
		peer UnstableSource
		want bool
	}{
		{"a follower of a Primary that is out of reach", UnstableSource{}, true},
		{"a follower, beside another one", UnstableSource{HasBetter: true}, true},
		{"a second pass", UnstableSource{HasPassed: true}, false},
		{"a pass over a disk that the record counts on", UnstableSource{IsNeededByRecord: true}, false},
		{"the best disk is Outdated", UnstableSource{Outdated: true}, true},
		{"an Outdated source for a disk that the record counts on", UnstableSource{Outdated: true, IsNeededByRecord: true}, false},
		{"an Outdated disk beside a better one", UnstableSource{Outdated: true, HasBetter: true}, false},
		{"an Outdated disk after a part of newer data", UnstableSource{Outdated: true, UndoesResync: true}, false},
	} {
		if got := c.peer.Accepted(); got != c.want {
			t.Errorf("%s: accepted is %v", c.name, got)
		}
	}
}
