package adm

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

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/backup"
	backuplink "github.com/urbd/urbd/internal/backup/link"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/view"
)

// This file has the commands backup and backup-node. backupreport.go has their texts.

func init() {
	addCommand(command{name: "backup", scope: scopeNone, noConfig: true, run: (*app).backup, usage: "RESOURCE [HOST:]FOLDER",
		help:    "copy all volumes, as they are at one instant, into a folder; after the first time only what has changed",
		example: "backup r0 vault:/srv/backup/r0 --keep-daily 14",
		extra: []cmdOption{
			{name: "keep-last", arg: getopt.Required, help: "Keep so many of the newest states. The options --keep-* together replace the folder's rule, which is at first --keep-last 3 --keep-daily 7."},
			{name: "keep-hourly", arg: getopt.Required, help: "Keep the last state of each of so many hours."},
			{name: "keep-daily", arg: getopt.Required, help: "Keep the last state of each of so many days."},
			{name: "keep-weekly", arg: getopt.Required, help: "Keep the last state of each of so many weeks."},
			{name: "keep-monthly", arg: getopt.Required, help: "Keep the last state of each of so many months."},
			{name: "force", arg: getopt.None, help: "Store the state even if it is older than the folder's newest, or of another volume."},
			{name: "scratch", arg: getopt.Required, help: "Keep the old content of blocks that are written meanwhile in this FOLDER. The default is " + view.DefaultScratch + "."},
			{name: "scratch-limit", arg: getopt.Required, help: "Give the backup up when those blocks take more than this SIZE, such as 10G."},
			{name: "every", arg: getopt.Required, help: "Have the nodes repeat the backup with this PERIOD, such as 30s, 15m, 6h or 1d. 'off' ends that, and needs no folder."},
			{name: "without", arg: getopt.Required, help: "With --every, leave out this NODE, which is down. Repeat the command when it is back."},
			{name: "yes", arg: getopt.None, help: "With --every, carry the plan out without asking."},
			{name: "list", arg: getopt.None, help: "List the folder's states, and make none. The resource may be left out."},
			{name: "json", arg: getopt.Optional, help: "With --list, print JSON."},
			{name: "check", arg: getopt.None, help: "Read a state and hold it against its hashes, and make none. The resource may be left out."},
			{name: "state", arg: getopt.Required, help: "With --check, take the state with this name or number, and not the newest one."},
		}})
	addCommand(command{name: backuplink.Verb, class: classExpert, scope: scopeNone, noConfig: true, run: (*app).backupNode, usage: "[FOLDER]",
		help: "do the far side's part of backup and restore, which run this command through ssh; with FOLDER, only there", example: backuplink.Verb + " /srv/backup"})
}

// The exit codes of backup and restore. Any other failure has exitUsage.
const (
	exitBackupDamaged = 2
	exitBackupBusy    = 3
	exitBackupNotFit  = 4
	exitBackupForeign = 5
)

// backupModes are the options that choose what the command does, each with the options that it takes beside.
var backupModes = map[string][]string{
	"":      {"keep-last", "keep-hourly", "keep-daily", "keep-weekly", "keep-monthly", "force", "scratch", "scratch-limit"},
	"every": {"keep-last", "keep-hourly", "keep-daily", "keep-weekly", "keep-monthly", "scratch", "scratch-limit", "without", "yes"},
	"list":  {"json"},
	"check": {"state"},
}

func (a *app) backup([]target) int {
	mode, err := a.backupMode()
	if err != nil {
		return a.usageError(err, "backup")
	}
	if mode == "every" {
		return a.repeatBackup()
	}
	o, err := a.backupOptions(mode)
	if err != nil {
		return a.usageError(err, "backup")
	}
	ctx, stop := interruptible()
	defer stop()
	context.AfterFunc(ctx, stop) // A second signal ends the program at once, which harms no state.
	switch mode {
	case "list":
		err = a.listStates(ctx, o)
	case "check":
		err = a.checkState(ctx, o)
	default:
		err = a.backUp(ctx, o)
	}
	return a.reportBackup(ctx, err)
}

// backupMode checks that the options fit together, and returns the one that chooses what is done.
func (a *app) backupMode() (mode string, _ error) {
	for _, p := range a.opts.passOn {
		if _, isMode := backupModes[p.name]; isMode {
			mode = p.name
		}
	}
	for _, p := range a.opts.passOn {
		switch {
		case p.name == mode || slices.Contains(backupModes[mode], p.name):
		case mode == "":
			return "", failure("--%s needs %s: add that, or leave it out", p.name, map[string]string{"json": "--list", "state": "--check", "without": "--every", "yes": "--every"}[p.name])
		default:
			return "", failure("--%s does not go with --%s: leave one of them out", p.name, mode)
		}
	}
	return mode, nil
}

