package volume

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/pattern"
)

// This file has the types for a volume's snapshots and backups. Each volume has its own restic repository, and an
// Archive in which the controller tracks that repository. Snapshots and scheduled backups are stored alike, but a
// snapshot has a name and is exempt from the retention policy.

// A Handle names a backup or a snapshot in the repository of a volume. Its text is CSI's id of a snapshot. It needs
// nothing of the cluster that has made it, so it also opens in another one.
type Handle struct {
	Volume string
	Name   string // The name of a snapshot, or that of a backup, which has its instant and its number.
}

func (h Handle) String() string { return h.Volume + "@" + h.Name }

var (
	isSnapshotName = pattern.Lazy(`^(snapshot-[0-9a-f-]{36}|s-[0-9a-f]{32})$`)
	isBackupName   = pattern.Lazy(`^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{6}Z-[0-9]{1,18}$`)
)

// ParseHandle reads what String returns.
func ParseHandle(text string) (_ Handle, isHandle bool) {
	id, name, _ := strings.Cut(text, "@")
	h := Handle{id, name}
	return h, IsID(id) && (h.IsSnapshot() || isBackupName().MatchString(name))
}

// IsSnapshot reports whether the handle names a snapshot, which stays until it is deleted. A backup is subject to the
// retention policy.
func (h Handle) IsSnapshot() bool { return isSnapshotName().MatchString(h.Name) }

// PinName returns the name of the snapshot that keeps the handle's data for Kubernetes. A backup is pinned as a
// snapshot for as long as a VolumeSnapshotContent has its handle.
func (h Handle) PinName() string {
	if h.IsSnapshot() {
		return h.Name
	}
	return SnapshotNameFor(h.String())
}

// SnapshotNameFor returns what the repository calls the snapshot that has a name in CSI, which may be any text.
func SnapshotNameFor(name string) string {
	if isSnapshotName().MatchString(name) && strings.HasPrefix(name, "snapshot-") {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("s-%x", sum[:16])
}

// A Schedule has the period and the retention policy of a volume's backups.
type Schedule struct {
	Seconds   int64           `json:"seconds"` // The period.
	Retention model.Retention `json:"keep"`
	Since     int64           `json:"since"` // When the volume was asked for, in seconds since 1970.
}

// Period is the time from the instant of one backup to the beginning of the next.
func (s *Schedule) Period() time.Duration { return time.Duration(s.Seconds) * time.Second }

// MaxAge is the age from which the newest backup is too old.
func (s *Schedule) MaxAge() time.Duration {
	return (&farcopy.Schedule{Seconds: s.Seconds}).MaxAge()
}

// An Archive is what the controller knows of the repository of one volume. It has a Secret of its own, because it outlasts
// the volume.
type Archive struct {
	Volume string `json:"volume"`
	// IsDisposable says that the repository is there only for snapshots. It is emptied when they and the volume are gone.
	IsDisposable bool       `json:"disposable,omitempty"`
	Snapshots    []Snapshot `json:"snapshots,omitempty"` // In the order in which they were asked for.

	Newest  time.Time `json:"newest,omitzero"`   // The instant of the last scheduled backup. A snapshot applies no retention policy, and verifies nothing.
	Sender  string    `json:"sender,omitempty"`  // The node that was last asked for a backup. Its daemon tracks the changed blocks.
	Unfit   string    `json:"unfit,omitempty"`   // The node that has last failed as the sender for a reason of its own.
	Trouble string    `json:"trouble,omitempty"` // Why the last work on the repository has failed.

	Repository string `json:"repository,omitempty"` // The ID of the repository that has got the last backup.

	Version string `json:"-"` // The resource version of the Secret, or "" if there is none.
}

// A Snapshot is asked for, then cut (its instant is fixed), and then ready or failed.
type Snapshot struct {
	Name string `json:"name"`
	Size int64  `json:"size,omitempty"` // The size of the volume.
	// Node is asked to store the snapshot, in the task with the key Task. Both are set before that.
	Node string `json:"node,omitempty"`
	Task string `json:"task,omitempty"`
	// Cut is the instant. It is set before Kubernetes hears of it, and the snapshot never gets another one.
	Cut       time.Time `json:"cut,omitzero"`
	IsReady   bool      `json:"ready,omitempty"`
	Failure   string    `json:"failure,omitempty"`
	IsDeleted bool      `json:"deleted,omitempty"` // Kubernetes has deleted it, but the repository may still have it.

	Repository string `json:"repository,omitempty"` // The ID of the repository that has it, if that is known.
}

// IsPending reports whether the snapshot is neither ready nor failed.
func (s Snapshot) IsPending() bool { return !s.IsReady && s.Failure == "" }

// Snapshot returns the snapshot with a name, or nil.
func (a *Archive) Snapshot(name string) *Snapshot {
	if i := slices.IndexFunc(a.Snapshots, func(s Snapshot) bool { return s.Name == name }); i >= 0 {
		return &a.Snapshots[i]
	}
	return nil
}

// Names returns the names of the snapshots for which fits is true.
func (a *Archive) Names(fits func(Snapshot) bool) (names []string) {
	for _, s := range a.Snapshots {
		if fits(s) {
			names = append(names, s.Name)
		}
	}
	return names
}

// NoteRepository notes which repository has got a backup. If that is another one than before, the earlier repository
// has vanished, or the backup location has changed. The newest backup is gone with it.
func (a *Archive) NoteRepository(id string) {
	if a.Repository != "" && id != "" && id != a.Repository {
		a.Newest = time.Time{}
	}
	a.Repository = cmp.Or(id, a.Repository)
}

// Drop takes snapshots out.
func (a *Archive) Drop(names ...string) {
	a.Snapshots = slices.DeleteFunc(a.Snapshots, func(s Snapshot) bool { return slices.Contains(names, s.Name) })
}

// Check refuses an archive that no controller has written.
func (a *Archive) Check() error {
	if !IsID(a.Volume) || slices.ContainsFunc(a.Snapshots, func(s Snapshot) bool { return !isSnapshotName().MatchString(s.Name) }) {
		return fmt.Errorf("the archive of %q has a value that is impossible", a.Volume)
	}
	return nil
}
