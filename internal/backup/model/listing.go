package model

import (
	"slices"
	"time"
)

// Listing is what a folder holds.
type Listing struct {
	ID     string  `json:"id"` // It tells the folder from any other.
	Keep   Keep    `json:"keep"`
	States []State `json:"states"` // The oldest is first.
	IsBusy bool    `json:"busy"`   // A sender has the folder, and makes progress.

	ReadsBack bool      `json:"readsBack"`         // The states are read back. That is not so in a catalog of 0.4.
	ReadBack  time.Time `json:"readBack,omitzero"` // When the last pass over all stored blocks has ended.

	// IsTouched says that files of the newest state are not as they were left. The next backup reads them, and heals.
	IsTouched bool `json:"touched,omitempty"`

	// TakesSeveral says that the place keeps no sender out. IsBusy then means that some program is using it, and may miss a sender.
	TakesSeveral bool `json:"-"`
	// IsInDoubt says that a repository takes no state until it has been mended.
	IsInDoubt bool `json:"-"`
	// Warnings say what a repository has lost beside the damage of its States. They are sentences without a full stop.
	Warnings []string `json:"-"`
}

// LastWhole returns the newest state that was seen whole, or nil. In a catalog of 0.4, that is the newest state.
func (l Listing) LastWhole() *State {
	if last := len(l.States) - 1; !l.ReadsBack && last >= 0 && l.States[last].Damage == "" {
		return &l.States[last]
	}
	return lastWhole(l.States)
}

// Removes returns the states that go with the rule k and would stay with the folder's own, once there is a state of the time
// next. With the zero time there is no such state.
func (l Listing) Removes(k Keep, next time.Time) []State {
	states := slices.Clone(l.States)
	if !next.IsZero() && len(states) > 0 {
		states = append(states, State{Number: states[len(states)-1].Number + 1, Time: next, Whole: next})
	}
	before, after := l.Keep.Needed(states), k.Needed(states)
	return slices.DeleteFunc(states, func(s State) bool { return !before[s.Number] || after[s.Number] })
}
