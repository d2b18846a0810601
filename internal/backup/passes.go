package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/view"
)

// This file reads the volumes for a backup, from views. A frozen view is a temporary copy-on-write snapshot of the
// resource. A thawed view shows the live data, and only tracks which blocks change.
//
// While a view is frozen, the first write to each block that is still to be read waits for a read of the disk. That
// would halve the applications' write rate for as long as it takes to read a whole volume. A backup that reads
// everything therefore makes two passes. The first reads from a thawed view. The second reads the changes from a frozen
// view, and the backup is of that view's instant, because no other block has been written since before the first pass.
//
// A named snapshot always makes one frozen pass, because it must have the data from when it was requested.

// send stores all blocks of a backup. It keeps each view open only while it reads from it.
func (o *Options) send(ctx context.Context, w writer, status model.Status, r *Result) error {
	first, err := o.openView(status)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotFit, err)
	}
	hasSecondPass := o.Snapshot == "" && slices.ContainsFunc(first.Volumes(), lacksChanges)
	if hasSecondPass {
		first.Thaw()
	}
	if o.Force && status.Newest.IsAheadOf(volumesOf(first)) { // Its writes may exist nowhere else.
		r.Pinned = status.Newest.Name()
		_, err = o.Destination.Pin(ctx, r.Pinned, model.UserPin, o.Stderr)
	}
	if err == nil {
		err = o.pass(ctx, w, first, Copying, r)
	}
	first.Close()
	if err != nil || !hasSecondPass {
		return err
	}
	second, err := o.OpenView(o.viewOptions(status, first.Info().Mark))
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotFit, err)
	}
	defer second.Close()
	if !mayBuildOn(first, second) {
		return errFirstPassStale
	}
	return o.pass(ctx, w, second, CatchingUp, r)
}

// mayBuildOn reports whether two views have the same volumes, and the second has no disputed block that the first pass
// has stored as undisputed. See view.Info.Disputed.
func mayBuildOn(first, second view.View) bool {
	for number, disputed := range second.Info().Disputed {
		for _, d := range disputed {
			covers := func(known view.Range) bool { return known.Offset <= d.Offset && d.End() <= known.End() }
			if !slices.ContainsFunc(first.Info().Disputed[number], covers) {
				return false
			}
		}
	}
	return slices.EqualFunc(first.Volumes(), second.Volumes(), func(a, b view.Volume) bool { return a.Number() == b.Number() && a.Size() == b.Size() })
}

// pass sends the changes of a view. step is Copying, or CatchingUp for a second pass.
func (o *Options) pass(ctx context.Context, w writer, v view.Source, step Step, r *Result) error {
	info := v.Info()
	if !info.HasQuorum {
		return fmt.Errorf("%w: it has no quorum, so its data may be old. Run the backup on a node that has quorum", ErrNotFit)
	}
	q := model.Request{Retention: o.Retention, Force: o.Force, AnyDate: o.AnyDate, Snapshot: o.Snapshot, IsUrgent: o.IsUrgent, Origin: o.Origin, Attachments: o.Attachments, IsSecondPass: step == CatchingUp,
		Resource: o.Resource, Node: o.Node, Time: info.Time.UTC(), Mark: info.Mark, FormerNames: statefile.FormerNames(folders.VarLib, o.Resource)}
	q.Volumes = volumesOf(v)
	if err := w.Begin(ctx, q, o.progressOf(Checking)); err != nil {
		return err
	}
	if o.Admitted != nil {
		o.Admitted(q.Time)
	}
	read, err := w.Store(ctx, v, o.progressOf(step))
	r.Read, r.HasReadAll = r.Read+read, r.HasReadAll || slices.ContainsFunc(v.Volumes(), lacksChanges)
	if errors.Is(err, ErrDamaged) {
		return foundCorruption{err}
	}
	return err
}

func volumesOf(v view.View) (all []model.Volume) {
	for _, volume := range v.Volumes() {
		all = append(all, model.Volume{Number: volume.Number(), Size: volume.Size(), Generations: volume.Generations()})
	}
	return all
}

func lacksChanges(v view.Volume) bool {
	_, isKnown := v.Changes()
	return !isKnown
}

func (o *Options) viewOptions(status model.Status, since string) view.Options {
	// restic reads whole pieces, in an order of its own.
	return view.Options{Resource: o.Resource, Scratch: o.Scratch, ScratchLimit: o.ScratchLimit, Follower: status.ID, Since: since,
		Once: o.Destination.Restic == "", GivesWay: true, IsUrgent: o.IsUrgent, Force: o.Force}
}

// openView opens a view whose changes cover all that the destination lacks.
func (o *Options) openView(status model.Status) (view.Source, error) {
	since := ""
	if status.Newest != nil && !o.Force {
		since = status.Newest.Mark
	}
	// The tracked changes are useless for a volume that the destination lacks, and unreliable for one that has another
	// size there.
	isUnreliable := func(volume view.Volume) bool {
		stored := status.Newest.Volume(volume.Number())
		_, isKnown := volume.Changes()
		return isKnown && (since == "" || stored == nil || stored.Size != volume.Size())
	}
	for {
		options := o.viewOptions(status, since)
		options.KeepsUp = since != ""
		v, err := o.OpenView(options)
		if err != nil || !slices.ContainsFunc(v.Volumes(), isUnreliable) {
			return v, err
		}
		v.Close()
		if since == "" {
			panic("backup: a view knows the changes since no earlier view")
		}
		since = ""
	}
}
