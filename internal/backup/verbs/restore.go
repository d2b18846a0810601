package verbs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/restore"
	"github.com/urbd/urbd/internal/backup/unfinished"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/provision/enlarge"
	"github.com/urbd/urbd/internal/verb"
)

var restoreVerb = verb.Verb{Name: "restore", Run: run(command.restore), Usage: "DESTINATION {FILE|DISK|RESOURCE}",
	Help:    "write a backup to a file, to a disk, or to a resource on its Primary",
	Example: "restore vault:/srv/backup/r0 /var/tmp/r0.img --state 17",
	Details: "A DESTINATION is [HOST:]FOLDER, restic:REPOSITORY, or the name of a resource that has a repeated backup or snapshots. " +
		"A file or a disk begins with / or ./, and any other target is a resource, which gets only the blocks that differ. It asks before it overwrites anything, and refuses a disk " +
		"that is in use or has DRBD's meta data. A restore that has not ended is remembered, and the same command goes on with the same backup. " +
		"The exit code is 0 if the backup is written, 2 if it is damaged, and 1 for any other failure.",
	Options: append([]verb.Option{
		{Name: "state", Arg: getopt.Required, Help: "Take the backup or snapshot with this name or number, and not the newest one."},
		{Name: "volume", Arg: getopt.Required, Help: "Take only the volume with this NUMBER. A file or a disk needs this if the backup has several."},
		{Name: "full", Arg: getopt.None, Help: "Write every block of a resource, and read none of it. That also makes copies equal that differ."},
		{Name: "give-up", Arg: getopt.None, Help: "Forget an unfinished restore, and take the target as it is. The folder may be left out."},
		{Name: "yes", Arg: getopt.None, Help: "Overwrite, or give up, without asking."},
	}, verb.KeyOptions...)}

var restoreModes = verb.Modes{"": {"state", "volume", "full", "yes"}, "give-up": {"yes"}}.WithKeys()

// restoreCall is one run of the command restore.
type restoreCall struct {
	command
	job restore.Job

	// One of these is the job's target.
	resource *restore.Resource
	path     *restore.Path
}

func (c command) restore() int {
	r := &restoreCall{command: c}
	mode, err := c.Mode(restoreModes)
	if err == nil {
		err = r.readWords(mode)
	}
	if err != nil {
		return c.UsageError(err)
	}
	ctx, stop := verb.Interruptible()
	defer stop()
	context.AfterFunc(ctx, stop)
	bar := newCopyBar(c.Err, r.job.Name)
	r.job.Stderr, r.job.Progress = c.Err, bar.showOrClear
	err = r.findTarget()
	switch {
	case err != nil:
		err = fmt.Errorf("%w. Nothing was changed", err)
	case mode == "give-up":
		err = r.giveUp(ctx)
	default:
		err = r.run(ctx)
	}
	bar.clear()
	return c.reportBackup(ctx, adviseOnDamage(r.job.Destination, err))
}

// showOrClear is show for a restore.Job, which clears the line before it prints.
func (b *copyBar) showOrClear(step string, done, total int64) {
	if step == "" {
		b.clear()
	}
	b.show(step, done, total)
}

// isPath reports whether a target begins like a path. It does not matter which files happen to exist.
func isPath(target string) bool {
	return strings.HasPrefix(target, "/") || strings.HasPrefix(target, "./") || strings.HasPrefix(target, "../")
}

func (c *restoreCall) readWords(mode string) (err error) {
	words, j := c.Words, &c.job
	if len(words) != 2 && (len(words) != 1 || mode != "give-up") || words[len(words)-1] == "" {
		return fmt.Errorf("give a folder and a target, as in: %s restore vault:/srv/backup/r0 ./r0.img", c.Program)
	}
	j.Name, j.Selector, j.IsFull = words[len(words)-1], c.First("state"), c.Has("full")
	if !isPath(j.Name) && j.Name != verb.ResourceOf(j.Name) {
		return fmt.Errorf("'%s' is neither a resource nor a path. Write ./ before a file, or choose a volume with --volume", j.Name)
	}
	if text := c.First("volume"); text != "" {
		number, err := strconv.Atoi(text)
		if err != nil {
			return fmt.Errorf("'%s' is no number of a volume: 'urbdadm backup --list' shows the volumes", text)
		}
		j.Volume = &number
	}
	if j.Node, err = c.Node(); err == nil && mode != "give-up" {
		if j.Destination, err = backup.FindDestination(words[0]); err == nil {
			j.Destination, err = j.Destination.WithKeys(c.KeyFiles())
		}
	}
	return err
}

