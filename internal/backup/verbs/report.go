package verbs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/folder"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/prose"
)

func bytesOf(n int64) string { return prose.Bytes(uint64(max(n, 0))) }

func (c command) printBackup(o backup.Options, r backup.Result) {
	fmt.Fprintf(c.Out, "%s: stored the state %s in %s.\n", o.Resource, r.Name, o.Place)
	text := fmt.Sprintf("Read the changes (%s), stored %s", bytesOf(r.Read), bytesOf(r.Changed))
	if r.HasReadAll {
		text = fmt.Sprintf("Read everything (%s), stored %s", bytesOf(r.Read), bytesOf(r.Changed))
	}
	if o.Place.Host != "" {
		text += ", sent " + bytesOf(r.Sent)
	}
	fmt.Fprintf(c.Out, "%s. States in the folder: %d.\n", text, r.Kept)
}

// checkOwner refuses a state of another resource than the one that was named, if one was.
func checkOwner(o backup.Options, s folder.State) error {
	if o.Resource != "" && o.Resource != s.Resource {
		return fmt.Errorf("%s: %w: it has the resource %q. Check the name of the folder", o.Place, backup.ErrForeign, s.Resource)
	}
	return nil
}

func (c command) listStates(ctx context.Context, o backup.Options) error {
	l, err := o.Place.List(ctx, c.Err)
	if err == nil && len(l.States) > 0 {
		err = checkOwner(o, l.States[len(l.States)-1])
	}
	if err != nil {
		return err
	}
	if c.Has("json") {
		return printStatesAsJSON(c.Out, l)
	}
	table := tabwriter.NewWriter(c.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "STATE\tRESOURCE\tFROM\tCHANGED\tVOLUMES")
	for _, s := range l.States {
		var volumes []string
		for _, v := range s.Volumes {
			volumes = append(volumes, fmt.Sprintf("%d: %s", v.Number, bytesOf(v.Size)))
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", s.Name(), s.Resource, s.Node, bytesOf(s.Changed), strings.Join(volumes, ", "))
	}
	k := l.Keep
	fmt.Fprintf(table, "\nThe folder's rule is --keep-last %d --keep-hourly %d --keep-daily %d --keep-weekly %d --keep-monthly %d.\n",
		k.Last, k.Hourly, k.Daily, k.Weekly, k.Monthly)
	return table.Flush()
}

// printStatesAsJSON has types of its own, so that the folder's format can change and this output stay.
func printStatesAsJSON(out io.Writer, l folder.Listing) error {
	type volume struct {
		Number int   `json:"number"`
		Bytes  int64 `json:"bytes"`
	}
	type state struct {
		Name     string    `json:"name"`
		Number   int64     `json:"number"`
		Time     time.Time `json:"time"`
		Resource string    `json:"resource"`
		Node     string    `json:"node"`
		Changed  int64     `json:"changed-bytes"`
		Volumes  []volume  `json:"volumes"`
	}
	states := []state{}
	for _, s := range l.States {
		var volumes []volume
		for _, v := range s.Volumes {
			volumes = append(volumes, volume{v.Number, v.Size})
		}
		states = append(states, state{s.Name(), s.Number, s.Time, s.Resource, s.Node, s.Changed, volumes})
	}
	encoder := json.NewEncoder(out)
	encoder.SetIndent("", "  ")
	return encoder.Encode(states)
}

func (c command) checkState(ctx context.Context, o backup.Options) error {
	r, err := o.Place.Open(ctx, c.First("state"), c.Err)
	if err != nil {
		return adviseOnDamage(err)
	}
	defer r.Close()
	s := r.State()
	if err := checkOwner(o, s); err != nil {
		return err
	}
	bar := newCopyBar(c.Err, s.Resource)
	err = r.Check(ctx, func(done, total int64) { bar.show("checking", done, total) })
	if bar.clear(); err != nil {
		return adviseOnDamage(fmt.Errorf("%s: %w", o.Place, err))
	}
	fmt.Fprintf(c.Out, "%s: every block of the state %s fits its hash.\n", s.Resource, s.Name())
	return nil
}

// adviseOnDamage adds the next step to an error of a command that reads a state.
func adviseOnDamage(err error) error {
	if !errors.Is(err, backup.ErrDamaged) {
		return err
	}
	return refusal.Because("%w", err).Then("Make new backups in another folder. Try another state with --state, or save what is left of this one with 'qemu-img convert'.")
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
	if b.shown = now; step != b.step {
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
