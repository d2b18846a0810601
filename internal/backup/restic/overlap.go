package restic

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// This file handles a sender whose restic has lost its lock. That happens when a machine is paused for half an hour, or
// when its clock is wrong by as much. A pruning then removes packs that the paused restic has written or relies on, and
// that restic goes on to store an index and a snapshot which refer to them.

// lockLifetime is the age from which restic takes a lock for stale.
const lockLifetime = 30 * time.Minute

// A checkpoint is a time up to which no pruning is known to have overlapped a Writer.
type checkpoint struct {
	time     time.Time
	sequence int64 // The sequence number of the settings.
}

func checkpointOf(c *catalog) checkpoint { return checkpoint{time.Now(), c.settingsSequence} }

// isLongAgo reports whether a lock from then may have become stale. Only the wall clock counts the time in which a machine sleeps.
func (m checkpoint) isLongAgo() bool {
	return max(time.Since(m.time), time.Since(m.time.Round(0)).Abs()) > lockLifetime-5*time.Minute
}

// mayBePrunedSince detects urbd's prunings by the settings, which urbd stores again before each one, and allows for
// those of other programs once the lock may be stale.
func (c *catalog) mayBePrunedSince(m checkpoint) bool {
	return c.settingsSequence != m.sequence || m.isLongAgo()
}

// checkUnpruned has restic check the repository if a pruning may have run beside w. If that has lost anything, all that w has stored
// is taken out again, and the index is made anew, because later backups would otherwise rely on the lost packs.
func (w *Writer) checkUnpruned(ctx context.Context) error {
	r, c := w.repository, w.catalog
	if !c.mayBePrunedSince(w.since) {
		return nil
	}
	// The pruning may still be running. A lock whose restic has died ends within its lifetime.
	const idleTimeout = lockLifetime + time.Minute
	runWaiting := func(args ...string) error { return r.do(ctx, &run{args: args, lockTimeout: idleTimeout}) }
	checked := checkpointOf(c)
	err := r.runCheck(ctx, idleTimeout)
	if err == nil {
		w.since = checked
		w.catalog, err = r.readCatalog(ctx) // The check may have taken long.
	}
	if !errors.Is(err, errFaulty) {
		return err
	}
	err = runWaiting("rebuild-index", "--quiet")
	if ids := c.snapshotsOf(w.keys); err == nil && len(ids) > 0 {
		err = runWaiting(append([]string{"forget", "--quiet"}, ids...)...)
	}
	if err == nil {
		err = r.check(ctx, c)
	}
	if err != nil {
		return fmt.Errorf("the repository has lost data while the new backup was stored: %w", err)
	}
	return errors.New("the repository was pruned while this backup stood still, so the new backup is not kept. Repeat the command")
}
