package restic

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/backup/model"
)

// This file has the operations on a repository that need no volume: listing, pinning, applying the retention policy and
// pruning. As in restic, "forget" removes snapshots and "prune" frees their space. urbd keeps its metadata in notes,
// which are small restic snapshots, and a backup is a snapshot with the data plus the note that commits it.

const (
	// maintenancePeriod is how often a part of the repository is verified, and the repository is pruned. Both lock all
	// senders out.
	maintenancePeriod = 24 * time.Hour
	// Parts is the number of parts into which the daily verification divides the repository.
	Parts = 30
	// orphanAge is how much older than the newest backup data without a note must be to be forgotten. Younger data may
	// belong to a backup in progress.
	orphanAge = 24 * time.Hour
	// keptUnpins is how many notes that remove a pin outlast their backups. They distinguish a deleted snapshot from
	// one that has vanished.
	keptUnpins = 32
)

// RepairCommand is what errors advise for a corrupt repository. A program that has another command for that replaces
// this text.
const RepairCommand = "urbdadm backup RESOURCE --repair"

// Do carries out an operation on the repository.
func (r *Repository) Do(ctx context.Context, o model.Operation) (out model.Outcome, _ error) {
	c, err := r.readCatalog(ctx)
	if isNew := errors.Is(err, errMissing) || err == nil && c.isNew(); isNew && o.Task == model.Create {
		c, err = r.create(ctx, c, "")
	} else if isNew {
		err = errMissing
	}
	if err != nil {
		return out, err
	}
	var s *backup
	if o.Task == model.AddPin || o.Task == model.RemovePin || o.Task == model.MarkSuspect {
		if s, err = c.choose(o.Backup); err != nil {
			return out, err
		}
		out.Backup = s.Backup
	}
	isBusy := false
	switch o.Task {
	case model.Watch:
		isBusy, err = r.isLocked(ctx)
	case model.AddPin:
		err = r.pin(ctx, c, s, o.Holder)
	case model.RemovePin:
		ending := slices.DeleteFunc(slices.Clone(s.Pins), func(h string) bool { return o.Holder != "" && h != o.Holder })
		if len(ending) > 0 {
			err = r.addNote(ctx, c, note{Data: s.key, Unpin: ending}, nil)
		}
	case model.MarkSuspect:
		if !s.isLost {
			err = r.recordDamage(ctx, c, note{Data: s.key, Damage: "a check has failed"})
		}
	case model.Maintain:
		_ = r.protectNotes(ctx, c) // A full store has to be pruned all the same, and each backup warns of the failure.
		if err = r.setRetention(ctx, c, o.Maintenance.Retention); err == nil {
			err = r.maintain(ctx, c, o.Maintenance.FreeSpace)
		}
	case model.Repair:
		err = r.repair(ctx, c)
	}
	out.Listing = c.listing()
	out.IsBusy = isBusy
	return out, err
}

func (r *Repository) setRetention(ctx context.Context, c *catalog, k *model.Retention) error {
	if k == nil || *k == c.Retention {
		return nil
	}
	if err := k.Check(); err != nil {
		return err
	}
	next := c.settings
	next.Retention = *k
	return r.addNote(ctx, c, note{Settings: &next}, nil)
}

// pin stores a pin, and then lists the repository again, because the backup may have been forgotten meanwhile.
func (r *Repository) pin(ctx context.Context, c *catalog, s *backup, holder string) error {
	if err := r.addNote(ctx, c, note{Data: s.key, Pin: holder}, nil); err != nil {
		return err
	}
	again, err := r.readCatalog(ctx)
	if err != nil {
		return err
	}
	if _, err := again.choose(s.Name()); err != nil {
		return err
	}
	if held := again.backup(s.key); held == nil || !slices.Contains(held.Pins, holder) {
		return errors.New("the repository does not list the note that restic has just stored. Check the store")
	}
	return nil
}

