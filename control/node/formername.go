package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/urbd/urbd/control/node/internal/journal"
	"github.com/urbd/urbd/internal/backup/unfinished"
	"github.com/urbd/urbd/internal/ondisk/knowndisks"
	"github.com/urbd/urbd/internal/statefile"
)

// This file moves a resource's files to its new name, after the configuration has renamed it while it was down. The
// daemon detects such a rename only when the first disk is attached. By then the resource has read its votes and
// records under the wrong name, so it is recreated.

// adoptFormerFiles checks whether the disk that a command is about to attach belonged to another name, and closes the
// disk unless the attach may go on. isRecreated says that another resource object has replaced r. The caller holds the
// admin lock.
func (r *resource) adoptFormerFiles(ctx context.Context, v *volume, o *openedDisk) (isRecreated bool, err error) {
	if o.err != nil || o.admission == nil {
		return false, nil
	}
	move, err := r.planMove(o.admission)
	if move == nil && err == nil {
		return false, nil
	}
	r.closeBacking(v, o.backing)
	if err != nil {
		return false, err
	}
	return true, r.recreate(ctx, move)
}

// planMove returns a function that moves the resource's files as the disk's history requires, or nil if they stay.
func (r *resource) planMove(a *knowndisks.Admission) (move func() error, _ error) {
	n, name := r.n, r.name()
	lasting := statefile.Roots{statefile.VarLib: n.cfg.VarLib} // urbdadm has just written the files in the run directory.
	hasMinor := func(minor uint32) bool { return r.volumeByMinor(minor) != nil }
	lacksMinor := func(minor uint32) bool { return !hasMinor(minor) }
	switch {
	case a.IsRecognised && r.isUnused() && n.find(a.Former) == nil && !slices.ContainsFunc(n.knownDisks.Minors(a.Former), lacksMinor):
		if err := n.roots().CheckRename(a.Former, name); err != nil {
			return nil, fmt.Errorf("%s has been renamed to %s, and has to come up under its old name first. %w", a.Former, name, err)
		}
		return func() error {
			r.log.Info().Str("from", a.Former).Strs("steps", n.roots().StepsAfterRename(a.Former, name)).Msg("renamed in the configuration")
			return lasting.Rename(a.Former, name, nil)
		}, nil
	case a.Former != "" && unfinished.IsNoted(n.cfg.VarLib, a.Former): // Only a volume has moved, or the minors have changed too.
		return nil, fmt.Errorf("the disk was last attached to %s, whose restore has not ended, and %s would not know of that. "+
			"Bring the disk up as it was configured, and repeat the restore first. 'urbdadm create-md' gives its data up", a.Former, name)
	case a.IsNewcomer && r.isUnused() && !slices.ContainsFunc(n.knownDisks.Minors(name), hasMinor):
		return func() error { return lasting.Vacate(name) }, nil
	}
	return nil, nil
}

// isUnused reports whether the resource has nothing but its configuration, as in the middle of "urbdadm up".
func (r *resource) isUnused() bool {
	if r.isPrimary() {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return !slices.ContainsFunc(r.volumes, func(v *volume) bool { return v.disk != nil || v.dev != nil }) &&
		!slices.ContainsFunc(r.conns, func(c *connection) bool { return c.wanted })
}

// recreate removes an unused resource, calls between, and creates the resource again as it was configured.
func (r *resource) recreate(ctx context.Context, between func() error) error {
	n, k := r.n, r.record()
	r.remove()
	failed := between()
	n.rereadKnownDisks()
	all := n.loadRecords([]journal.Record{k})
	if err := n.rebuildAll(context.WithoutCancel(ctx), all); err != nil {
		return errors.Join(failed, err)
	}
	all[0].commitChange()
	back, _ := all[0].recoveryState()
	select {
	case <-back:
		return failed
	case <-ctx.Done():
		return ctx.Err()
	}
}