func (c *restoreCall) findTarget() (err error) {
	j := &c.job
	if isPath(j.Name) {
		if c.path, err = restore.FindPath(j.Name, notesDir(), c.Err); err == nil {
			j.To, j.Holder = c.path, restore.HolderFor(unfinished.Key(c.path.Target), j.Node)
		}
		return err
	}
	c.resource, err = restore.FindResource(j.Name, c.Err)
	switch {
	case errors.Is(err, restore.ErrNotUp):
		return fmt.Errorf("no resource %s is up on this node. Write ./%[1]s if you mean a file", j.Name)
	case err != nil:
		return fmt.Errorf("%s is taken for a resource, because it does not begin with / or ./: %w", j.Name, err)
	}
	j.To, j.Holder = c.resource, restore.HolderFor(j.Name, j.Node)
	return nil
}

// notesDir is where a restore to a file or a disk is remembered. The far side of a backup needs no root.
func notesDir() string {
	if home, err := os.UserHomeDir(); err == nil && os.Geteuid() != 0 {
		return filepath.Join(home, ".local", "state", "urbd")
	}
	return folders.VarLib
}

func (c *restoreCall) run(ctx context.Context) error {
	j := &c.job
	defer j.Close()
	if err := j.Choose(ctx); err != nil {
		return err
	}
	room, err := c.open(ctx)
	if err != nil {
		return fmt.Errorf("%w. Nothing was changed", err)
	}
	if room != nil {
		defer room.Close()
		fmt.Fprintf(c.Out, "%s is smaller than the backup, and grows within its disks first.\n", j.Name)
		for _, note := range room.Notes {
			fmt.Fprintf(c.Out, "  %s\n", note)
		}
	}
	if c.DryRun {
		fmt.Fprintf(c.Out, "%s would get %s.\n", j.Name, j.What())
		return nil
	}
	warning := fmt.Sprintf("The data of %s are overwritten with %s.", j.Name, j.What())
	if c.resource != nil {
		warning = strings.TrimSuffix(warning, ".") + ", on all its nodes."
	}
	if (c.resource != nil || c.path.Exists) && !c.confirm(ctx, warning) {
		return refusal.Because("Nothing was changed").Then("Add --yes to overwrite %s without this question.", j.Name)
	}
	if room != nil {
		if err := c.grow(ctx, room); err != nil {
			return err
		}
	}
	if err := j.Write(ctx); err != nil {
		return err
	}
	j.Progress("", 0, 0)
	fmt.Fprintf(c.Out, "%s now has %s.\n", j.Name, j.What())
	if c.resource != nil {
		fmt.Fprintf(c.Out, "%s had to be written.\n", bytesOf(j.Written))
	}
	if j.Holes > 0 {
		fmt.Fprintf(c.Out, "The backup also has %s of long holes. They were zeroed, which is quicker than to compare them.\n", bytesOf(j.Holes))
	}
	if left := j.To.Last(); left.IsUnfinished() {
		terminal.Labelled(c.Err, "warning", fmt.Sprintf("The restore of volume %d is still unfinished.", left.Volumes[0]))
	}
	return nil
}

// open opens the target, or returns the plan by which a resource has to grow first.
func (c *restoreCall) open(ctx context.Context) (*enlarge.Plan, error) {
	j := &c.job
	if c.path != nil {
		return nil, c.openPath(ctx)
	}
	if err := c.resource.CheckFree(j.Volumes); err != nil {
		return nil, err
	}
	needs := c.resource.Lacks(j.Volumes)
	if len(needs) == 0 {
		return nil, j.Open(ctx)
	}
	room, err := enlarge.Prepare(j.Name, needs, c.Err)
	if err != nil {
		number := slices.Min(slices.Collect(maps.Keys(needs)))
		return nil, fmt.Errorf("volume %d of %s is smaller than its backup, which has %d bytes. Choose a larger target, or grow this one. It cannot grow within its disks: %w", number, j.Name, needs[number], err)
	}
	return room, nil
}

