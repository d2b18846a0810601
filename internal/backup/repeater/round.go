package repeater

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/farcopy"
)

// This file runs a round of the backup unit in the background: one backup, or one verification of the stored backups.

// stallLimit is longer than the time after which a sender without progress loses its lease.
const stallLimit = 3 * time.Minute

var errStalled = errors.New("the backup has made no progress for three minutes, and was given up. Check this node's disks, the link and the folder's disk")

// A round is one backup or verification by this node. The unit keeps polling meanwhile.
type round struct {
	isBackup bool
	began    time.Time
	hasHelp  bool // Another node could have sent a backup when the round began.
	ctx      context.Context

	done   chan struct{} // It is closed when result and err are set.
	result backup.Result
	err    error
}

// ended returns a channel that is closed when the round has ended. For a nil round it returns nil.
func (r *round) ended() <-chan struct{} {
	if r == nil {
		return nil
	}
	return r.done
}

// hasStalled reports whether the round was cancelled for lack of progress. The round may not have ended, because it may
// hang in the kernel.
func (r *round) hasStalled() bool { return errors.Is(context.Cause(r.ctx), errStalled) }

func (r *runner) startBackup(ctx context.Context, self fitness) *round {
	ctx, cancel := context.WithCancelCause(ctx)
	next := &round{isBackup: true, began: r.now().steady, hasHelp: len(self.fitPeers) > 0, ctx: ctx, done: make(chan struct{})}
	watchdog := time.AfterFunc(stallLimit, func() { cancel(errStalled) })
	var (
		mu       sync.Mutex
		lastStep backup.Step
		lastDone int64
	)
	progress := func(step backup.Step, done, _ int64) {
		mu.Lock()
		defer mu.Unlock()
		if step == backup.Copying && lastStep != step {
			r.publish(func(s *farcopy.Status) { s.IsCopying = true })
		}
		if step != lastStep || done != lastDone { // A receiver that hangs repeats its last numbers.
			watchdog.Reset(stallLimit)
		}
		lastStep, lastDone = step, done
	}
	folderID, retention := r.watch.folderID, retentionOfRound(r.retention, r.seen.retention, r.status.Owed != 0)
	go func() {
		defer close(next.done)
		defer cancel(nil)
		defer watchdog.Stop()
		next.result, next.err = r.send(ctx, folderID, retention, progress)
	}()
	return next
}

func (r *runner) startReadBack(ctx context.Context) *round {
	ctx, cancel := context.WithTimeout(ctx, maintenancePeriod/4)
	next := &round{ctx: ctx, done: make(chan struct{})}
	go func() {
		defer close(next.done)
		defer cancel()
		next.err = r.maintain(ctx)
	}()
	return next
}

func (r *runner) finishRound() {
	last, now := r.round, r.now().steady
	r.round = nil
	switch {
	case errors.Is(last.err, backup.ErrBusy): // Another node has been quicker since the last poll.
		r.restsUntil = now.Add(shortestPause)
	case !last.isBackup:
		if last.err != nil { // The next poll shows any damage, and whether the folder can be reached.
			r.log.Warn().Err(last.err).Msg("the stored backups could not be verified")
		}
	case last.result.IsNew:
		r.log.Info().Str("state", last.result.Name).Bool("read_all", last.result.HasReadAll).Int64("changed_bytes", last.result.Changed).
			Int64("sent_bytes", last.result.Sent).Bool("healed", last.result.Healed).Msg("a backup is stored")
		if last.result.Warning != "" {
			r.log.Warn().Msg(last.result.Warning)
		}
		r.publish(func(s *farcopy.Status) { s.Owed = 0 })
		r.sendErr, r.restsUntil = last.err, last.began.Add(r.turn.succeeded())
	default:
		r.sendErr = last.err
		if last.hasStalled() {
			r.sendErr = errStalled
		}
		isOurFault := last.hasStalled() || errors.Is(last.err, backup.ErrNotFit)
		r.restsUntil = now.Add(r.turn.failed(isOurFault && last.hasHelp))
	}
}
