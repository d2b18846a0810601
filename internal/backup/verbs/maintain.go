package verbs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/verb"
)

// This file has the modes of the verb backup that maintain a destination, and make no new backup.

// confirmRule names the backups that a new retention policy would remove, and asks. next is as for model.Listing.Removes.
func (c command) confirmRule(l model.Listing, rule backup.Keep, next time.Time) error {
	lost := l.Removes(rule, next)
	if len(lost) == 0 {
		return nil
	}
	fmt.Fprintf(c.Out, "The options replace the entire retention policy.\n  So far:      %v\n  From now on: %v\nThat removes these backups:\n", l.Keep, rule)
	for _, s := range lost {
		fmt.Fprintf(c.Out, "  %s\n", s.Name())
	}
	if c.DryRun || c.Has("yes") || terminal.Confirmed(c.In, c.Out) {
		return nil
	}
	return errors.New("the new retention policy was not confirmed, and nothing was changed. Give all options that the policy is to have, or answer 'yes', or add --yes in a script")
}

func (c command) pinState(ctx context.Context, o backup.Options, mode string) error {
	l, err := c.listOwn(ctx, o)
	if err != nil {
		return err
	}
	s, err := model.Choose(l.States, c.First(mode))
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", o.Place, err)
	case c.DryRun:
		fmt.Fprintf(c.Out, "The backup %s would be %sned.\n", s.Name(), mode)
		return nil
	case mode == "pin":
		if _, err = o.Place.Hold(ctx, s.Name(), model.Pin, c.Err); err == nil {
			fmt.Fprintf(c.Out, "The backup %s is pinned, and stays until 'urbdadm backup --unpin %d %s'.\n", s.Name(), s.Number, o.Place)
		}
		return err
	}
	// The pin of a restore is removed only if the backup has no pin of the user. A snapshot is deleted by its own
	// command.
	ending := slices.DeleteFunc(slices.Clone(s.Holds), func(h string) bool { _, isSnapshot := model.SnapshotOf(h); return isSnapshot })
	var staying []string
	if slices.Contains(ending, model.Pin) {
		ending, staying = []string{model.Pin}, slices.DeleteFunc(ending, func(h string) bool { return h == model.Pin })
	}
	for _, holder := range ending {
		if err := o.Place.Release(ctx, s.Name(), holder, c.Err); err != nil {
			return err
		}
	}
	switch {
	case len(s.Snapshots()) > 0:
		fmt.Fprintf(c.Out, "The backup %s is unpinned, but stays until 'urbdadm snapshot %s %s --delete'.\n", s.Name(), s.Resource, s.Snapshots()[0])
	case len(staying) > 0:
		fmt.Fprintf(c.Out, "The backup %s is unpinned, but %s has pinned it too. Repeat the command to end that too.\n", s.Name(), staying[0])
	case s.Renamed != "":
		fmt.Fprintf(c.Out, "The backup %s is unpinned, but stays for as long as the folder %q is there.\n", s.Name(), s.Renamed)
	default:
		fmt.Fprintf(c.Out, "The backup %s is unpinned, so the retention policy may delete it.\n", s.Name())
	}
	return nil
}

func (c command) pruneFolder(ctx context.Context, o backup.Options) error {
	l, err := c.listOwn(ctx, o)
	if err == nil && o.Keep != nil {
		err = c.confirmRule(l, *o.Keep, time.Time{})
	}
	if err != nil {
		return err
	}
	if c.DryRun {
		fmt.Fprintf(c.Out, "%s would be pruned.\n", o.Place)
		return nil
	}
	if l, err = o.Place.Tend(ctx, backup.Care{Keep: o.Keep, Frees: true}, c.Err); err != nil {
		return err
	}
	fmt.Fprintf(c.Out, "%s is pruned. Backups in the %s: %d.\n", o.Place, o.Place.Kind(), len(l.States))
	return nil
}

func (c command) repairCatalog(ctx context.Context, o backup.Options) error {
	if c.DryRun {
		fmt.Fprintf(c.Out, "%s would be repaired, if it is damaged.\n", o.Place)
		return nil
	}
	out, err := o.Place.Do(ctx, model.Order{Task: model.Repair, Resource: o.Resource}, nil, c.Err)
	if err != nil {
		return err
	}
	if o.Place.Restic != "" {
		fmt.Fprintf(c.Out, "restic has read all of %s, and found no error. It takes backups again.\n", o.Place)
		for _, s := range out.States {
			if s.Damage != "" {
				terminal.Labelled(c.Err, "warning", fmt.Sprintf("The backup %s is lost (%s).", s.Name(), notesOn(s)))
			}
		}
		return nil
	}
	fmt.Fprintf(c.Out, "The catalog is made again. The old one, and all that belongs to no backup, is in a folder unlisted-* there.\n\n")
	if err := printStates(c.Out, o.Place, out.Listing); err != nil {
		return err
	}
	fmt.Fprintln(c.Out, "Check that retention policy. The backups that it might remove are pinned. The next backup reads everything.")
	if last := len(out.States) - 1; last >= 0 && out.States[last].Node == "" {
		fmt.Fprintln(c.Out, "The newest backup no longer records which volume it is of, so the next one needs --force.")
	}
	return nil
}

func (c command) readBackIdleRepositories() int {
	if !slices.Equal(c.Words, []string{"all"}) || len(c.Options) > 1 || c.DryRun {
		return c.UsageError(fmt.Errorf("--if-due takes no other option and has no dry run: run '%s backup all --if-due'", c.Program))
	}
	ctx, stop := verb.Interruptible()
	defer stop()
	return c.reportBackup(ctx, backup.ReadBackIdleRepositories(ctx, c.Err))
}