// grow opens a resource after it has made room.
func (c *restoreCall) grow(ctx context.Context, room *enlarge.Plan) error {
	if err := room.Run(); err != nil {
		return err
	}
	return c.job.Open(ctx)
}

func (c *restoreCall) openPath(ctx context.Context) error {
	j := &c.job
	if len(j.Volumes) > 1 {
		return fmt.Errorf("the backup %s has %d volumes, and %s takes one: choose it with --volume", j.Backup.Name(), len(j.Volumes), j.Name)
	}
	if owner := c.resourceOnDisk(j.Name); owner != "" {
		return fmt.Errorf("%s is a lower disk of %s, whose other nodes would not hear of the new data. Run 'urbdadm restore' with %[2]s as the target, on its Primary", j.Name, owner)
	}
	if owner := resourceOfDevice(j.Name); owner != "" {
		return fmt.Errorf("%s is a volume of %s, whose nodes have to know of the restore. Name %[2]s as the target, with --volume if it has several", j.Name, owner)
	}
	return j.Open(ctx)
}

func (c *restoreCall) giveUp(ctx context.Context) error {
	j, last := &c.job, c.job.To.Last()
	if !last.IsUnfinished() {
		fmt.Fprintf(c.Out, "No restore to %s is unfinished.\n", j.Name)
		return nil
	}
	var err error
	if c.resource != nil {
		err = c.resource.CheckIdle()
	} else {
		err = c.path.CheckIdle()
	}
	switch {
	case err != nil:
		return fmt.Errorf("%w. Nothing was changed", err)
	case c.DryRun:
		fmt.Fprintf(c.Out, "The restore to %s would be given up.\n", j.Name)
		return nil
	case j.To.IsInPlace() && !c.confirm(ctx, j.Name+" may have a mix of old and restored data, which no file system survives. It will count as consistent, also for backups and services."):
		return refusal.Because("Nothing was changed").Then("Add --yes to give the restore up without this question.")
	}
	if err := j.GiveUp(ctx); err != nil {
		return err
	}
	fmt.Fprintf(c.Out, "The restore to %s is given up.\n", j.Name)
	return nil
}

// isSameDisk reports whether two paths name one file or one block device.
func isSameDisk(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && (os.SameFile(x, y) ||
		x.Mode().Type() == os.ModeDevice && y.Mode().Type() == os.ModeDevice && x.Sys().(*syscall.Stat_t).Rdev == y.Sys().(*syscall.Stat_t).Rdev)
}

// resourceOnDisk returns the resource that the configuration has on a disk. The disk itself does not tell if its meta data
// are on another one. The far side of a backup may have no configuration.
func (c *restoreCall) resourceOnDisk(path string) string {
	conf, _ := c.LoadConfig() // A wrong one has no resources.
	for _, t := range conf.All() {
		for _, v := range t.Host.Volumes {
			if !v.Diskless() && (isSameDisk(path, v.Disk) || isSameDisk(path, v.MetaDevice())) {
				return t.Res.Name
			}
		}
	}
	return ""
}

// resourceOfDevice returns the resource that serves a block device.
func resourceOfDevice(path string) string {
	if info, err := os.Stat(path); err != nil || info.Mode().Type() != os.ModeDevice {
		return ""
	}
	running, _ := client.ExamineNamed() // The far side of a backup has no daemon.
	for _, r := range running {
		for _, d := range r.Devices {
			if isSameDisk(path, fmt.Sprintf("/dev/drbd%d", d.Minor)) {
				return r.Name
			}
		}
	}
	return ""
}

// confirm asks even without a terminal, so a script has to pass --yes.
func (c *restoreCall) confirm(ctx context.Context, warning string) bool {
	if c.Has("yes") {
		return true
	}
	terminal.Labelled(c.Err, "warning", warning)
	return c.IsYes(ctx, "Go on?")
}
