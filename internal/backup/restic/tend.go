package restic

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/backup/folder"
)

// This file does all that needs no volume.

const (
	// tendPeriod is how often a part is read back and the repository is pruned. Both keep all senders out meanwhile.
	tendPeriod = 24 * time.Hour
	// Parts is into how many parts the read-back cuts the repository.
	Parts = 30
	// orphanAge is by how much data without a note have to be older than the newest state. Younger ones may be on their way.
	orphanAge = 24 * time.Hour
)

// RepairCommand is what errors advise for a repository in doubt. A program with another command for that replaces the words.
const RepairCommand = "urbdadm backup RESOURCE --repair"

// Do is folder.Do.
func (r *Repository) Do(ctx context.Context, o folder.Order) (out folder.Outcome, _ error) {
	c, err := r.readCatalog(ctx)
	if isNew := errors.Is(err, errMissing) || err == nil && c.ID == "" && len(c.states) == 0; isNew && o.Task == folder.Create {
		c, err = r.create(ctx, c)
	} else if isNew {
		err = errMissing
	}
	if err != nil {
		return out, err
	}
	var s *state
	if o.Task == folder.Hold || o.Task == folder.Release || o.Task == folder.Suspect {
		if s, err = c.choose(o.State); err != nil {
			return out, err
		}
		out.State = s.State
	}
	isBusy := false
	switch o.Task {
	case folder.Watch:
		isBusy, err = r.isLocked(ctx)
	case folder.Hold:
		err = r.hold(ctx, c, s, o.Holder)
	case folder.Release:
		ending := slices.DeleteFunc(slices.Clone(s.Holds), func(h string) bool { return o.Holder != "" && h != o.Holder })
		if len(ending) > 0 {
			err = r.addNote(ctx, c, note{Data: s.key, Release: ending}, nil)
		}
	case folder.Suspect:
		if !s.isRewritten {
			err = r.addNote(ctx, c, note{Data: s.key, Damage: "a check has failed"}, nil)
		}
	case folder.Tend:
		if err = r.setRule(ctx, c, o.Care.Keep); err == nil {
			err = r.tend(ctx, c, o.Care.Frees)
		}
	case folder.Repair:
		err = r.mend(ctx, c)
	}
	out.Listing = c.listing()
	out.IsBusy = isBusy
	return out, err
}

func (r *Repository) setRule(ctx context.Context, c *catalog, k *folder.Keep) error {
	if k == nil || *k == c.Keep {
		return nil
	}
	if err := k.Check(); err != nil {
		return err
	}
	next := c.settings
	next.Keep = *k
	return r.addNote(ctx, c, note{Settings: &next}, nil)
}

// hold looks again after its note, because the state may have been forgotten meanwhile.
func (r *Repository) hold(ctx context.Context, c *catalog, s *state, holder string) error {
	if err := r.addNote(ctx, c, note{Data: s.key, Hold: holder}, nil); err != nil {
		return err
	}
	again, err := r.readCatalog(ctx)
	if err == nil {
		_, err = again.choose(s.Name())
	}
	return err
}

// tend forgets what nobody needs. Once in each tendPeriod it reads a part back and frees room, and with frees it only frees room.
// Nothing is removed from a repository that is in doubt.
func (r *Repository) tend(ctx context.Context, c *catalog, frees bool) error {
	if c.damage != "" {
		return fmt.Errorf("nothing is removed while the repository is in doubt: %s. Run '%s'", c.damage, RepairCommand)
	}
	isDue := !frees && time.Since(c.Tended).Abs() >= tendPeriod
	if isDue {
		if err := r.readBack(ctx, c); err != nil {
			return err
		}
	}
	if err := r.forget(ctx, c); err != nil || !isDue && !frees {
		return err
	}
	// Other senders learn from new settings that a pruning may have run beside them. readBack has stored such. A store that is
	// too full for them has to be pruned all the same.
	if frees {
		if err := r.addNote(ctx, c, note{Settings: new(c.settings)}, nil); errors.Is(err, errLocked) {
			return err
		}
	}
	// A repacking needs room, and restic removes no pack before it has ended. A full store can still lose the packs that nothing uses.
	_, err := r.output(ctx, "prune", "--quiet")
	if err != nil && !errors.Is(err, errLocked) {
		_, err = r.output(ctx, "prune", "--quiet", "--max-repack-size", "0")
	}
	if err != nil && !errors.Is(err, errLocked) { // restic also gives up at data that are missing.
		if damage := r.check(ctx, c); errors.Is(damage, folder.ErrDamaged) {
			return damage
		}
	}
	return err
}