// backupOptions reads the command line. The resource may be missing only where the folder is just read.
func (a *app) backupOptions(mode string) (o backup.Options, err error) {
	words := a.opts.targets
	switch {
	case len(words) == 2:
		o.Resource = words[0]
	case len(words) != 1 || mode != "list" && mode != "check":
		return o, failure("give a resource and a folder, as in: %s backup r0 vault:/srv/backup/r0", a.name)
	}
	if o.Resource == "all" || o.Resource != resourceOf(o.Resource) {
		return o, failure("a folder has all volumes of one resource: name that resource in place of '%s'", o.Resource)
	}
	if o.Place, err = backup.ParsePlace(words[len(words)-1]); err != nil {
		return o, err
	}
	if o.Keep, err = a.keepOptions(); err != nil {
		return o, err
	}
	if text := a.option("scratch-limit"); text != "" {
		if o.ScratchLimit, err = genl.ParseSize(text, '1'); err != nil || o.ScratchLimit <= 0 {
			return o, failure("'%s' is no size: write it like 500M or 10G", text)
		}
	}
	o.Force, o.Scratch, o.Stderr, o.OpenView = a.has("force"), a.option("scratch"), a.stderr, view.Open
	err = a.findNode()
	o.Node = a.node
	return o, err
}

// keepOptions returns nil if the folder's rule is to stay.
func (a *app) keepOptions() (*backup.Keep, error) {
	var k backup.Keep
	counts := map[string]*int{"keep-last": &k.Last, "keep-hourly": &k.Hourly, "keep-daily": &k.Daily, "keep-weekly": &k.Weekly, "keep-monthly": &k.Monthly}
	isGiven := false
	for _, p := range a.opts.passOn {
		if count := counts[p.name]; count != nil {
			n, err := strconv.Atoi(p.value)
			if err != nil {
				return nil, failure("'%s' is no number: give --%s a number of states", p.value, p.name)
			}
			*count, isGiven = n, true
		}
	}
	if !isGiven {
		return nil, nil
	}
	return &k, k.Check()
}

func (a *app) backUp(ctx context.Context, o backup.Options) error {
	// A slip in the name must not leave a new folder behind.
	running, err := examine([]string{o.Resource})
	if err != nil {
		return fmt.Errorf("%w: %w", backup.ErrNotFit, err)
	} else if control.FindResource(running, o.Resource) == nil {
		return fmt.Errorf("%w: %s is not up here. 'urbdadm status' lists the resources that are", backup.ErrNotFit, o.Resource)
	}
	if a.opts.dryRun {
		fmt.Fprintf(a.stdout, "%s would be backed up to %s.\n", o.Resource, o.Place)
		return nil
	}
	bar := newCopyBar(a.stderr, o.Resource)
	o.Progress = func(step backup.Step, done, total int64) { bar.show(string(step), done, total) }
	r, err := backup.Run(ctx, o)
	bar.clear()
	if err == nil {
		a.printBackup(o, r)
	}
	return err
}

// reportBackup prints an error of backup or restore, and returns the exit code.
func (a *app) reportBackup(ctx context.Context, err error) int {
	if err != nil && ctx.Err() != nil && (errors.Is(err, context.Cause(ctx)) || errors.Is(err, ctx.Err())) {
		err = failure("%s: the command was interrupted. Repeat it to finish the work", a.name)
	}
	switch code := a.report(err); {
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

func (a *app) backupNode([]target) int {
	base := strings.Join(a.opts.targets, "")
	switch {
	case len(a.opts.targets) > 1 || len(a.opts.targets) == 1 && !filepath.IsAbs(base):
		return a.usageError(failure("give one folder with its whole path, or none"), backuplink.Verb)
	case terminal.Is(os.Stdout):
		return a.usageError(failure("this command is for urbdadm to run through ssh. Run '%s backup' on a node", a.name), backuplink.Verb)
	}
	signal.Ignore(syscall.SIGPIPE, syscall.SIGHUP) // The folder is put in order also when the sender has gone.
	if backuplink.Serve(withDeadlines(os.Stdin), withDeadlines(os.Stdout), base, backuplink.Patience) != nil {
		return exitUsage // The sender prints the error.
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
