package model

import (
	"slices"
	"time"
)

// Listing describes a destination and its backups.
type Listing struct {
	ID        string    `json:"id"` // It identifies the destination.
	Retention Retention `json:"keep"`
	Backups   []Backup  `json:"states"` // The oldest is first.
	IsBusy    bool      `json:"busy"`   // A sender is using the destination, and makes progress.

	ReadsBack bool      `json:"readsBack"`         // The backups are verified, which they are not in a catalog of 0.4.
	ReadBack  time.Time `json:"readBack,omitzero"` // When the last verification of all stored blocks ended.

	// IsModified means that somebody else has changed files of the newest backup. The next backup verifies them, and
	// replaces what is corrupt.
	IsModified bool `json:"touched,omitempty"`

	// AllowsConcurrentSenders means that the destination does not exclude other senders. IsBusy then means that some
	// program is using it, and may miss a sender.
	AllowsConcurrentSenders bool `json:"-"`
	// NeedsRepair means that a repository refuses new backups until "urbdadm backup --repair" has succeeded.
	NeedsRepair bool `json:"-"`
	// Warnings say what a repository has lost apart from the corruption of its Backups. They are sentences without a
	// full stop.
	Warnings []string `json:"-"`
}

// LastVerified returns the newest backup that is known to be intact, or nil. In a catalog of 0.4, that is the newest
// backup.
func (l Listing) LastVerified() *Backup {
	if last := len(l.Backups) - 1; !l.ReadsBack && last >= 0 && l.Backups[last].Damage == "" {
		return &l.Backups[last]
	}
	return lastVerified(l.Backups)
}

// Removes returns the backups that the policy k would delete and the present policy would keep, after a further backup
// at the time next. If next is zero, no further backup is assumed.
func (l Listing) Removes(k Retention, next time.Time) []Backup {
	backups := slices.Clone(l.Backups)
	if !next.IsZero() && len(backups) > 0 {
		backups = append(backups, Backup{Number: backups[len(backups)-1].Number + 1, Time: next, VerifiedAt: next})
	}
	before, after := l.Retention.Needed(backups), k.Needed(backups)
	return slices.DeleteFunc(backups, func(s Backup) bool { return !before[s.Number] || after[s.Number] })
}
