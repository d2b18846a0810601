package verbs

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/folder"
	"github.com/urbd/urbd/internal/backup/restore"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/verb"
)

var restoreVerb = verb.Verb{Name: "restore", Run: run(command.restore), Usage: "[HOST:]FOLDER {FILE|DISK|RESOURCE}",
	Help:    "write a state of a backup to a file, to a disk, or to a resource on its Primary",
	Example: "restore vault:/srv/backup/r0 /var/tmp/r0.img --state 17",
	Details: "A file or a disk begins with / or ./, and any other word names a resource. It asks before it overwrites anything, and refuses a disk " +
		"that is in use or has DRBD's meta data. The exit code is 0 if the state is written, 2 if it is damaged, and 1 for any other failure.",
	Options: []verb.Option{
		{Name: "state", Arg: getopt.Required, Help: "Take the state with this name or number, and not the newest one."},
		{Name: "volume", Arg: getopt.Required, Help: "Take only the volume with this NUMBER. A file or a disk needs this if the state has several."},
		{Name: "yes", Arg: getopt.None, Help: "Overwrite without asking."},
	}}

// restoreCall is one run of the command restore.
type restoreCall struct {
	*verb.Call
	place      backup.Place
	to         string
	only       *int // It is the volume of --volume.
	isResource bool

	from       backup.Reader
	state      folder.State
	volumes    []folder.Volume
	targets    []restore.Target // There is one for each volume.
	overwrites bool
}

func (c command) restore() int {
	r := &restoreCall{Call: c.Call}
	if err := r.readWords(); err != nil {
		return c.UsageError(err)
	}
	ctx, stop := verb.Interruptible()
	defer stop()
	context.AfterFunc(ctx, stop)
	return c.reportBackup(ctx, adviseOnDamage(r.run(ctx)))
}

// readWords takes a target for a path if it begins like one. So the files that happen to exist decide nothing.
func (c *restoreCall) readWords() (err error) {
	words := c.Words
	if len(words) != 2 || words[1] == "" {
		return fmt.Errorf("give a folder and a target, as in: %s restore vault:/srv/backup/r0 ./r0.img", c.Program)
	}
	c.to = words[1]
	c.isResource = !strings.HasPrefix(c.to, "/") && !strings.HasPrefix(c.to, "./") && !strings.HasPrefix(c.to, "../")
	if c.isResource && c.to != verb.ResourceOf(c.to) {
		return fmt.Errorf("'%s' is neither a resource nor a path. Write ./ before a file, or choose a volume with --volume", c.to)
	}
	if text := c.First("volume"); text != "" {
		number, err := strconv.Atoi(text)
		if err != nil {
			return fmt.Errorf("'%s' is no number of a volume: 'urbdadm backup --list' shows the volumes", text)
		}
		c.only = &number
	}
	c.place, err = backup.ParsePlace(words[0])
	return err
}

func (c *restoreCall) run(ctx context.Context) (err error) {
	if c.from, err = c.place.Open(ctx, c.First("state"), c.Err); err != nil {
		return err
	}
	defer c.from.Close()
	defer func() {
		for _, t := range c.targets {
			t.Close()
		}
	}()
	if err := c.chooseVolumes(); err != nil {
		return err
	}
	if c.isResource {
		err = c.openResource(ctx)
	} else {
		err = c.openPath()
	}
	if err != nil {
		return fmt.Errorf("%w. Nothing was changed", err)
	}
	if c.DryRun {
		fmt.Fprintf(c.Out, "%s would get %s.\n", c.to, c.what())
		return nil
	}
	if c.overwrites && !c.Has("yes") && !c.confirm(ctx) {
		return fmt.Errorf("Nothing was changed. Add --yes to overwrite %s without this question", c.to)
	}
	if err := c.write(ctx); err != nil {
		return err
	}
	fmt.Fprintf(c.Out, "%s now has %s.\n", c.to, c.what())
	return nil
}

func (c *restoreCall) chooseVolumes() error {
	c.state = c.from.State()
	switch c.volumes = c.state.Volumes; {
	case c.only != nil && c.state.Volume(*c.only) == nil:
		return fmt.Errorf("the state %s has no volume %d: 'urbdadm backup --list' shows the volumes", c.state.Name(), *c.only)
	case c.only != nil:
		c.volumes = []folder.Volume{*c.state.Volume(*c.only)}
	case !c.isResource && len(c.volumes) > 1:
		return fmt.Errorf("the state %s has %d volumes, and %s takes one: choose it with --volume", c.state.Name(), len(c.volumes), c.to)
	}
	return nil
}

