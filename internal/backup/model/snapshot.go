package model

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/pattern"
)

// A snapshot is a backup with a pin whose holder has the snapshot's name. So it adds nothing to the folder's format,
// and every release that respects pins keeps it.

const snapshotPrefix = "snapshot."

// snapshotName begins with a letter, so that it is neither the name nor the number of a backup.
var snapshotName = pattern.Lazy(`^[A-Za-z][A-Za-z0-9_.-]{0,99}$`)

// CheckSnapshotName refuses a name that no snapshot can have.
func CheckSnapshotName(name string) error {
	if !snapshotName().MatchString(name) {
		return fmt.Errorf("%.128q cannot be the name of a snapshot. Choose up to 100 letters, digits and signs of _.- that begin with a letter", name)
	}
	return nil
}

// SnapshotHolder returns the holder that makes a backup the snapshot of a name.
func SnapshotHolder(name string) string { return snapshotPrefix + name }

// SnapshotOf is the opposite of SnapshotHolder.
func SnapshotOf(holder string) (name string, isSnapshot bool) {
	return strings.CutPrefix(holder, snapshotPrefix)
}

// Snapshots returns the names under which the backup is a snapshot.
func (s *Backup) Snapshots() (names []string) {
	for _, holder := range s.Pins {
		if name, isSnapshot := SnapshotOf(holder); isSnapshot {
			names = append(names, name)
		}
	}
	return names
}

// CheckNewSnapshot returns an error if the name is taken, or if another snapshot would leave no room for the backups
// that the retention policy keeps.
func (l Listing) CheckNewSnapshot(name string) error {
	const spare = 10 // It is for the backups that restores have pinned, or in use.
	if s, err := Choose(l.Backups, name); err == nil {
		return fmt.Errorf("the backup %s has the name %s already. Choose another name, or delete that snapshot first", s.Name(), name)
	}
	k := l.Retention
	room := MaxBackups - spare - (k.Last + k.Minutely + k.Hourly + k.Daily + k.Weekly + k.Monthly)
	if held := slices.DeleteFunc(slices.Clone(l.Backups), func(s Backup) bool { return !s.IsPinned() }); len(held) >= room {
		return fmt.Errorf("%d backups are snapshots or pinned, and the retention policy leaves room for no more. Delete one first", len(held))
	}
	return nil
}
