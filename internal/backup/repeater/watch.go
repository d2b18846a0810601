package repeater

import (
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/urbd/urbd/internal/backup/model"
)

// This file decides which backup "counts", as the newest verified backup of this resource's data, and how old its data
// are. The schedule and health both go by that age. The file has no I/O and no clock.

// A moment is a reading of this node's two clocks. Every time in this package is by the steady clock, unless it is
// called a date.
type moment struct {
	steady time.Time     // A clock that is never set. It showed the date when the unit started.
	shift  time.Duration // How far the wall clock has been set forward since.
}

// observation is the result of one poll of the destination.
type observation struct {
	number    int64     // The number of the backup that counts, or 0.
	newest    time.Time // That backup has all that was written until then. It is zero if no backup counts.
	sender    string
	isBusy    bool // Somebody is sending.
	isOwed    bool // A backup is due at once, however young the newest is.
	damaged   int  // So many backups cannot be restored.
	retention model.Retention
	ahead     *model.Backup // It is as farcopy.Status.Ahead, or nil.
	fault     error         // What is wrong with the folder, or nil.

	isBarred bool // The destination refuses this node's data for good, so an attempt would only block the other senders.
}

// watch is what one node has seen of the destination across polls.
//
// A backup is dated by its sender's clock, which may be wrong, as may ours. But the backup was taken between the last
// poll at which it had not begun and the first poll that lists it. Its date is believed only if it lies between those
// two.
type watch struct {
	folderID string
	last     int64               // The number of the newest backup at the last poll.
	notBegun map[int64]time.Time // Until then the backup with this number had not begun.

	isModified bool

	number int64     // The backup that has been dated last.
	taken  time.Time // Its instant. It is zero if that cannot be known.

	own identity
}

// observe evaluates a listing that was made between began and now.
func (w *watch) observe(l *model.Listing, began time.Time, now moment) (s observation) {
	s.isBusy, s.retention = l.IsBusy, l.Retention
	var newest model.Backup
	if len(l.Backups) > 0 {
		newest = l.Backups[len(l.Backups)-1]
	}
	if w.notBegun != nil && (l.ID != w.folderID || newest.Number < w.last) { // Another folder, or an older copy, has taken its place.
		w.notBegun, w.number = nil, 0
	}
	if w.notBegun == nil {
		w.notBegun = map[int64]time.Time{}
	}
	isSameNewest := newest.Number == w.last
	w.folderID, w.last = l.ID, newest.Number
	w.notBegun[newest.Number+2] = began
	if !l.IsBusy && !l.AllowsConcurrentSenders {
		w.notBegun[newest.Number+1] = began
	}
	if newest.Number == 0 {
		return s
	}
	s.fault = model.RefuseGivenUp(l.Backups, w.own.present())
	if s.fault != nil {
		s.isBarred = true
		return s
	}
	s.isOwed = newest.IsGivenUp()
	if !s.isOwed && newest.IsAheadOf(w.own.present()) {
		s.ahead = &newest
	}
	s.fault = w.own.claims(&newest)
	if s.fault != nil {
		return s
	}
	s.sender = newest.Node
	if l.AllowsConcurrentSenders && isSameHost(s.sender, w.own.nodes[0]) { // A reader's lock must not keep the sender from sending.
		s.isBusy = false
	}
	for i := range l.Backups {
		if l.Backups[i].Damage != "" {
			s.damaged++
		}
	}
	if l.NeedsRepair {
		s.fault = errors.New("the repository needs a repair, because a check has found corruption. Run 'urbdadm backup RESOURCE --repair'")
	} else if newest.Damage != "" {
		s.isOwed, s.fault = true, fmt.Errorf("its newest backup cannot be restored: %s. Wait for the next backup, which will be intact", newest.Damage)
	}
	// A folder cannot check its files while a sender has the lease.
	w.isModified = l.IsModified || w.isModified && l.IsBusy && isSameNewest
	if w.isModified {
		s.fault = errors.New("files of its newest backup are missing or have been changed. Wait for the next backup, which verifies them and replaces what is corrupt")
		return s
	}
	whole := l.LastVerified()
	if whole == nil || w.own.claims(whole) != nil {
		return s
	}
	if whole.Number != w.number {
		w.number, w.taken = whole.Number, w.instantOf(whole, now)
		maps.DeleteFunc(w.notBegun, func(number int64, _ time.Time) bool { return number < whole.Number })
	}
	if w.taken.IsZero() {
		s.fault = errors.Join(s.fault, fmt.Errorf("its backup %s is dated in the future, so its age is not known. Check the clocks here and on %s", whole.Name(), whole.Node))
		return s
	}
	s.number, s.newest = w.number, w.taken
	// A sender that was cut off has nothing that was written since, however late it has stored its data.
	if left, ok := w.own.leftBehind(whole); ok && left.Before(s.newest) {
		s.newest = left
	}
	return s
}

// instantOf returns when a backup was taken at the earliest, or zero.
func (w *watch) instantOf(s *model.Backup, now moment) time.Time {
	const tolerance = 2 * time.Second // Clocks that are kept in step differ by less.
	var earliest time.Time
	for number, at := range w.notBegun {
		if number <= s.Number && at.After(earliest) {
			earliest = at
		}
	}
	switch dated := s.Time.Add(-now.shift); {
	case dated.Before(earliest), dated.After(now.steady) && !earliest.IsZero(), dated.After(now.steady.Add(tolerance)):
		return earliest
	case dated.After(now.steady):
		return now.steady.Add(-tolerance)
	default:
		return dated
	}
}
