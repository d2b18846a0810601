// Package backup copies frozen views of a resource into a place: a folder, here or on another machine, or a repository of restic.
//
//	view.View --> sender: read, hash, compare --> link: zstd, ssh --> folder.Writer --> qcow2
//	          --> restic.Writer: a tree of pieces, through FUSE --> restic
//
// docs/internals/backup.md has both formats, and the reasons for them.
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

// These are the refusals that a caller may want to tell apart.
var (
	// ErrBusy says that another sender has the folder.
	ErrBusy = model.ErrBusy
	// ErrNotFit says that this node gives no view, has no quorum, or has older data than the folder. Another node may be fit.
	ErrNotFit = errors.New("this node is not fit for a backup")
	// ErrForeign says that the folder belongs to another volume.
	ErrForeign = model.ErrForeign
	// ErrDamaged says that a state is not as it was stored.
	ErrDamaged = model.ErrDamaged
	// ErrVanished says that the folder of the earlier backups is not there.
	ErrVanished = model.ErrVanished
)

// Keep says which states stay.
type Keep = model.Keep

// Options describe one backup.
type Options struct {
	Resource string
	Node     string // The name of this node, which is stored with the state.
	Place    Place

	Keep    *Keep // If it is not nil, it is the folder's rule from now on.
	Force   bool  // The folder takes the state though that is older than its newest, or of another volume.
	AnyDate bool  // The folder takes the state though its newest has a later date.
	// Origin names the state from which the resource has started anew. The folder takes the next state if that is its newest.
	Origin string

	// Snapshot, unless it is empty, is the name under which the state stays. Such a state is of the instant at which the backup
	// begins to read, however much it has to read.
	Snapshot string
	IsUrgent bool // Somebody waits for the state, so no earlier states are read back.

	// No folder is begun where an earlier backup has had one, unless Anew is true.
	FolderID string // If it is not empty, it is the ID that the folder had.
	Memory   string // If it is not empty, this node notes the IDs of its folders below this root of package kept.
	Anew     bool

	Attachments map[string][]byte // These small files are stored with the state.

	Scratch      string // This and ScratchLimit are as in view.Options.
	ScratchLimit int64
	OpenView     func(view.Options) (view.Source, error)

	// Admitted may be nil. It is called with the instant of each view that the place has agreed to take, before that is read.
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

	// Waiting may come at any time, and from any goroutine. It has no total, and only says that restic is making progress.
	Waiting Step = "waiting for restic"
)

// Result is what a backup has done. Newest and Name are also set after an error, if the folder was reached and is the resource's.
type Result struct {
	Newest time.Time `json:"Newest"` // It is the instant of the folder's newest state, or zero.
	Name   string    `json:"Name"`   // It is the name of that state.
	IsNew  bool      `json:"IsNew"`  // This backup has made that state.

	HasReadAll bool  `json:"HasReadAll"` // The changes were not known for some volume.
	Read       int64 `json:"Read"`       // These bytes were read from the view.
	Changed    int64 `json:"Changed"`    // In these bytes the state differs from what the folder had.
	Sent       int64 `json:"Sent"`       // These bytes went to another machine.
	Kept       int   `json:"Kept"`       // So many states does the folder have now.

	FolderID string   `json:"FolderID"`
	Pinned   string   `json:"Pinned"`  // This state has writes that a forced one lacks, and is pinned for that reason.
	Healed   bool     `json:"Healed"`  // The state before was damaged, and this one is whole.
	Damaged  []string `json:"Damaged"` // These states of the folder are damaged.
	Warning  string   `json:"Warning"` // What has failed, although the backup is good.
}

// mostMends is how often a backup begins again because a bad sector that it has met was mended, or because of errOvertaken or
// view.ErrOverwritten.
const mostMends = 8

// errOvertaken says that the first pass of a backup cannot be built on.
var errOvertaken = errors.New("a volume was added, removed or resized during the backup, or a scrub has found a difference. Repeat the command")

// metDamage is damage that has come to light only while a state was stored or read back. The folder has noted it.
type metDamage struct{ error }

func (m metDamage) Unwrap() error { return m.error }

// Run makes one backup. If that turns out to stand on damaged blocks of a folder, it makes a second one, which heals them.
func Run(ctx context.Context, o Options) (Result, error) {
	if err := model.CheckSnapshotName(o.Snapshot); o.Snapshot != "" && err != nil {
		return Result{}, err
	}
	for mends, mayHeal := 0, o.Place.Restic == ""; ; mends++ {
		r, err := o.runOnce(ctx)
		_, isDamaged := errors.AsType[metDamage](err)
		switch mayRepeat := errors.Is(err, view.ErrMended) || errors.Is(err, view.ErrOverwritten); {
		case isDamaged && mayHeal && ctx.Err() == nil:
			mayHeal = false
		case (mayRepeat || errors.Is(err, errOvertaken)) && mends < mostMends && ctx.Err() == nil:
		case mayRepeat, errors.Is(err, view.ErrUnreadable), errors.Is(err, view.ErrRotten):
			return r, fmt.Errorf("%w: %w", ErrNotFit, err)
		default:
			return r, err
		}
	}
}

func (o Options) runOnce(ctx context.Context) (r Result, err error) {
	// Nearly all memory is buffers without pointers, so a collection costs little, and the usual pace would double that memory.
	defer debug.SetGCPercent(debug.SetGCPercent(25))
	// A goroutine that waits for a disk keeps its share of the runtime for a while, and with few CPUs that leaves one idle.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(max(runtime.GOMAXPROCS(0), window+2)))
	known, err := o.expectedID()
	if err != nil {
		return r, err
	}
	w, err := o.openWriter(ctx, known)
	if err != nil {
		return r, o.Place.explain(err)
	}
	err = o.run(ctx, w, known, &r)
	r.Sent = sent(w)
	switch {
	case errors.Is(err, model.ErrOlder), errors.Is(err, restic.ErrDoubted):
		err = fmt.Errorf("%w: %w", ErrNotFit, err)
	case errors.Is(err, ErrForeign), errors.Is(err, ErrDamaged):
		r.Newest, r.Name = time.Time{}, "" // That state is no backup of this resource to rely on.
	}
	return r, o.Place.explain(errors.Join(err, w.Close()))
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
	// Another folder with states is judged by those, because disks may take turns.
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
	state, err := w.Commit(ctx)
	if err != nil {
		return err
	}
	r.Newest, r.Name, r.IsNew, r.Changed = state.Time, state.Name(), true, state.Changed
	left, err := w.Prune(ctx, o.progressOf(Pruning))
	switch {
	case err != nil:
		return fmt.Errorf("the backup %s is stored, but could not be verified, or earlier ones could not be removed: %w", r.Name, err)
	case left.Damage != "":
		return metDamage{fmt.Errorf("%w: %s: %s. Check the disk of the folder", ErrDamaged, r.Name, left.Damage)}
	}
	r.Kept, r.Damaged, r.Warning = left.Kept, left.Damaged, left.Warning
	r.Healed = !left.MayShareCorruption && status.Newest != nil && (status.Newest.Damage != "" || slices.Contains(left.Damaged, status.Newest.Name()))
	return nil
}
