package verbs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/backup"
	backuplink "github.com/urbd/urbd/internal/backup/link"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/verb"
	"github.com/urbd/urbd/internal/view"
)

// This file has the commands backup and backup-node. report.go has their texts.

var backupVerb = verb.Verb{Name: "backup", Run: run(command.backup), Usage: "RESOURCE [DESTINATION]",
	Help:    "copy all volumes, as they are at one instant, to a folder or a restic repository; after the first time only what has changed",
	Example: "backup r0 vault:/srv/backup/r0 --keep-daily 14",
	Details: "A DESTINATION is [HOST:]FOLDER, where HOST needs only urbdadm and ssh, or restic:REPOSITORY, which is encrypted and may be in a cloud. It may be left out for a resource that has a repeated backup or snapshots. " +
		"A backup works on any node with a good disk, best on a Secondary, and the volumes stay in use. " +
		"The options that inspect or maintain the backups make no new one, and need only the resource or the destination. " +
		"The exit code is 0 if the backup is stored, 2 if the destination is damaged, 3 if another backup is using it, 4 if this node is not fit, " +
		"5 if the destination belongs to another volume, and 1 for any other failure.",
	Options: slices.Concat(
		verb.Task("Make one backup", slices.Concat([]verb.Option{
			{Name: "force", Arg: getopt.None, Help: "Store the backup even if it is older than the newest one, or of another volume."},
			{Name: "anew", Arg: getopt.None, Help: "Begin a new destination because that of the earlier backups is lost for good."},
		}, scratchOptions)),
		verb.Task("Open a repository of restic", verb.KeyOptions),
		verb.Task("Have the nodes repeat it", []verb.Option{
			{Name: "every", Arg: getopt.Required, Help: "Repeat the backup with this PERIOD, such as 30s, 15m, 6h or 1d. 'off' ends that."},
			{Name: "without", Arg: getopt.Required, Help: "With --every, leave out this NODE, which is down. Repeat the command when it is back."},
			{Name: "yes", Arg: getopt.None, Help: "Do not ask before the plan of --every is carried out, or before a new retention policy removes backups."},
		}),
		verb.Task("Set the retention policy", []verb.Option{
			{Name: "keep-last", Arg: getopt.Required, Help: "Keep so many of the newest backups. The options --keep-* together replace the retention policy, which is at first --keep-last 3 --keep-daily 7."},
			{Name: "keep-minutely", Arg: getopt.Required, Help: "Keep the last backup of each of so many minutes."},
			{Name: "keep-hourly", Arg: getopt.Required, Help: "Keep the last backup of each of so many hours."},
			{Name: "keep-daily", Arg: getopt.Required, Help: "Keep the last backup of each of so many days."},
			{Name: "keep-weekly", Arg: getopt.Required, Help: "Keep the last backup of each of so many weeks."},
			{Name: "keep-monthly", Arg: getopt.Required, Help: "Keep the last backup of each of so many months."},
		}),
		verb.Task("Inspect the backups", []verb.Option{
			{Name: "list", Arg: getopt.None, Help: "List the backups."},
			{Name: "json", Arg: getopt.Optional, Help: "With --list, print JSON."},
			{Name: "check", Arg: getopt.None, Help: "Read the newest backup, and verify it against its hashes."},
			{Name: "state", Arg: getopt.Required, Help: "With --check, take the backup or snapshot with this name or number."},
		}),
		verb.Task("Maintain the destination", []verb.Option{
			{Name: "pin", Arg: getopt.Required, Help: "Keep the BACKUP with this name or number, whatever the retention policy says."},
			{Name: "unpin", Arg: getopt.Required, Help: "Let the retention policy delete this BACKUP again, also if a restore has pinned it."},
			{Name: "prune", Arg: getopt.None, Help: "Remove the backups that the retention policy does not keep, also on a full disk. It takes --keep-*."},
			{Name: "repair", Arg: getopt.None, Help: "Make the damaged catalog of a folder again from its backups, or rebuild the index of a repository and read all of it. It needs the resource."},
			{Name: "if-due", Arg: getopt.None, Help: "With the resource 'all', verify a part of each repository that has received no backup for a day. This is for a timer."},
		}))}

var scratchOptions = []verb.Option{
	{Name: "scratch", Arg: getopt.Required, Help: "Keep the old content of blocks that are written meanwhile in this FOLDER. The default is " + view.DefaultScratch + "."},
	{Name: "scratch-limit", Arg: getopt.Required, Help: "Give up when those blocks take more than this SIZE, such as 10G."},
}

