package verbs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/stored"
)

func bytesOf(n int64) string { return prose.Bytes(uint64(max(n, 0))) }

func (c command) printBackup(o backup.Options, r backup.Result) {
	fmt.Fprintf(c.Out, "%s: stored the backup %s in %s.\n", o.Resource, r.Name, o.Destination)
	text := fmt.Sprintf("Read the changes (%s), stored %s", bytesOf(r.Read), bytesOf(r.Changed))
	if r.HasReadAll {
		text = fmt.Sprintf("Read everything (%s), stored %s", bytesOf(r.Read), bytesOf(r.Changed))
	}
	if o.Destination.Host != "" {
		text += ", sent " + bytesOf(r.Sent)
	}
	fmt.Fprintf(c.Out, "%s. States in the %s: %d.\n", text, o.Destination.Kind(), r.Kept)
	if r.Warning != "" {
		terminal.Labelled(c.Err, "warning", r.Warning+".")
	}
	if r.Pinned != "" {
		fmt.Fprintf(c.Out, "The backup %s has writes that these data lack. It is pinned, and stays until 'urbdadm backup --unpin'.\n", r.Pinned)
	}
	if r.Healed {
		fmt.Fprintf(c.Err, "The previous backup was damaged, and this one is intact again. Check the disk of %s.\n", o.Destination)
	}
	if len(r.Damaged) > 0 {
		fmt.Fprintf(c.Err, "These earlier backups are damaged: %s. 'urbdadm backup --list %s' says how.\n", strings.Join(r.Damaged, ", "), o.Destination)
	}
}

// checkOwner refuses a backup of another resource than the one that was named, if one was.
func checkOwner(o backup.Options, s model.Backup) error {
	if o.Resource != "" && !backup.IsNameOf(o.Resource, s.Resource) {
		return fmt.Errorf("%s: %w: it has the resource %q. Check the name of the folder", o.Destination, backup.ErrForeign, s.Resource)
	}
	return nil
}

func checkOwnerOfAll(o backup.Options, l model.Listing) error {
	if len(l.Backups) == 0 {
		return nil
	}
	return checkOwner(o, l.Backups[len(l.Backups)-1])
}

func (c command) listOwn(ctx context.Context, o backup.Options) (model.Listing, error) {
	l, err := o.Destination.List(ctx, c.Err)
	if err != nil {
		return l, err
	}
	return l, checkOwnerOfAll(o, l)
}

func (c command) listBackups(ctx context.Context, o backup.Options) error {
	l, err := c.listOwn(ctx, o)
	if err != nil {
		return err
	}
	if c.Has("json") {
		return printBackupsAsJSON(c.Out, l)
	}
	return printBackups(c.Out, o.Destination, l)
}

func printBackups(out io.Writer, destination backup.Destination, l model.Listing) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "STATE\tRESOURCE\tFROM\tCHANGED\tVOLUMES\tNOTES")
	for _, s := range l.Backups {
		var volumes []string
		for _, v := range s.Volumes {
			volumes = append(volumes, fmt.Sprintf("%d: %s", v.Number, bytesOf(v.Size)))
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", s.Name(), s.Resource, s.Node, bytesOf(s.Changed), strings.Join(volumes, ", "), notesOn(s))
	}
	fmt.Fprintf(table, "\nThe %s's retention policy is %v.\n", destination.Kind(), l.Retention)
	if !l.ReadBack.IsZero() {
		fmt.Fprintf(table, "The last verification of all stored blocks ended at %s.\n", l.ReadBack.UTC().Format(time.RFC3339))
	}
	for _, warning := range l.Warnings {
		fmt.Fprintf(table, "Warning: %s.\n", warning)
	}
	return table.Flush()
}

func notesOn(s model.Backup) string {
	var notes []string
	for _, holder := range s.Pins {
		if name, isSnapshot := model.SnapshotOf(holder); isSnapshot {
			notes = append(notes, "snapshot "+name)
		} else if holder == model.UserPin {
			notes = append(notes, "pinned")
		} else if holder == model.GivenUp {
			notes = append(notes, "pinned, with writes of a removed node that later backups lack")
		} else {
			notes = append(notes, "held by "+holder)
		}
	}
	if s.Renamed != "" {
		notes = append(notes, fmt.Sprintf("kept as %q", s.Renamed))
	}
	return strings.Join(append(notes, conditionOf(s)), ", ")
}

func conditionOf(s model.Backup) string {
	switch {
	case s.Damage != "":
		return "damaged: " + s.Damage
	case s.VerifiedAt.IsZero():
		return "not read back yet"
	}
	return "whole"
}

