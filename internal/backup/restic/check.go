package restic

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/pattern"
)

// This file runs "restic check", and records the corruption that it finds in a note, which is urbd's metadata record in
// the repository. A read-back is the daily check, which also reads the next part of the data. The catalog is the result
// of replaying all notes.

var (
	// saysPackIsMissing is enough to fail a check. restic 0.14 would go on to retry each tree in that pack for most of
	// a minute.
	saysPackIsMissing = pattern.Lazy(`(?m)^pack [0-9a-f]+: does not exist`)
	// saysNothingOfData matches the lines of a check that has found nothing but unreadable snapshot files.
	saysNothingOfData = pattern.Lazy(`<snapshot/|load snapshot|damaged snapshot|restic repair snapshots|^The repository is damaged|repository contains errors|^\s*$`)
	// saysDamage matches a backup that could not load a file of the repository, whatever its exit code.
	saysDamage = pattern.Lazy(`invalid data returned|ciphertext verification failed|could not be loaded|not found in (the )?(repository|index)|<(data|index)/\w+>.*(no such file|does not exist)`)
)

// runCheck returns errFaulty if the index, a tree or the data that were read have an error. An unreadable snapshot file
// does not count, because it affects only its own backup.
func (r *Repository) runCheck(ctx context.Context, lockTimeout time.Duration, extent ...string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	checking := &run{args: append([]string{"check", "--quiet"}, extent...), lockTimeout: lockTimeout}
	checking.said.heard = func(text []byte) {
		if line := saysPackIsMissing().Find(text); line != nil {
			cancel(fmt.Errorf("%w: %s", errFaulty, line))
		}
	}
	err := r.do(ctx, checking)
	if errors.Is(err, errFaulty) && isOnlyOfSnapshotFiles(checking.said.all()) {
		return nil
	}
	return err
}

func isOnlyOfSnapshotFiles(words string) bool {
	for line := range strings.Lines(words) {
		if !saysNothingOfData().MatchString(line) {
			return false
		}
	}
	return len(words) < keptBytes && saysSkipped().MatchString(words)
}

// check records damage only if restic finds errors twice, because it also counts a download that has failed as one.
func (r *Repository) check(ctx context.Context, c *catalog, extent ...string) (err error) {
	for range 2 {
		if err = r.runCheck(ctx, 0, extent...); !errors.Is(err, errFaulty) {
			return err
		}
	}
	damage := note{Damage: err.Error()}
	if newest := c.newest(); newest != nil {
		damage.Data = newest.key
	}
	return errors.Join(fmt.Errorf("%w: %w. Run '%s'", model.ErrDamaged, err, RepairCommand), r.recordDamage(ctx, c, damage))
}

// recordDamage stores a note of corruption, and applies it to c. restic needs the index, a lock and free space for
// that. If it fails, this node keeps the note locally.
func (r *Repository) recordDamage(ctx context.Context, c *catalog, n note, tags ...string) error {
	// The local copy comes first, because the command may be interrupted while restic waits for the store.
	notKept := r.Memory.keepDamage(c, n)
	notStored := r.addNote(ctx, c, n, nil, tags...)
	if notStored == nil {
		r.Memory.dropDamage(c)
	} else {
		c.apply(n)
	}
	r.Memory.noteCorruption(c)
	if notStored != nil && notKept != nil {
		return fmt.Errorf("the damage could be recorded neither in the repository (%w) nor on this machine (%w)", notStored, notKept)
	}
	return nil
}

// readBack has restic check its index and trees, and the next part of its data.
func (r *Repository) readBack(ctx context.Context, c *catalog) error {
	next := c.settings
	next.Maintained, next.Part = time.Now().UTC(), next.Part+1
	part := (next.Part-1)%Parts + 1
	if part == Parts {
		next.Checked = next.Maintained
	}
	if err := r.check(ctx, c, fmt.Sprintf("--read-data-subset=%d/%d", part, Parts)); err != nil {
		return err
	}
	return r.addNote(ctx, c, note{Settings: &next}, nil)
}

func (c *catalog) isReadBackDue() bool { return time.Since(c.Maintained).Abs() >= maintenancePeriod }

// ReadBackIfIdle does the daily verification for a repository that receives no backups. A timer calls it each night.
func (r *Repository) ReadBackIfIdle(ctx context.Context) error {
	c, err := r.readCatalog(ctx)
	if err != nil {
		return err
	}
	return r.readBackIfIdle(ctx, c)
}

// readBackIfIdle does the read-back only if no backup was stored within maintenancePeriod. A backup prunes only when it
// finds the read-back due, so doing it here would keep the backups from pruning.
func (r *Repository) readBackIfIdle(ctx context.Context, c *catalog) error {
	newest := c.newest()
	if newest == nil || c.ID == "" || c.damage != "" || time.Since(newest.Time).Abs() < maintenancePeriod || time.Since(c.Maintained).Abs() < maintenancePeriod/2 {
		return nil
	}
	if err := r.readBack(ctx, c); err != nil || len(c.unreadable) > 0 {
		return err
	}
	// Each read-back stores the settings again, and each note slows all listings down.
	unneeded := c.unneeded()
	var replaced []string
	for _, n := range c.notes {
		if n.Settings != nil && slices.Contains(unneeded, n.of.ID) {
			replaced = append(replaced, n.of.ID)
		}
	}
	_ = r.forgetAll(ctx, replaced) // A store may refuse to remove.
	return nil
}
