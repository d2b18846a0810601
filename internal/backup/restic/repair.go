package restic

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/prose"
)

// This file is "urbdadm backup --repair". It removes no backup, because a damaged file may still be replaced from a copy.

// repair rebuilds a corrupt index, and clears the record of corruption if the whole repository can be read then.
// Otherwise it finds out which backups are lost.
func (r *Repository) repair(ctx context.Context, c *catalog) error {
	if err := r.repairIndex(ctx, c); err != nil {
		return err
	}
	err := r.check(ctx, c, "--read-data")
	if errors.Is(err, errFaulty) {
		err = r.salvage(ctx, c, err)
	}
	if err != nil {
		return err
	}
	// "restic repair snapshots" cuts the lost blobs out of a file, and keeps the tags. A check then finds nothing wrong with a table.
	for _, s := range c.backups {
		if s.isLost {
			continue
		}
		if _, err := r.readTable(ctx, &s); errors.Is(err, model.ErrDamaged) {
			return fmt.Errorf("%w. Give this one up with 'restic forget %.8s %.8s', and repeat the command", err, s.note.ID, s.data.ID)
		} else if err != nil {
			return err
		}
	}
	// The note is stored even if no corruption is recorded here, because it voids the local records of other nodes.
	if err := r.addNote(ctx, c, note{IsRepaired: true}, nil); err != nil {
		return err
	}
	if len(c.vanished) > 0 {
		r.say("These backups have vanished, and are no longer expected: %s.", strings.Join(c.vanished, ", "))
	}
	r.Memory.dropDamage(c)
	fresh, err := r.readCatalog(ctx)
	if err != nil {
		return err
	}
	*c = *fresh
	if len(c.unreadable) > 0 {
		return fmt.Errorf("%w: %w", model.ErrDamaged, c.unreadableError())
	}
	return nil
}

// repairIndex has the index made again from the packs, if it is damaged or does not fit them.
func (r *Repository) repairIndex(ctx context.Context, c *catalog) error {
	err := r.runCheck(ctx, 0)
	if !errors.Is(err, errFaulty) {
		return err
	}
	if _, err = r.output(ctx, "rebuild-index", "--quiet"); err != nil {
		return errors.Join(err, r.check(ctx, c))
	}
	r.say("restic has found errors, and has rebuilt the index.")
	return nil
}

// salvage handles a repository that fails its check although its index is good. It returns nil if no backup needs the
// corrupt data, and they could be removed. Until then the repository refuses backups, because restic would build them
// on the corrupt blobs.
func (r *Repository) salvage(ctx context.Context, c *catalog, found error) error {
	var keys, names []string
	isIntact := map[[sha256.Size]byte]bool{}
	for _, s := range c.backups {
		if s.isLost {
			continue
		}
		if err := r.verify(ctx, &s, isIntact); errors.Is(err, model.ErrDamaged) {
			keys, names = append(keys, s.key), append(names, s.remembered().String())
		} else if err != nil {
			return errors.Join(found, err)
		}
	}
	if err := r.recordDamage(ctx, c, note{Damage: c.damage}, lostTag+strings.Join(keys, ".")+"."); err != nil {
		return errors.Join(found, err)
	}
	if len(keys) > 0 {
		var ids []string
		for _, id := range c.snapshotsOf(keys) {
			if id != "" {
				ids = append(ids, fmt.Sprintf("%.8s", id))
			}
		}
		return fmt.Errorf("%w: %s. That costs %s, which are %d of %d backups. The volume may still have the lost data: "+
			"run 'restic repair packs' on the corrupt packs, which needs restic 0.17, make a backup with --force, and run '%s' again. "+
			"Good copies of the files help too. Only if neither does, give the lost backups up with 'restic forget %s', and repair again",
			model.ErrDamaged, c.damage, prose.List(names, "and"), len(names), len(c.backups), RepairCommand, strings.Join(ids, " "))
	}
	err := r.removeUnusedDamage(ctx, c)
	if err != nil {
		return fmt.Errorf("%w: %s. No backup needs what is damaged, but it could not be removed: %w", model.ErrDamaged, c.damage, err)
	}
	return nil
}

// removeUnusedDamage removes all data that belong to no backup, and to no snapshot of another program.
func (r *Repository) removeUnusedDamage(ctx context.Context, c *catalog) error {
	if err := c.unreadableError(); err != nil {
		return err
	}
	ids := c.idsOf(func(s snapshot) bool { return s.tag(dataTag) != "" && c.backup(s.tag(dataTag)) == nil })
	// The corrupt file may be that of a note which commits no backup. The note of corruption that was just stored stays
	// in force.
	unneeded := c.unneeded()
	for _, n := range c.notes {
		if n.of.ID == "" || n.Backup != nil && c.backup(n.Data) != nil {
			continue
		}
		ids = append(ids, n.of.ID)
		if !slices.Contains(unneeded, n.of.ID) {
			if err := r.copyNote(ctx, c, n); err != nil {
				return err
			}
		}
	}
	if err := r.forgetAll(ctx, ids); err != nil {
		return err
	}
	if err := r.runCheck(ctx, 0); err != nil {
		return err
	}
	if err := r.addNote(ctx, c, note{Settings: new(c.settings)}, nil); err != nil { // It announces the pruning.
		return err
	}
	if _, err := r.output(ctx, "prune", "--quiet", "--max-unused", "0"); err != nil {
		return err
	}
	return r.runCheck(ctx, 0, "--read-data")
}

// verify reads a backup, except the pieces that are known to be intact. It reads one piece of each folder in any case, because the
// folder's tree may be this backup's own.
func (r *Repository) verify(ctx context.Context, s *backup, isIntact map[[sha256.Size]byte]bool) error {
	t, err := r.readTable(ctx, s)
	if err != nil {
		return err
	}
	reader := r.readerOf(s, t)
	defer reader.Close()
	for _, p := range t.Volumes {
		var indexes []int64
		for _, index := range p.withData([]block.Run{{Count: block.Count(p.Size)}}) {
			isFirstOfFolder := len(indexes) == 0 || indexes[len(indexes)-1]/piecesInFolder != index/piecesInFolder
			if isFirstOfFolder || !isIntact[p.entries[index].digest] {
				indexes = append(indexes, index)
			}
		}
		err := reader.each(ctx, p, indexes, func(index int64, _ []byte) error {
			isIntact[p.entries[index].digest] = true
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// say prints a line for the user, if there is one.
func (r *Repository) say(format string, args ...any) {
	if r.Stderr != nil {
		fmt.Fprintf(r.Stderr, format+"\n", args...)
	}
}