// printBackupsAsJSON has types of its own, so that the folder's format can change and this output stay.
func printBackupsAsJSON(out io.Writer, l model.Listing) error {
	type volume struct {
		Number int   `json:"number"`
		Bytes  int64 `json:"bytes"`
	}
	type state struct {
		Name      string    `json:"name"`
		Number    int64     `json:"number"`
		Time      time.Time `json:"time"`
		Resource  string    `json:"resource"`
		Node      string    `json:"node"`
		Changed   int64     `json:"changed-bytes"`
		Volumes   []volume  `json:"volumes"`
		Whole     time.Time `json:"seen-whole,omitzero"`
		Damage    string    `json:"damage,omitempty"`
		IsPinned  bool      `json:"pinned"`
		Holds     []string  `json:"held-by,omitempty"`
		Renamed   string    `json:"kept-as,omitempty"`
		Snapshots []string  `json:"snapshots,omitempty"`
	}
	states := []state{}
	for _, s := range l.Backups {
		var volumes []volume
		for _, v := range s.Volumes {
			volumes = append(volumes, volume{v.Number, v.Size})
		}
		states = append(states, state{s.Name(), s.Number, s.Time, s.Resource, s.Node, s.Changed, volumes,
			s.VerifiedAt, s.Damage, slices.Contains(s.Pins, model.UserPin), s.Pins, s.Renamed, s.Snapshots()})
	}
	return jsonform.Write(out, states, jsonform.Indented)
}

func (c command) checkBackup(ctx context.Context, o backup.Options) error {
	word := c.First("state")
	s, err := c.readBackup(ctx, o, word)
	if !errors.Is(err, backup.ErrDamaged) {
		return err
	}
	if s.Number != 0 {
		word = s.Name()
	}
	if c.DryRun {
		return adviseOnDamage(o.Destination, err)
	}
	if failure := o.Destination.MarkSuspect(ctx, word, c.Err); errors.Is(failure, backup.ErrDamaged) {
		return failure // It is the catalog that is damaged.
	} else if failure != nil {
		return refusal.Because("%w", err).Then("The folder could not be told (%v), so make new backups in another one.", failure)
	}
	return adviseOnDamage(o.Destination, err)
}

// readBackup returns the backup also after an error, if it could be opened.
func (c command) readBackup(ctx context.Context, o backup.Options, word string) (s model.Backup, _ error) {
	r, err := o.Destination.Open(ctx, word, c.Err)
	if err != nil {
		return s, err
	}
	defer r.Close()
	s = r.Backup()
	if err := checkOwner(o, s); err != nil {
		return s, err
	}
	bar := newCopyBar(c.Err, s.Resource)
	err = r.Check(ctx, func(done, total int64) { bar.show("checking", done, total) })
	bar.clear()
	if err == nil {
		_, err = r.Attachments()
	}
	if err != nil {
		return s, fmt.Errorf("%s: %w", o.Destination, err)
	}
	fmt.Fprintf(c.Out, "%s: every block of the backup %s matches its hash.\n", s.Resource, s.Name())
	return s, nil
}

// adviseOnDamage adds the next step to an error of a command that reads a backup.
func adviseOnDamage(destination backup.Destination, err error) error {
	if !errors.Is(err, backup.ErrDamaged) || stored.IsRefused(err) {
		return err
	}
	if destination.Restic != "" {
		return refusal.Because("%w", err).Then("Try another backup with --state, or run 'urbdadm backup RESOURCE --repair', which rebuilds a damaged index and names the backups that are lost.")
	}
	return refusal.Because("%w", err).Then("The next backup will be intact again. Try another backup with --state, or save what is left of this one with 'qemu-img convert'.")
}

// copyBar shows on a terminal how far each step of a backup or a restore has come.
type copyBar struct {
	line         *terminal.Line
	resource     string
	step         string
	began, shown time.Time
}

func newCopyBar(out io.Writer, resource string) *copyBar {
	return &copyBar{line: terminal.NewLine(out), resource: resource}
}

func (b *copyBar) clear() { b.line.Set("") }

func (b *copyBar) show(step string, done, total int64) {
	const width, pause = 20, 100 * time.Millisecond
	now := time.Now()
	if total <= 0 || step == b.step && now.Sub(b.shown) < pause {
		return
	}
	b.shown = now
	if step != b.step {
		b.step, b.began = step, now
	}
	part := min(max(float64(done)/float64(total), 0), 1)
	full := int(part * width)
	text := fmt.Sprintf("%s: %s [%s%s] %5.1f %%", b.resource, step, strings.Repeat("#", full), strings.Repeat(".", width-full), 100*part)
	if took := now.Sub(b.began).Seconds(); took > 1 && part > 0 {
		text += fmt.Sprintf("  %s/s  %v left", bytesOf(int64(float64(done)/took)), time.Duration(min(took/part-took, 1e8))*time.Second)
	}
	b.line.Set(text)
}