// maintain forgets the backups that are no longer needed. Once in each maintenancePeriod it also verifies a part and
// prunes, and if frees is set it prunes at once. Nothing is removed from a repository that needs a repair. Nothing is
// pruned without a check just before, because restic's pruning can lose data if the index refers to packs that are
// gone.
func (r *Repository) maintain(ctx context.Context, c *catalog, frees bool) (err error) {
	if c.damage != "" {
		return fmt.Errorf("nothing is removed while the repository needs a repair: %s. Run '%s'", c.damage, RepairCommand)
	}
	isDue := c.isReadBackDue()
	if frees {
		err = r.check(ctx, c)
	} else if isDue {
		err = r.readBack(ctx, c)
	}
	if err == nil {
		err = r.forget(ctx, c)
	}
	if err != nil || !isDue && !frees {
		return err
	}
	if err := c.unreadableError(); err != nil {
		return err
	}
	// New settings tell other senders that a pruning may have overlapped them. readBack has stored such settings
	// already. A store that is too full for them has to be pruned all the same.
	if frees {
		if err := r.addNote(ctx, c, note{Settings: new(c.settings)}, nil); errors.Is(err, errLocked) {
			return err
		}
	}
	// A repacking needs room, and restic removes no pack before it has ended. A full store can still lose the packs that nothing uses.
	_, err = r.output(ctx, "prune", "--quiet")
	if err != nil && !errors.Is(err, errLocked) {
		_, err = r.output(ctx, "prune", "--quiet", "--max-repack-size", "0")
	}
	if err != nil && !errors.Is(err, errLocked) { // restic also gives up at data that are missing.
		if damage := r.check(ctx, c); errors.Is(damage, model.ErrDamaged) {
			return damage
		}
	}
	if err == nil && frees && isDue { // No backup may follow that would do it. There is room for its note now.
		return r.readBack(ctx, c)
	}
	return err
}

func (r *Repository) forget(ctx context.Context, c *catalog) error {
	if len(c.unneeded()) == 0 {
		return nil
	}
	// A pin may have come since c was read. And a note that restic has passed over may be all that keeps a backup.
	fresh, err := r.readCatalog(ctx)
	if err != nil {
		return err
	}
	if err := fresh.unreadableError(); err != nil {
		return err
	}
	ids, err := r.snapshotIDs(ctx)
	if err != nil {
		return err
	}
	if unseen := without(ids, fresh.snapshots); len(unseen) > 0 {
		return fmt.Errorf("the snapshot %.8s has just come, or cannot be read", unseen[0])
	}
	unneeded := fresh.unneeded()
	if fresh.damage != "" || len(unneeded) == 0 {
		return nil
	}
	if err := r.forgetAll(ctx, unneeded); err != nil {
		return err
	}
	c.backups = slices.DeleteFunc(fresh.backups, func(s backup) bool { return slices.Contains(unneeded, s.data.ID) })
	return nil
}

// unneeded returns the IDs of the snapshots that may be forgotten. Forgetting only some of them is safe too.
func (c *catalog) unneeded() (ids []string) {
	newest := c.newest()
	if newest == nil {
		return nil
	}
	needed, isKept := c.Retention.Needed(c.listing().Backups), map[string]bool{}
	for _, s := range c.backups {
		isKept[s.key] = needed[s.Number]
	}
	for _, s := range c.snapshots {
		key := s.tag(dataTag)
		if _, isBackup := isKept[key]; !isBackup && key != "" {
			isKept[key] = newest.data.Time.Sub(s.Time) < orphanAge
		}
		if key != "" && !isKept[key] {
			ids = append(ids, s.ID)
		}
	}
	hasSettings, hasRepair, releases := false, false, 0
	for i, n := range slices.Backward(c.notes) {
		isNeeded := isKept[n.Data] && n.Damage == "" || n.Settings != nil && !hasSettings
		if n.IsRepaired { // It goes only after the damage that it ends.
			isNeeded = slices.ContainsFunc(c.notes[:i], func(earlier note) bool { return earlier.Damage != "" })
		}
		// The inventory of a node that lists the repository later needs these notes. Those that 0.6 has written were
		// not meant for that.
		switch {
		case !n.of.hasOwnHost():
		case n.IsRepaired && !hasRepair:
			isNeeded, hasRepair = true, true
		case len(n.Unpin) > 0 && releases < keptUnpins:
			isNeeded, releases = true, releases+1
		}
		hasSettings = hasSettings || n.Settings != nil
		if !isNeeded && n.of.ID != "" {
			ids = append(ids, n.of.ID)
		}
	}
	return ids
}