func (c *restoreCall) what() string {
	text := fmt.Sprintf("the state %s of %s", c.state.Name(), c.state.Resource)
	if len(c.volumes) < len(c.state.Volumes) {
		return fmt.Sprintf("volume %d of %s", c.volumes[0].Number, text)
	}
	return text
}

func (c *restoreCall) openPath() error {
	if owner := c.resourceOnDisk(c.to); owner != "" {
		return fmt.Errorf("%s is a lower disk of %s, whose other nodes would not hear of the new data. Run 'urbdadm restore' with %[2]s as the target, on its Primary", c.to, owner)
	}
	t, exists, err := restore.OpenPath(c.to, c.volumes[0].Size)
	if err == nil {
		c.targets, c.overwrites = append(c.targets, t), exists
	}
	return err
}

// resourceOnDisk returns the resource that the configuration has on a disk. The disk itself does not tell if its meta data
// are on another one. The far side of a backup may have no configuration.
func (c *restoreCall) resourceOnDisk(path string) string {
	info, err := os.Stat(path)
	if err != nil {
		return ""
	}
	conf, _ := c.LoadConfig() // A wrong one has no resources.
	isSame := func(path string) bool {
		other, err := os.Stat(path)
		return err == nil && (os.SameFile(info, other) ||
			info.Mode().Type() == os.ModeDevice && other.Mode().Type() == os.ModeDevice && info.Sys().(*syscall.Stat_t).Rdev == other.Sys().(*syscall.Stat_t).Rdev)
	}
	for _, t := range conf.All() {
		for _, v := range t.Host.Volumes {
			if !v.Diskless() && (isSame(v.Disk) || isSame(v.MetaDevice())) {
				return t.Res.Name
			}
		}
	}
	return ""
}

func (c *restoreCall) openResource(ctx context.Context) error {
	running, err := client.ExamineNamed(c.to)
	res := control.FindResource(running, c.to)
	switch {
	case err != nil:
		return fmt.Errorf("%s is taken for a resource, because it does not begin with / or ./: %w", c.to, err)
	case res == nil:
		return fmt.Errorf("no resource %s is up on this node. Write ./%[1]s if you mean a file", c.to)
	case res.Info.Role != genl.RolePrimary:
		return fmt.Errorf("this node is not the Primary of %s. Run the command there, or run 'urbdadm primary %[1]s' first", c.to)
	}
	c.overwrites = true
	for _, v := range c.volumes {
		var t restore.Target
		switch d := res.Device(uint32(v.Number)); {
		case d == nil:
			err = fmt.Errorf("%s has no volume %d. Add it, or choose another one with --volume", c.to, v.Number)
		case d.Facts.Clients != "":
			err = fmt.Errorf("volume %d of %s is in use by %s. Stop that first", v.Number, c.to, d.Facts.Clients)
		case d.Info.IsOpen:
			err = fmt.Errorf("volume %d of %s is in use. Stop what has it open, or unmount it", v.Number, c.to)
		case d.Stats.Socket != "":
			t, err = restore.OpenSocket(ctx, d.Stats.Socket, v.Size)
		default:
			t, err = restore.OpenDisk(fmt.Sprintf("/dev/drbd%d", d.Minor), v.Size)
		}
		if err != nil {
			return err
		}
		c.targets = append(c.targets, t)
	}
	return nil
}

// confirm asks also where no person may be, so a script has to say --yes.
func (c *restoreCall) confirm(ctx context.Context) bool {
	where := ""
	if c.isResource {
		where = ", on all its nodes"
	}
	terminal.Labelled(c.Err, "warning", fmt.Sprintf("The data of %s are overwritten with %s%s.", c.to, c.what(), where))
	return c.IsYes(ctx, "Go on?")
}

// write checks the state before it overwrites anything in place. A file is replaced only at the end.
func (c *restoreCall) write(ctx context.Context) error {
	bar := newCopyBar(c.Err, c.state.Resource)
	defer bar.clear()
	info, err := os.Stat(c.to)
	isInPlace := c.isResource || err == nil && !info.Mode().IsRegular()
	if isInPlace {
		if err := c.from.Check(ctx, func(done, total int64) { bar.show("checking", done, total) }); err != nil {
			return fmt.Errorf("%s: %w. Nothing was changed", c.place, err)
		}
	}
	for i, v := range c.volumes {
		step := fmt.Sprintf("restoring volume %d", v.Number)
		err := restore.Volume(ctx, c.from, v, c.targets[i], func(done, total int64) { bar.show(step, done, total) })
		if err != nil && isInPlace {
			bar.clear()
			terminal.Labelled(c.Err, "warning", fmt.Sprintf("%s has only a part of the state. Do not use it before a restore has run to its end.", c.to))
		}
		if err != nil {
			return fmt.Errorf("%s: %w", step, err)
		}
	}
	return nil
}