var backupNodeVerb = verb.Verb{Name: backuplink.Verb, IsExpert: true, Run: run(command.backupNode), Usage: "[FOLDER]",
	Help: "do the far side's part of backup and restore, which run this command through ssh; with FOLDER, only there", Example: backuplink.Verb + " /srv/backup"}

// The exit codes of backup and restore. Any other failure has verb.ExitFailed.
const (
	exitBackupDamaged = 2
	exitBackupBusy    = 3
	exitBackupNotFit  = 4
	exitBackupForeign = 5
)

var keepNames = []string{"keep-last", "keep-minutely", "keep-hourly", "keep-daily", "keep-weekly", "keep-monthly"}

// roundOptions are the options that each round of a repeated backup takes.
var roundOptions = slices.Concat(keepNames, []string{"scratch", "scratch-limit"})

var backupModes = verb.Modes{
	"":       slices.Concat(roundOptions, []string{"force", "anew", "yes"}),
	"every":  slices.Concat(roundOptions, []string{"without", "anew", "yes"}),
	"list":   {"json"},
	"check":  {"state"},
	"pin":    nil,
	"unpin":  nil,
	"prune":  slices.Concat(keepNames, []string{"yes"}),
	"repair": nil,
	"if-due": nil,
}.WithKeys()

func (c command) backup() int {
	mode, err := c.Mode(backupModes)
	if err != nil {
		return c.UsageError(err)
	}
	if mode == "every" {
		return c.repeatBackup()
	} else if mode == "if-due" {
		return c.readBackIdleRepositories()
	}
	o, err := c.backupOptions(mode)
	if err != nil {
		return c.UsageError(err)
	}
	ctx, stop := verb.Interruptible()
	defer stop()
	context.AfterFunc(ctx, stop) // A second signal ends the program at once, which harms no backup.
	switch mode {
	case "list":
		err = c.listBackups(ctx, o)
	case "check":
		err = c.checkBackup(ctx, o)
	case "pin", "unpin":
		err = c.pinBackup(ctx, o, mode)
	case "prune":
		err = c.pruneFolder(ctx, o)
	case "repair":
		err = c.repairCatalog(ctx, o)
	default:
		err = c.backUp(ctx, o)
	}
	return c.reportBackup(ctx, err)
}

// backupOptions reads the command line, or in the mode "unit" a schedule. The resource may be missing only where the destination names it.
func (c command) backupOptions(mode string) (o backup.Options, err error) {
	words, needsResource := c.Words, mode == "" || mode == "every" || mode == "repair"
	incomplete := fmt.Errorf("give a resource and a folder, as in: %s backup r0 vault:/srv/backup/r0", c.Program)
	switch {
	case len(words) == 2, len(words) == 1 && needsResource && words[0] == verb.ResourceOf(words[0]) && !isPath(words[0]):
		o.Resource = words[0]
	case len(words) != 1 || needsResource:
		return o, incomplete
	}
	if o.Resource == "all" || o.Resource != verb.ResourceOf(o.Resource) {
		return o, fmt.Errorf("a folder has all volumes of one resource: name that resource in place of '%s'", o.Resource)
	}
	isKnown := true
	switch {
	case len(words) == 2:
		o.Destination, err = backup.ParseDestination(words[1])
	case needsResource:
		o.Destination, isKnown, err = backup.DestinationOf(o.Resource)
	default:
		o.Destination, err = backup.FindDestination(words[0])
	}
	if !isKnown {
		return o, incomplete
	} else if err != nil {
		return o, err
	}
	if mode != "unit" { // A unit reads the keys for each run of restic, and reports it if they are missing.
		if o.Destination, err = o.Destination.WithKeys(c.KeyFiles()); err != nil {
			return o, err
		}
	}
	if o.Retention, err = c.retentionOptions(); err != nil {
		return o, err
	}
	if o.Scratch, o.ScratchLimit, err = c.scratch(); err != nil {
		return o, err
	}
	o.Force, o.Stderr, o.OpenView = c.Has("force"), c.Err, view.Open
	o.Anew, o.Memory = c.Has("anew"), folders.VarLib
	o.Node, err = c.Node()
	return o, err
}

