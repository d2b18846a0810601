package scrub

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/gossip"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/internal/scrub/scrubbed"
	"github.com/urbd/urbd/internal/statefile"
)

// This file runs a scrub from its position to its end, and waits while an obstacle, such as a missing disk, keeps it
// from going on. The first pass compares all copies, and repairs what needs no decision. With --repair or --keep, a
// second pass returns to the blocks that were left, and overwrites the losing copies after saving them. A one-off job,
// such as --undo, uses the same type.

const (
	// manyBlocks is how many blocks may differ before a repair asks for confirmation. Silent corruption hits single
	// blocks. This many are more likely the work of a resync in the wrong direction, or of a write to a lower disk, and
	// then the majority may be wrong.
	manyBlocks = 2000

	reportEvery  = 500 * time.Millisecond
	firstPause   = 50 * time.Millisecond
	longestPause = 2 * time.Second
)

var errManyDiffer = fmt.Errorf("more than %d blocks differ", manyBlocks)

// job is a scrub or a one-off job while this node runs it.
type job struct {
	k *Manager
	// The scrub as it was when the job began.
	begunAs  *control.Scrub
	mayWrite bool // This node is the only Primary. The manager begins another job when that changes.
	pacer    *pacer
	cancel   context.CancelFunc
	ended    chan struct{}

	// These belong to the job's goroutine.
	s          control.Scrub
	view       View
	reportedAt time.Time
	file       scrubbed.File
	appended   uint64 // The blocks in file.
	// suspects are the extents in which the first pass has left blocks, from suspectsFrom on. Those before were compared by
	// another job, so the second pass reads them all again.
	suspects     []control.ScrubPosition
	suspectsFrom control.ScrubPosition
}

func startJob(ctx context.Context, k *Manager, s control.Scrub, view *View) *job {
	j := &job{k: k, begunAs: &s, s: *truncated(s), view: *view, mayWrite: view.isOnlyPrimary(), ended: make(chan struct{}),
		pacer: &pacer{latencies: k.res.Latencies}, suspectsFrom: s.Position}
	j.pacer.takeRates(view)
	if s.IsRepairing {
		j.suspectsFrom = control.ScrubPosition{Volume: math.MaxUint32}
	}
	ctx, j.cancel = context.WithCancel(ctx)
	go func() {
		defer close(j.ended)
		j.run(ctx)
	}()
	return j
}

// end ends the job, and returns how far it has come.
func (j *job) end() control.Scrub {
	j.cancel()
	<-j.ended
	if j.s.IsActive() {
		j.s.Step++
	}
	return j.s
}

func (j *job) run(ctx context.Context) {
	j.k.log.Info().Uint64("scrub", j.s.ID).RawJSON("options", encode(j.s.Options)).Uint32("volume", j.s.Position.Volume).
		Uint64("offset", j.s.Position.Offset).Msg("scrub running")
	var err error
	switch o := j.s.Options; {
	case o.BringBack != nil:
		err = j.bringBack(ctx)
	case o.Undo != 0:
		err = j.undo(ctx)
	case o.KeepPart != nil:
		err = j.keepPart(ctx)
	case o.GiveUp != nil:
		err = j.giveUp(ctx)
	default:
		err = j.scrub(ctx)
	}
	j.noteCount(ctx)
	switch {
	case err == nil:
		j.s.State = control.ScrubFinished
	case ctx.Err() != nil:
		return
	case errors.Is(err, errManyDiffer):
		j.s.State, j.s.Why = control.ScrubAsking, err.Error()
	default:
		j.s.State, j.s.Why = control.ScrubStopped, err.Error()
	}
	j.s.Ended = time.Now().Unix()
	j.report()
	j.k.log.Info().Uint64("scrub", j.s.ID).Str("why", j.s.Why).Uint64("differing", j.s.Differing).Uint64("mended", j.s.Rewritten).
		Uint64("repaired", j.s.Repaired).Uint64("left", j.s.Left).Msg("scrub " + string(j.s.State))
}

func (j *job) report() {
	if repaired := j.k.autoRepairs.takeCounts(); !j.s.Options.IsOneOff() || j.s.Options.KeepPart != nil {
		j.count(repaired)
	}
	j.s.Step++
	j.reportedAt = time.Now()
	j.k.report(j.s)
}

// progress reports that the job is running, unless it has just done so.
func (j *job) progress() {
	wasWaiting := j.s.State != control.ScrubRunning
	j.s.State, j.s.Why = control.ScrubRunning, ""
	if wasWaiting || time.Since(j.reportedAt) >= reportEvery {
		j.report()
	}
}

// scrub runs the passes, and retries after each transient error.
func (j *job) scrub(ctx context.Context) error {
	backoff := pause.Backoff{First: firstPause, Max: longestPause}
	for {
		before := j.s.Position
		err := j.runPasses(ctx)
		why, passes := whyWaiting(err)
		if !passes {
			return err
		}
		if j.s.Position != before {
			backoff.Reset()
		}
		if j.s.Why != why {
			j.s.State, j.s.Why = control.ScrubWaiting, why
			j.report()
		}
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
	}
}

