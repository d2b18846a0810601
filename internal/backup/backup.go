// Package backup copies a frozen view of a resource to a destination: a folder on this or another machine, or a restic
// repository. Destination hides which of the two engines is in use.
//
//	view.View --> sender: read, hash, compare --> link: zstd, ssh --> folder.Writer --> qcow2
//	          --> restic.Writer: a tree of pieces, through FUSE --> restic
//
// A backup has all volumes of a resource at one instant. Flags and stored keys call it a "state".
// docs/internals/backup.md describes both formats, and the reasons for them.
//
// The files:
//
//	backup.go        Run, which makes one backup
//	passes.go        the one or two passes over the volumes
//	writer.go        the interface that both engines offer to Run
//	sender.go        the pipeline that sends changed blocks to a folder
//	destination.go   Destination: its syntax, and reading and maintaining it
//	list.go          the listing of a destination that may not exist yet
//	saved.go         the destination that the name of a resource stands for
//	knownfolders.go  the IDs of the folders that this node has used
//	differences.go   the blocks in which a backup differs from a volume
//	generations.go   the data generations of a volume, without a view
//	keys.go          the name and the credentials of a restic repository
//	keyfiles.go      --password-file and --env-file
//	inventory.go     the periodic listing and verification of repositories
//	stall.go         the watchdog for a local folder that hangs
//
// The packages below:
//
//	model       the types and decisions that both engines share
//	folder      the engine that stores chains of qcow2 images in a folder
//	restic      the engine that stores in a restic repository
//	link        the protocol to a folder on another machine
//	block       blocks, their hashes, and batches of them
//	qcow2       the image format
//	confined    file access that cannot leave a folder
//	envfile     the parser for --env-file
//	setup       the configuration that is stored with each backup
//	farcopy     the files of a scheduled backup on a node
//	repeater    the command and the unit that run scheduled backups
//	restore     restoring to a file, a disk or a resource
//	unfinished  the daemon's record of a restore that has not ended
//	undo        snapshots and rollbacks
//	verbs       the command line
//	hangtest    a folder that hangs, for tests
//	e2e         tests on real daemons
package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/restic"
	"github.com/urbd/urbd/internal/view"
)

// Callers tell these errors apart, for example to choose an exit code.
var (
	// ErrBusy means that another sender is using the destination.
	ErrBusy = model.ErrBusy
	// ErrNotFit means that this node cannot open a view, has no quorum, or has older data than the newest backup.
	// Another node may succeed.
	ErrNotFit = errors.New("this node is not fit for a backup")
	// ErrForeign means that the destination has the backups of another volume.
	ErrForeign = model.ErrForeign
	// ErrDamaged means that a backup is corrupt or has been modified.
	ErrDamaged = model.ErrDamaged
	// ErrVanished means that the destination of the earlier backups no longer exists.
	ErrVanished = model.ErrVanished
)

// Retention is the policy that selects the backups to keep.
type Retention = model.Retention

// Options describe one backup.
type Options struct {
	Resource    string
	Node        string // The name of this node, which is stored with the backup.
	Destination Destination

	Retention *Retention // If not nil, it replaces the destination's retention policy.
	Force     bool       // Store the backup even if it is older than the newest one, or of another volume.
	AnyDate   bool       // Store the backup even if the newest one has a later date.
	// Origin names the backup from which "init --from" has created the resource. If that is the destination's newest
	// backup, the destination accepts the new resource's data.
	Origin string

	// Snapshot, unless it is empty, is the name under which the backup is pinned. A snapshot has the data of the
	// instant at which it begins, however much it has to read.
	Snapshot string
	IsUrgent bool // A user is waiting, so earlier backups are not verified.

	// Unless Anew is set, a destination that has vanished is an error, and is not created again.
	FolderID string // If not empty, it is the ID that the destination is expected to have.
	Memory   string // If not empty, it is the root of the state files in which this node records those IDs.
	Anew     bool

	Attachments map[string][]byte // These small files are stored with the backup.

	Scratch      string // This and ScratchLimit are as in view.Options.
	ScratchLimit int64
	OpenView     func(view.Options) (view.Source, error)

	// Admitted, unless it is nil, is called with the instant of each view that the destination has accepted, before the
	// view is read.
	Admitted func(time.Time)

	Progress func(step Step, done, total int64) // It may be nil. The numbers are bytes of the volumes.
	Stderr   io.Writer                          // It gets the messages of ssh, and may be nil.
}

// A Step is a part of a backup that may take long.
type Step string

// The steps come in this order.
const (
	Checking   Step = "checking the destination"
	Copying    Step = "copying"
	CatchingUp Step = "copying what has changed meanwhile"
	Pruning    Step = "verifying and pruning"

	// Waiting may be reported at any time, and from any goroutine. It has no total, and only shows that restic is
	// making progress.
	Waiting Step = "waiting for restic"
)

