package model

import (
	"fmt"
	"slices"
)

// Progress is told how many bytes of how many are behind.
type Progress func(done, total int64)

// MaxAttachments bounds the attachments of a state, in bytes. Each counts with its name, and with 16 bytes more.
const MaxAttachments = 128 << 10

// MaxRuns bounds the runs of one ReadRuns.
const MaxRuns = 2048

// Status is what a sender has to know before it opens its view.
type Status struct {
	ID     string `json:"id"`
	Newest *State `json:"newest"` // It is nil if there is no state yet. It has no Mark if the sender has to read everything.
}

// A Request asks for a new state.
type Request struct {
	Source
	Keep    *Keep `json:"keep"`              // If it is not nil, it is the folder's rule from now on.
	Force   bool  `json:"force"`             // The state is taken though it is older, or of another volume.
	AnyDate bool  `json:"anyDate,omitempty"` // The state is taken though the newest one has a later date.

	Snapshot string `json:"-"`                // The name of a state that is a snapshot. A folder gets that as a hold, afterwards.
	IsUrgent bool   `json:"urgent,omitempty"` // Somebody waits for the state, so Prune leaves the pass over all blocks to the next backup.

	Origin string `json:"origin,omitempty"` // The data have started anew from the state of this name, in generations of their own.

	// IsSecondPass says that the blocks so far were of no single instant. The same volumes follow once more, with all that
	// has changed since the first Request, whose place this one takes.
	IsSecondPass bool `json:"secondPass,omitempty"`

	FormerNames []string `json:"formerNames,omitempty"` // The folder may know the resource by one of these.

	Attachments map[string][]byte `json:"attachments,omitempty"` // These small files are stored with the state.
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

// Admit returns nil if a place may take the state. resource is the one that the place has, or "". The newest of its states is last.
func (q *Request) Admit(resource string, states []State) error {
	if err := q.Check(); err != nil {
		return err
	}
	if q.Keep != nil {
		if err := q.Keep.Check(); err != nil {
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
	case len(states) == 0:
		return nil
	}
	if err := RefuseGivenUp(states, q.Volumes); err != nil {
		return err
	}
	newest := &states[len(states)-1]
	switch {
	case newest.Name() == q.Origin, newest.IsGivenUp() && newest.IsAheadOf(q.Volumes):
		return nil
	case q.AnyDate:
		return (&Source{Time: newest.Time, Volumes: q.Volumes}).follows(newest)
	}
	return q.follows(newest)
}

// Pruned is what is left after Prune.
type Pruned struct {
	Kept    int      `json:"kept"`    // So many states does the folder have.
	Damaged []string `json:"damaged"` // These of them are damaged.
	Damage  string   `json:"damage"`  // It is that of the newest state.

	Warning string `json:"-"` // What has failed, in a place where that leaves the backup good.

	MayShareCorruption bool `json:"-"` // The new state was forced into a repository with corrupt data that it may need.
}