// whyWaiting reports whether an error is transient, and describes it.
func whyWaiting(err error) (why string, passes bool) {
	if o, ok := errors.AsType[obstacle](err); ok {
		return o.Error(), true
	}
	for _, kind := range []error{repair.ErrInterrupted, repair.ErrNoGoodDisk, repair.ErrUnsupported, repair.ErrNotPrimary, repair.ErrOutOfRange} {
		if errors.Is(err, kind) {
			return kind.Error(), true
		}
	}
	return "", false
}

func (j *job) runPasses(ctx context.Context) error {
	for {
		j.view = j.k.res.View()
		if err := j.view.checkDisks(); err != nil {
			return err
		}
		if err := j.checkMany(); err != nil {
			return err
		}
		v, hasMore := j.view.volumeAt(j.s.Position)
		switch {
		case j.s.IsRepairing && !j.mayWrite:
			return obstacle("the repair needs exactly one Primary")
		case hasMore:
			if err := j.scan(ctx, v); err != nil {
				return err
			}
		case j.wantsSecondPass():
			j.beginSecondPass()
		default:
			j.s.State, j.s.Why = control.ScrubRunning, ""
			return j.k.awaitAutoRepair(ctx)
		}
	}
}

func (j *job) wantsSecondPass() bool {
	return overwrites(j.s.Options) && j.s.HadPrimary && !j.s.IsRepairing && j.s.Left > 0
}

// checkMany returns errManyDiffer if so many blocks differ that the administrator has to confirm the repair. It also
// counts the second pass, which may come weeks after the first.
func (j *job) checkMany() error {
	if !j.s.Options.Many && (j.wantsSecondPass() && j.s.Differing > j.k.many || j.s.Repaired > j.k.many) {
		return errManyDiffer
	}
	return nil
}

// beginSecondPass goes back to the first block that was left. What is left then is counted anew.
func (j *job) beginSecondPass() {
	var from control.ScrubPosition
	if len(j.s.Blocks) > 0 {
		from = j.s.Blocks[0].ScrubPosition
		from.Offset -= from.Offset % repair.ExtentBytes
	}
	j.s.IsRepairing, j.s.Left, j.s.Blocks, j.s.Outvoted = true, 0, nil, 0
	j.moveTo(from)
}

func (j *job) moveTo(p control.ScrubPosition) {
	j.s.Position = p
	j.s.Done, j.s.Total = j.view.measure(p)
	j.progress()
}

// save puts a change on stable storage.
func (j *job) save(ctx context.Context, volume uint32, c repair.Change) error {
	if !j.view.Home.Stores() {
		return errors.New("the daemon has no folder for saved blocks")
	}
	if j.file.Path == "" {
		j.file = scrubbed.NewFile(j.view.dir(), j.s.ID, j.view.Self)
	}
	file, home := j.file, j.view.Home
	save := func(dir string) error { return file.In(dir).Append(scrubbed.Block{Volume: volume, Change: c}) }
	if _, err := withFileTimeout(ctx, func() (any, error) { return nil, home.Use(statefile.Scrubs, save) }); err != nil {
		return err
	}
	j.appended++
	if saved := &j.s.Saved; saved.ID != j.s.ID || saved.Nodes&nodeSet(file.Node) == 0 {
		if saved.ID != j.s.ID {
			*saved = control.ScrubSaved{ID: j.s.ID}
		}
		saved.Nodes |= nodeSet(file.Node)
		j.report()
	}
	return nil
}

// noteCount stores how many blocks the job has saved, so that an undo notices if the file has lost some.
func (j *job) noteCount(ctx context.Context) {
	if j.appended == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), gossip.CloseTimeout)
	defer cancel()
	file, count, home := j.file, j.appended, j.view.Home
	note := func(dir string) error { return file.In(dir).NoteCount(count) }
	if _, err := withFileTimeout(ctx, func() (any, error) { return nil, home.Use(statefile.Scrubs, note) }); err != nil {
		j.k.log.Info().Err(err).Msg("the number of the saved blocks is not noted beside them")
	}
}

// fileTimeout is how long a job waits for the file system of the saved blocks.
const fileTimeout = time.Minute

// withFileTimeout runs f, which may hang on a file system, in a goroutine, and waits for it until fileTimeout or the
// end of ctx.
func withFileTimeout[T any](ctx context.Context, f func() (T, error)) (none T, _ error) {
	var value T
	ended := make(chan error, 1)
	go func() {
		var err error
		value, err = f()
		ended <- err
	}()
	select {
	case err := <-ended:
		return value, err
	case <-time.After(fileTimeout):
		return none, errors.New("the file system of the saved blocks does not answer")
	case <-ctx.Done():
		return none, ctx.Err()
	}
}