// scratch reads scratchOptions.
func (c command) scratch() (folder string, limit int64, err error) {
	if text := c.First("scratch-limit"); text != "" {
		if limit, err = genl.ParseSize(text, '1'); err != nil || limit <= 0 {
			return "", 0, fmt.Errorf("'%s' is no size: write it like 500M or 10G", text)
		}
	}
	return c.First("scratch"), limit, nil
}

// retentionOptions returns nil if the folder's retention policy is to stay.
func (c command) retentionOptions() (*backup.Retention, error) {
	var k backup.Retention
	counts := map[string]*int{"keep-last": &k.Last, "keep-minutely": &k.Minutely, "keep-hourly": &k.Hourly,
		"keep-daily": &k.Daily, "keep-weekly": &k.Weekly, "keep-monthly": &k.Monthly}
	isGiven := false
	for _, p := range c.Options {
		if count := counts[p.Name]; count != nil {
			n, err := strconv.Atoi(p.Value)
			if err != nil {
				return nil, fmt.Errorf("'%s' is no number: give --%s a number of backups", p.Value, p.Name)
			}
			*count, isGiven = n, true
		}
	}
	if !isGiven {
		return nil, nil
	}
	return &k, k.Check()
}

func (c command) backUp(ctx context.Context, o backup.Options) error {
	// A typo in the name must not leave a new folder behind.
	running, err := client.ExamineNamed(o.Resource)
	if err != nil {
		return fmt.Errorf("%w: %w", backup.ErrNotFit, err)
	} else if control.FindResource(running, o.Resource) == nil {
		return fmt.Errorf("%w: %s is not up here. 'urbdadm status' lists the resources that are", backup.ErrNotFit, o.Resource)
	}
	if o.Retention != nil {
		l, err := o.Destination.ListOrEmpty(ctx, c.Err)
		if err == nil && !o.Force {
			err = checkOwnerOfAll(o, l)
		}
		if err == nil {
			err = c.confirmRetention(l, *o.Retention, time.Now())
		}
		if err != nil {
			return err
		}
	}
	if c.DryRun {
		fmt.Fprintf(c.Out, "%s would be backed up to %s.\n", o.Resource, o.Destination)
		return nil
	}
	o.Attachments = c.attachments(o.Resource, func(text string) { terminal.Labelled(c.Err, "warning", text) })
	bar := newCopyBar(c.Err, o.Resource)
	o.Progress = func(step backup.Step, done, total int64) { bar.show(string(step), done, total) }
	r, err := backup.Run(ctx, o)
	bar.clear()
	if err == nil {
		c.printBackup(o, r)
	}
	return err
}

// reportBackup prints an error of backup or restore, and returns the exit code.
func (c command) reportBackup(ctx context.Context, err error) int {
	if err != nil && ctx.Err() != nil && (errors.Is(err, context.Cause(ctx)) || errors.Is(err, ctx.Err())) {
		err = fmt.Errorf("%s: the command was interrupted. Repeat it to finish the work", c.Program)
	}
	switch code := c.Report(err); {
	case errors.Is(err, backup.ErrDamaged):
		return exitBackupDamaged
	case errors.Is(err, backup.ErrBusy):
		return exitBackupBusy
	case errors.Is(err, backup.ErrNotFit):
		return exitBackupNotFit
	case errors.Is(err, backup.ErrForeign):
		return exitBackupForeign
	default:
		return code
	}
}

func (c command) backupNode() int {
	base := strings.Join(c.Words, "")
	switch {
	case len(c.Words) > 1 || len(c.Words) == 1 && !filepath.IsAbs(base):
		return c.UsageError(errors.New("give one folder with its whole path, or none"))
	case terminal.Is(os.Stdout):
		return c.UsageError(fmt.Errorf("this command is for urbdadm to run through ssh. Run '%s backup' on a node", c.Program))
	}
	signal.Ignore(syscall.SIGPIPE, syscall.SIGHUP) // The folder is put in order also when the sender has gone.
	if backuplink.Serve(withDeadlines(os.Stdin), withDeadlines(os.Stdout), base, backuplink.Timeout) != nil {
		return verb.ExitFailed // The sender prints the error.
	}
	return 0
}

// withDeadlines returns a file for the same pipe whose reads and writes can time out.
func withDeadlines(f *os.File) *os.File {
	fd, err := syscall.Dup(int(f.Fd()))
	if err != nil || syscall.SetNonblock(fd, true) != nil {
		return f
	}
	return os.NewFile(uintptr(fd), f.Name())
}
