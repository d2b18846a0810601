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

// confirmRetention names the backups that a new retention policy would remove, and asks. next is as for model.Listing.Removes.
func (c command) confirmRetention(l model.Listing, retention backup.Retention, next time.Time) error {
	lost := l.Removes(retention, next)
	if len(lost) == 0 {
		return nil
	}
	fmt.Fprintf(c.Out, "The options replace the entire retention policy.\n  So far:      %v\n  From now on: %v\nThat removes these backups:\n", l.Retention, retention)
	for _, s := range lost {
		fmt.Fprintf(c.Out, "  %s\n", s.Name())
	}
	if c.DryRun || c.Has("yes") || terminal.Confirmed(c.In, c.Out) {
		return nil
	}
	return errors.New("the new retention policy was not confirmed, and nothing was changed. Give all options that the policy is to have, or answer 'yes', or add --yes in a script")
}

func (c command) pinBackup(ctx context.Context, o backup.Options, mode string) error {
	l, err := c.listOwn(ctx, o)
	if err != nil {
		return err
	}
	s, err := model.Choose(l.Backups, c.First(mode))
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", o.Destination, err)
	case c.DryRun:
		fmt.Fprintf(c.Out, "The backup %s would be %sned.\n", s.Name(), mode)
		return nil
	case mode == "pin":
		if _, err = o.Destination.Pin(ctx, s.Name(), model.UserPin, c.Err); err == nil {
			fmt.Fprintf(c.Out, "The backup %s is pinned, and stays until 'urbdadm backup --unpin %d %s'.\n", s.Name(), s.Number, o.Destination)
		}
		return err
	}
	// The pin of a restore is removed only if the backup has no pin of the user. A snapshot is deleted by its own
	// command.
	ending := slices.DeleteFunc(slices.Clone(s.Pins), func(h string) bool { _, isSnapshot := model.SnapshotOf(h); return isSnapshot })
	var staying []string
	if slices.Contains(ending, model.UserPin) {
		ending, staying = []string{model.UserPin}, slices.DeleteFunc(ending, func(h string) bool { return h == model.UserPin })
	}
	for _, holder := range ending {
		if err := o.Destination.Unpin(ctx, s.Name(), holder, c.Err); err != nil {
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
	if err == nil && o.Retention != nil {
		err = c.confirmRetention(l, *o.Retention, time.Time{})
	}
	if err != nil {
		return err
	}
	if c.DryRun {
		fmt.Fprintf(c.Out, "%s would be pruned.\n", o.Destination)
		return nil
	}
	if l, err = o.Destination.Maintain(ctx, backup.Maintenance{Retention: o.Retention, FreeSpace: true}, c.Err); err != nil {
		return err
	}
	fmt.Fprintf(c.Out, "%s is pruned. States in the %s: %d.\n", o.Destination, o.Destination.Kind(), len(l.Backups))
	return nil
}

func (c command) repairCatalog(ctx context.Context, o backup.Options) error {
	if c.DryRun {
		fmt.Fprintf(c.Out, "%s would be repaired, if it is damaged.\n", o.Destination)
		return nil
	}
	out, err := o.Destination.Do(ctx, model.Operation{Task: model.Repair, Resource: o.Resource}, nil, c.Err)
	if err != nil {
		return err
	}
	if o.Destination.Restic != "" {
		fmt.Fprintf(c.Out, "restic has read all of %s, and found no error. It takes backups again.\n", o.Destination)
		for _, s := range out.Backups {
			if s.Damage != "" {
				terminal.Labelled(c.Err, "warning", fmt.Sprintf("The backup %s is lost (%s).", s.Name(), notesOn(s)))
			}
		}
		return nil
	}
	fmt.Fprintf(c.Out, "The catalog is made again. The old one, and all that belongs to no backup, is in a folder unlisted-* there.\n\n")
	if err := printBackups(c.Out, o.Destination, out.Listing); err != nil {
		return err
	}
	fmt.Fprintln(c.Out, "Check that retention policy. The backups that it might remove are pinned. The next backup reads everything.")
	if last := len(out.Backups) - 1; last >= 0 && out.Backups[last].Node == "" {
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
