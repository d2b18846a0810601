package decide

import (
	"slices"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/prose"
)

// This file decides when a volume's backups are due, and which node makes them. An archive (volume.Archive) is what the
// controller knows of one volume's repository and snapshots.

// Readers returns the nodes that can read a volume for a backup or a clone: those with an UpToDate disk and quorum.
func (w World) Readers(v *volume.Volume) []string {
	return namesOf(v.Members, func(m volume.Member) bool { return w.isSource(v, m) && w.Serves(m.Node) })
}

// Sender returns the node that stores the next backup of a volume, or "". It prefers the last sender, because any other
// node would have to read the whole volume. Otherwise it avoids the node of the pod, and the first member, on which the
// pod will start.
func Sender(a *volume.Archive, v *volume.Volume, w World) string {
	readers, user := w.Readers(v), w.User(v)
	if len(readers) == 0 {
		return ""
	}
	drawbacks := func(node string) []int64 {
		return []int64{count(node == a.Unfit), count(node != a.Sender), count(node == user), count(node == v.Members[0].Node)}
	}
	return slices.MinFunc(readers, func(x, y string) int { return slices.Compare(drawbacks(x), drawbacks(y)) })
}

// AnyServingNode returns a node for work on the backup location that needs no volume, or "". The first of wanted that
// answers is taken, because restic removes a stale lock at once only if its own machine has left it.
func (w World) AnyServingNode(wanted ...string) string {
	for _, n := range w.Sorted() {
		wanted = append(wanted, n.Name)
	}
	if i := slices.IndexFunc(wanted, w.Serves); i >= 0 {
		return wanted[i]
	}
	return ""
}

// Chores are what is due for an archive, beside the snapshots that are pending.
type Chores struct {
	Backup  bool
	Release []string // These snapshots have been deleted.
	Close   bool     // The volume and all its snapshots are gone.
}

// AreDue reports whether there are any.
func (c Chores) AreDue() bool { return c.Backup || len(c.Release) > 0 || c.Close }

// ChoresOf returns what is due for an archive. v is nil for a volume that has no Secret. A volume without a claim has
// no pod, and needs no further backup.
//
// origin is the snapshot from which the volume was filled, or nil. While it exists, it stands for the first backup. So
// a claim that is made only to read a snapshot, as by Velero each night, leaves no backups behind.
func ChoresOf(a *volume.Archive, v *volume.Volume, origin *volume.Snapshot, hasClaim bool, now time.Time) (c Chores) {
	if slices.ContainsFunc(a.Snapshots, volume.Snapshot.IsPending) {
		return c
	}
	isGone := v == nil || v.Phase == volume.Deleting
	age, isExpected := BackupAge(a, v, hasClaim, now)
	isNowhere := a.Newest.IsZero() && (origin == nil || origin.IsDeleted)
	c.Backup = isExpected && (isNowhere || age >= v.Backup.Period())
	// A failed snapshot is listed so that a repeated call cannot take it again. Without the volume that cannot happen.
	c.Release = a.Names(func(s volume.Snapshot) bool { return s.IsDeleted || isGone && !s.IsReady })
	c.Close = isGone && a.Version != "" && len(c.Release) == len(a.Snapshots)
	return c
}

// BackupAge returns the age of a volume's newest scheduled backup, or of the volume if it has none yet. isExpected is
// false if the volume shall have no backups.
func BackupAge(a *volume.Archive, v *volume.Volume, hasClaim bool, now time.Time) (age time.Duration, isExpected bool) {
	switch {
	case v == nil || v.Backup == nil || v.Phase != volume.Ready || !hasClaim:
		return 0, false
	case a.Newest.IsZero():
		return now.Sub(time.Unix(v.Backup.Since, 0)).Abs(), true
	}
	return now.Sub(a.Newest).Abs(), true
}

// LateBackup says that the backup of a volume is too old, or returns "". The text stays the same for as long as that lasts.
func LateBackup(a *volume.Archive, v *volume.Volume, hasClaim bool, now time.Time) string {
	switch age, isExpected := BackupAge(a, v, hasClaim, now); {
	case !isExpected || age <= v.Backup.MaxAge():
		return ""
	case a.Newest.IsZero():
		return "It has no backup yet."
	}
	return "Its newest backup is too old: it is of " + prose.DateWithZone(a.Newest.Unix()) + "."
}

// LostSnapshots names the snapshots that are wanted, and are in another repository than the present one, or returns "".
func LostSnapshots(a *volume.Archive) string {
	lost := a.Names(func(s volume.Snapshot) bool {
		return !s.IsDeleted && s.Repository != "" && s.Repository != a.Repository
	})
	if len(lost) == 0 {
		return ""
	}
	return "Its repository has been made anew, so its earlier backups are not in the backup location. These snapshots are among them: " +
		prose.List(lost, "and") + ". Delete their VolumeSnapshots, which have those UIDs, unless you can bring the old repository back."
}
