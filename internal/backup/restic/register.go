package restic

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/urbd/urbd/internal/backup/model"
)

// This file is for a location that has many repositories. restic can neither list nor delete repositories. So one more
// repository, the register, has their names, and a repository that is no longer needed is emptied.

// entryTag, with a name as its value, marks the snapshot that is an entry of a register.
const entryTag = "urbd-entry="

// Entries returns the names in a register. The error is model.ErrNoCatalog if there is no register.
func (r *Repository) Entries(ctx context.Context) (names []string, _ error) {
	c, err := r.readCatalog(ctx)
	if err != nil {
		return nil, err
	}
	for _, s := range c.snapshots {
		if name := s.tag(entryTag); name != "" {
			names = append(names, name)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names))), nil
}

// AddEntry adds a name, which has no comma, unless the register has it. It makes a register that is missing, which two callers must
// not do at once.
func (r *Repository) AddEntry(ctx context.Context, name string) error {
	names, err := r.Entries(ctx)
	if errors.Is(err, errMissing) {
		_, err = r.output(ctx, "init")
	}
	if err != nil || slices.Contains(names, name) {
		return err
	}
	return r.addFile(ctx, func(w io.Writer) error {
		_, err := io.WriteString(w, name+"\n")
		return err
	}, entryTag+name)
}

// RemoveEntry takes a name out of a register, if that has it.
func (r *Repository) RemoveEntry(ctx context.Context, name string) error {
	c, err := r.readCatalog(ctx)
	if errors.Is(err, errMissing) {
		return nil
	} else if err != nil {
		return err
	}
	return r.forgetAll(ctx, c.idsOf(func(s snapshot) bool { return s.tag(entryTag) == name }))
}

// Empty removes all backups and frees their room, unless isNeeded is true for one of them. No sender may be at work. Only the
// configuration and the key of the repository stay, and the snapshots of other programs.
func (r *Repository) Empty(ctx context.Context, isNeeded func(model.Backup) bool) (isEmpty bool, _ error) {
	c, err := r.readCatalog(ctx)
	if errors.Is(err, errMissing) {
		return true, nil
	} else if err != nil || slices.ContainsFunc(c.listing().Backups, isNeeded) {
		return false, err
	}
	if err := c.unreadableError(); err != nil {
		return false, err
	}
	if err := r.forgetAll(ctx, c.idsOf(func(s snapshot) bool { return slices.Contains(s.Tags, ownTag) })); err != nil {
		return false, err
	}
	// The snapshots of other programs must not be pruned with an index that is wrong.
	if err := r.repairIndex(ctx, c); err != nil {
		return false, err
	}
	_, err = r.output(ctx, "prune", "--quiet")
	return err == nil, err
}

func (c *catalog) idsOf(isWanted func(snapshot) bool) (ids []string) {
	for _, s := range c.snapshots {
		if isWanted(s) {
			ids = append(ids, s.ID)
		}
	}
	return ids
}