// readBack has restic check its index and trees, and the next part of its data.
func (r *Repository) readBack(ctx context.Context, c *catalog) error {
	next := c.settings
	next.Tended, next.Part = time.Now().UTC(), next.Part+1
	part := (next.Part-1)%Parts + 1
	if part == Parts {
		next.Checked = next.Tended
	}
	if err := r.check(ctx, c, fmt.Sprintf("--read-data-subset=%d/%d", part, Parts)); err != nil {
		return err
	}
	return r.addNote(ctx, c, note{Settings: &next}, nil)
}

// check notes damage only if restic finds errors twice, because it also counts a download that has failed as one.
func (r *Repository) check(ctx context.Context, c *catalog, extent ...string) (err error) {
	for range 2 {
		if _, err = r.output(ctx, append([]string{"check", "--quiet", "--with-cache"}, extent...)...); !errors.Is(err, errFaulty) {
			return err
		}
	}
	damage := note{Damage: err.Error()}
	if newest := c.newest(); newest != nil {
		damage.Data = newest.key
	}
	if failed := r.addNote(ctx, c, damage, nil); failed != nil {
		return fmt.Errorf("%w, which could not be noted: %w", err, failed)
	}
	return fmt.Errorf("%w: %w. Mend it as restic's manual says under Troubleshooting, and run '%s'", folder.ErrDamaged, err, RepairCommand)
}

// mend ends the doubt if the whole repository can be read.
func (r *Repository) mend(ctx context.Context, c *catalog) error {
	if err := r.check(ctx, c, "--read-data"); err != nil {
		return err
	}
	// "restic repair snapshots" cuts the lost blobs out of a file, and keeps the tags. A check then finds nothing wrong with a table.
	for _, s := range c.states {
		if s.isRewritten {
			continue
		}
		if _, err := r.readTable(ctx, &s); errors.Is(err, folder.ErrDamaged) {
			return fmt.Errorf("%w. Give this one up with 'restic forget %.8s %.8s', and repeat the command", err, s.note.ID, s.data.ID)
		} else if err != nil {
			return err
		}
	}
	if c.damage == "" {
		return nil
	}
	return r.addNote(ctx, c, note{IsMended: true}, nil)
}

func (r *Repository) forget(ctx context.Context, c *catalog) error {
	if len(c.unneeded()) == 0 {
		return nil
	}
	// A hold may have come since c was read. And a note that restic has passed over may be all that keeps a state.
	fresh, err := r.readCatalog(ctx)
	if err != nil {
		return err
	}
	ids, err := r.output(ctx, "list", "snapshots", "--no-lock", "--quiet")
	if err != nil {
		return err
	}
	for id := range strings.FieldsSeq(string(ids)) {
		if !slices.ContainsFunc(fresh.snapshots, func(s snapshot) bool { return s.ID == id }) {
			return fmt.Errorf("the snapshot %.8s has just come, or cannot be read", id)
		}
	}
	unneeded := fresh.unneeded()
	if fresh.damage != "" || len(unneeded) == 0 {
		return nil
	}
	if err := r.forgetAll(ctx, unneeded); err != nil {
		return err
	}
	c.states = slices.DeleteFunc(fresh.states, func(s state) bool { return slices.Contains(unneeded, s.data.ID) })
	return nil
}

func (r *Repository) forgetAll(ctx context.Context, ids []string) error {
	for some := range slices.Chunk(ids, 1000) {
		if _, err := r.output(ctx, append([]string{"forget", "--quiet"}, some...)...); err != nil {
			return err
		}
	}
	return nil
}

// unneeded returns the IDs of the snapshots that may be forgotten. Any part of them may go without the rest.
func (c *catalog) unneeded() (ids []string) {
	newest := c.newest()
	if newest == nil {
		return nil
	}
	needed, isKept := c.Keep.Needed(c.listing().States), map[string]bool{}
	for _, s := range c.states {
		isKept[s.key] = needed[s.Number]
	}
	for _, s := range c.snapshots {
		key := s.tag(dataTag)
		if _, isState := isKept[key]; !isState && key != "" {
			isKept[key] = newest.data.Time.Sub(s.Time) < orphanAge
		}
		if key != "" && !isKept[key] {
			ids = append(ids, s.ID)
		}
	}
	hasSettings := false
	for i, n := range slices.Backward(c.notes) {
		isNeeded := isKept[n.Data] && n.Damage == "" || n.Settings != nil && !hasSettings
		if n.IsMended { // It goes only after the damage that it ends.
			isNeeded = slices.ContainsFunc(c.notes[:i], func(earlier note) bool { return earlier.Damage != "" })
		}
		if hasSettings = hasSettings || n.Settings != nil; !isNeeded && n.of.ID != "" {
			ids = append(ids, n.of.ID)
		}
	}
	return ids
}
