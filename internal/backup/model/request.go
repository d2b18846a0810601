package model

import (
	"fmt"
	"slices"
)

// Progress is called with the number of bytes that are done, and their total.
type Progress func(done, total int64)

// MaxAttachments bounds the attachments of a backup, in bytes. Each counts with its name, and with 16 bytes more.
const MaxAttachments = 128 << 10

// MaxRuns bounds the runs of one ReadRuns.
const MaxRuns = 2048

// Status is what a sender has to know before it opens its view.
type Status struct {
	ID     string  `json:"id"`
	Newest *Backup `json:"newest"` // It is nil if there is no backup yet. It has no Mark if the sender has to read everything.
}

// A Request asks a destination to accept a new backup.
type Request struct {
	Source
	Retention *Retention `json:"keep"`              // If not nil, it replaces the retention policy.
	Force     bool       `json:"force"`             // Accept the backup even if it is older, or of another volume.
	AnyDate   bool       `json:"anyDate,omitempty"` // Accept the backup even if the newest one has a later date.

	Snapshot string `json:"-"`                // The name of the snapshot, if any. A folder gets it afterwards, as a pin.
	IsUrgent bool   `json:"urgent,omitempty"` // A user is waiting, so Prune does not verify earlier backups.

	Origin string `json:"origin,omitempty"` // The backup from which "init --from" has created these data, which have new generations.

	// IsSecondPass means that the blocks sent so far were not of a single instant. The same volumes follow again, with
	// all changes since the first Request, which this one replaces.
	IsSecondPass bool `json:"secondPass,omitempty"`

	FormerNames []string `json:"formerNames,omitempty"` // The folder may know the resource by one of these.

	Attachments map[string][]byte `json:"attachments,omitempty"` // These small files are stored with the backup.
}

// CheckAttachments refuses attachments that are past the limit.
func (q *Request) CheckAttachments() error {
	size := 0
	for name, content := range q.Attachments {
		size += len(name) + len(content) + 16
	}
	if size > MaxAttachments {
		return fmt.Errorf("a backup takes %d KiB of files beside its volumes, and these have %d KiB", MaxAttachments>>10, size>>10)
	}
	return nil
}

// Admit returns nil if a destination may accept the backup. resource is the name that the destination has recorded, or
// "". The newest backup is last.
func (q *Request) Admit(resource string, backups []Backup) error {
	if err := q.Check(); err != nil {
		return err
	}
	if q.Retention != nil {
		if err := q.Retention.Check(); err != nil {
			return err
		}
	}
	if err := q.CheckAttachments(); err != nil {
		return err
	}
	switch {
	case q.Force:
		return nil
	case resource != "" && resource != q.Resource && !slices.Contains(q.FormerNames, resource):
		return fmt.Errorf("%w: it has the resource %q. Choose another folder, or add --force if the resource has been renamed", ErrForeign, resource)
	case len(backups) == 0:
		return nil
	}
	if err := RefuseGivenUp(backups, q.Volumes); err != nil {
		return err
	}
	newest := &backups[len(backups)-1]
	switch {
	case newest.Name() == q.Origin, newest.IsGivenUp() && newest.IsAheadOf(q.Volumes):
		return nil
	case q.AnyDate:
		return (&Source{Time: newest.Time, Volumes: q.Volumes}).follows(newest)
	}
	return q.follows(newest)
}

// Pruned describes a destination after pruning.
type Pruned struct {
	Kept    int      `json:"kept"`    // The number of backups that are left.
	Damaged []string `json:"damaged"` // The names of the corrupt ones.
	Damage  string   `json:"damage"`  // The corruption of the newest backup.

	Warning string `json:"-"` // What has failed without harm to the new backup.

	MayShareCorruption bool `json:"-"` // The new backup was forced into a repository with corrupt data that it may need.
}
