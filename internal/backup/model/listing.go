package model

import (
	"slices"
	"time"
)

// Listing describes a destination and its backups.
type Listing struct {
	ID     string  `json:"id"` // It identifies the destination.
	Keep   Keep    `json:"keep"`
	States []State `json:"states"` // The oldest is first.
	IsBusy bool    `json:"busy"`   // A sender is using the destination, and makes progress.

	ReadsBack bool      `json:"readsBack"`         // The backups are verified, which they are not in a catalog of 0.4.
	ReadBack  time.Time `json:"readBack,omitzero"` // When the last verification of all stored blocks ended.

	// IsModified means that somebody else has changed files of the newest backup. The next backup verifies them, and
	// replaces what is corrupt.
	IsTouched bool `json:"touched,omitempty"`

	// AllowsConcurrentSenders means that the destination does not exclude other senders. IsBusy then means that some
	// program is using it, and may miss a sender.
	TakesSeveral bool `json:"-"`
	// NeedsRepair means that a repository refuses new backups until "urbdadm backup --repair" has succeeded.
	IsInDoubt bool `json:"-"`
	// Warnings say what a repository has lost apart from the corruption of its Backups. They are sentences without a
	// full stop.
	Warnings []string `json:"-"`
}

// LastVerified returns the newest backup that is known to be intact, or nil. In a catalog of 0.4, that is the newest
// backup.
func (l Listing) LastWhole() *State {
	if last := len(l.States) - 1; !l.ReadsBack && last >= 0 && l.States[last].Damage == "" {
		return &l.States[last]
	}
	return lastWhole(l.States)
}

// Removes returns the backups that the policy k would delete and the present policy would keep, after a further backup
// at the time next. If next is zero, no further backup is assumed.
func (l Listing) Removes(k Keep, next time.Time) []State {
	states := slices.Clone(l.States)
	if !next.IsZero() && len(states) > 0 {
		states = append(states, State{Number: states[len(states)-1].Number + 1, Time: next, Whole: next})
	}
	before, after := l.Keep.Needed(states), k.Needed(states)
	return slices.DeleteFunc(states, func(s State) bool { return !before[s.Number] || after[s.Number] })
}