// Result describes what Run has done. Newest and Name are also set after an error, if the destination was reached and
// belongs to the resource.
type Result struct {
	Newest time.Time `json:"Newest"` // The instant of the destination's newest backup, or zero.
	Name   string    `json:"Name"`   // The name of that backup.
	IsNew  bool      `json:"IsNew"`  // This run has stored that backup.

	HasReadAll bool  `json:"HasReadAll"` // The changes were not known for some volume.
	Read       int64 `json:"Read"`       // The bytes read from the view.
	Changed    int64 `json:"Changed"`    // The bytes that differ from the previous backup.
	Sent       int64 `json:"Sent"`       // The bytes sent to another machine.
	Kept       int   `json:"Kept"`       // The number of backups that the destination has now.

	FolderID string   `json:"FolderID"`
	Pinned   string   `json:"Pinned"`  // The backup that was pinned because it has writes which a forced one lacks.
	Healed   bool     `json:"Healed"`  // The previous backup was corrupt, and this one is intact.
	Damaged  []string `json:"Damaged"` // The names of the destination's corrupt backups.
	Warning  string   `json:"Warning"` // What has failed without harm to the new backup.
}

// maxRestarts limits how often Run starts over after view.ErrRepaired, view.ErrOverwritten or errFirstPassStale.
const maxRestarts = 8

// errFirstPassStale means that the second pass cannot build on the first.
var errFirstPassStale = errors.New("a volume was added, removed or resized during the backup, or a scrub has found a difference. Repeat the command")

// foundCorruption is corruption that was detected while a backup was stored or verified. The folder has recorded it.
type foundCorruption struct{ error }

func (m foundCorruption) Unwrap() error { return m.error }

// Run makes one backup. If that turns out to share corrupt blocks of a folder, Run makes a second one, which stores
// those blocks again.
func Run(ctx context.Context, o Options) (Result, error) {
	if err := model.CheckSnapshotName(o.Snapshot); o.Snapshot != "" && err != nil {
		return Result{}, err
	}
	for restarts, mayHeal := 0, o.Destination.Restic == ""; ; restarts++ {
		r, err := o.runOnce(ctx)
		_, isDamaged := errors.AsType[foundCorruption](err)
		switch mayRepeat := errors.Is(err, view.ErrRepaired) || errors.Is(err, view.ErrOverwritten); {
		case isDamaged && mayHeal && ctx.Err() == nil:
			mayHeal = false
		case (mayRepeat || errors.Is(err, errFirstPassStale)) && restarts < maxRestarts && ctx.Err() == nil:
		case mayRepeat, errors.Is(err, view.ErrUnreadable), errors.Is(err, view.ErrCorrupt):
			return r, fmt.Errorf("%w: %w", ErrNotFit, err)
		default:
			return r, err
		}
	}
}

func (o Options) runOnce(ctx context.Context) (r Result, err error) {
	// Nearly all memory is buffers without pointers, so a collection costs little, and the usual pace would double that memory.
	defer debug.SetGCPercent(debug.SetGCPercent(25))
	// A goroutine that is blocked on a disk keeps its P for a while, which leaves a CPU idle if there are few.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(max(runtime.GOMAXPROCS(0), window+2)))
	known, err := o.expectedID()
	if err != nil {
		return r, err
	}
	w, err := o.openWriter(ctx, known)
	if err != nil {
		return r, o.Destination.explain(err)
	}
	err = o.run(ctx, w, known, &r)
	r.Sent = sent(w)
	switch {
	case errors.Is(err, model.ErrOlder), errors.Is(err, restic.ErrDisputed):
		err = fmt.Errorf("%w: %w", ErrNotFit, err)
	case errors.Is(err, ErrForeign), errors.Is(err, ErrDamaged):
		r.Newest, r.Name = time.Time{}, "" // That backup is not one that this resource can rely on.
	}
	return r, o.Destination.explain(errors.Join(err, w.Close()))
}

func (o *Options) progressOf(step Step) model.Progress {
	return func(done, total int64) {
		if o.Progress != nil && total > 0 {
			o.Progress(step, done, total)
		}
	}
}

func (o *Options) run(ctx context.Context, w writer, known string, r *Result) error {
	status := w.Status()
	// A different folder that has backups is checked by its backups, because administrators rotate their backup disks.
	if known != "" && status.ID != known && status.Newest == nil {
		return ErrVanished
	}
	r.FolderID = status.ID
	o.remember(status.ID)
	if newest := status.Newest; newest != nil && IsNameOf(o.Resource, newest.Resource) {
		r.Newest, r.Name = newest.Time, newest.Name()
	}
	if err := w.Verify(ctx, o.progressOf(Checking)); err != nil {
		return err
	}
	if err := o.send(ctx, w, status, r); err != nil {
		return err
	}
	backup, err := w.Commit(ctx)
	if err != nil {
		return err
	}
	r.Newest, r.Name, r.IsNew, r.Changed = backup.Time, backup.Name(), true, backup.Changed
	left, err := w.Prune(ctx, o.progressOf(Pruning))
	switch {
	case err != nil:
		return fmt.Errorf("the backup %s is stored, but could not be verified, or earlier ones could not be removed: %w", r.Name, err)
	case left.Damage != "":
		return foundCorruption{fmt.Errorf("%w: %s: %s. Check the disk of the folder", ErrDamaged, r.Name, left.Damage)}
	}
	r.Kept, r.Damaged, r.Warning = left.Kept, left.Damaged, left.Warning
	r.Healed = !left.MayShareCorruption && status.Newest != nil && (status.Newest.Damage != "" || slices.Contains(left.Damaged, status.Newest.Name()))
	return nil
}
