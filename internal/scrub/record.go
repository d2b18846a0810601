package scrub

import (
	"cmp"
	"slices"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/jsonform"
)

// This file merges records. A record (control.Scrubs) has three slots: the latest scrub, the last complete one, and the
// last one-off job. The nodes exchange their records in notes, and in each slot the newer version wins. A
// *control.Scrub in a record is never changed, only replaced.

// Note is the message that a manager sends to a peer. It has at most one scrub.
type Note struct {
	control.Scrubs
	// These two name a volume in which a block of the receiver's disk was repaired, because it was wrong or unreadable.
	RepairedCorrupt    *uint32 `json:"mended-rot,omitempty"`
	RepairedUnreadable *uint32 `json:"mended-unreadable,omitempty"`
	// IsHello says that the sender has just met the receiver, and wants to be told everything.
	IsHello bool `json:"is-hello,omitempty"`

	// Wanted asks for a block that the receiver has saved in a resync or has on its disk, and Piece is a part of the answer.
	Wanted *SavedBlock `json:"wanted,omitempty"`
	Piece  *Piece      `json:"piece,omitempty"`
}

// slot names one of the scrubs in a record.
type slot int

const (
	slotOneOff slot = iota
	slotComplete
	slotLatest
	slots
)

func (s slot) in(all *control.Scrubs) **control.Scrub {
	return [slots]**control.Scrub{&all.OneOff, &all.Complete, &all.Latest}[s]
}

func slotOf(o control.ScrubOptions) slot {
	if o.IsOneOff() {
		return slotOneOff
	}
	return slotLatest
}

// overwrites reports whether the options allow readable copies to be overwritten.
func overwrites(o control.ScrubOptions) bool { return o.Repair || o.Keep != nil }

// isNewer reports whether a is a later scrub than b, or a later version of the same scrub. Either may be nil.
func isNewer(a, b *control.Scrub) bool {
	return a != nil && (b == nil || cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Order, b.Order), cmp.Compare(a.Takeovers, b.Takeovers),
		cmp.Compare(a.Node, b.Node), cmp.Compare(a.Step, b.Step)) > 0)
}

// isSameRun reports whether two versions differ in nothing but progress.
func isSameRun(a, b *control.Scrub) bool {
	return a != nil && b != nil && a.ID == b.ID && a.Order == b.Order && a.Takeovers == b.Takeovers && a.Node == b.Node
}

// highestID is a date in the year 36812. A scrub gets a higher ID than the one before, so there has to be room above it.
const highestID = 1 << 40

// withoutInvalid drops the scrubs that no daemon can have made. A file of 0.4 has no checksum, and its reader passes it
// on to the peers. A scrub that is merely wrong is harmless once the next one has ended, because that gets a higher ID.
func withoutInvalid(all control.Scrubs) control.Scrubs {
	states := []control.ScrubState{control.ScrubRunning, control.ScrubWaiting, control.ScrubStopped, control.ScrubAsking, control.ScrubFinished}
	for slot := range slots {
		s := *slot.in(&all)
		if s == nil {
			continue
		}
		fitsSlot := s.Options.IsOneOff() == (slot == slotOneOff) && (slot != slotComplete || s.State == control.ScrubFinished)
		if !fitsSlot || s.ID > highestID || s.Node >= 32 || !slices.Contains(states, s.State) {
			*slot.in(&all) = nil
		}
	}
	return all
}

// isStray reports whether a complete scrub claims to be later than the latest one. No result would ever replace it.
func isStray(complete, latest *control.Scrub) bool {
	return complete != nil && (latest == nil || complete.ID > latest.ID)
}

// withoutStrayComplete drops a stray complete scrub from a record. The latest scrub replaces it, if that has finished.
func withoutStrayComplete(all control.Scrubs) control.Scrubs {
	if isStray(all.Complete, all.Latest) {
		all.Complete = nil
		if all.Latest != nil && all.Latest.State == control.ScrubFinished {
			all.Complete = all.Latest
		}
	}
	return all
}

// merge takes what is newer in from.
func merge(into *control.Scrubs, from control.Scrubs) {
	if from.Since > 0 && (into.Since == 0 || from.Since < into.Since) {
		into.Since = from.Since
	}
	for s := range slots {
		if theirs := *s.in(&from); isNewer(theirs, *s.in(into)) {
			*s.in(into) = truncated(*theirs)
		}
	}
}

const (
	mostListed   = 20   // Of Scrub.Blocks.
	longestWhy   = 400  // In bytes.
	longestScrub = 3800 // In bytes of JSON, so that a note has room for it.
)

// truncated returns a copy of a scrub that fits into a note, and has no control characters.
func truncated(s control.Scrub) *control.Scrub {
	plain := func(text string, most int) string {
		return strings.Map(func(r rune) rune { return max(r, ' ') }, strings.ToValidUTF8(text[:min(len(text), most)], "?"))
	}
	s.Why, s.State = plain(s.Why, longestWhy), control.ScrubState(plain(string(s.State), 16))
	s.Blocks = slices.Clone(s.Blocks[:min(len(s.Blocks), mostListed)])
	for len(s.Blocks) > 0 && len(encode(s)) > longestScrub {
		s.Blocks = s.Blocks[:len(s.Blocks)-1]
	}
	return &s
}

func encode(value any) []byte {
	text, err := jsonform.Marshal(value)
	if err != nil {
		panic("scrub: " + err.Error())
	}
	return text
}

func comparePositions(a, b control.ScrubPosition) int {
	return cmp.Or(cmp.Compare(a.Volume, b.Volume), cmp.Compare(a.Offset, b.Offset))
}
