package adm

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/repeater"
	"github.com/urbd/urbd/internal/service"
)

// This file has "backup --every", and the two commands behind it.

func init() {
	addCommand(command{name: "repeater-node", class: classExpert, scope: scopeNone, noConfig: true, run: (*app).repeaterNode,
		help: "do one node's part of backup --every, which runs this command through ssh", example: "repeater-node"})
	addCommand(command{name: "repeater", class: classExpert, scope: scopeNone, noConfig: true, run: (*app).repeater, usage: "RESOURCE",
		help: "repeat the backup of a resource whenever it is this node's turn; the unit urbd-backup@ runs this command", example: "repeater db"})
}

func (a *app) repeatBackup() int {
	want, err := a.wantedSchedule()
	if err != nil {
		return a.usageError(err, "backup")
	}
	all, t, code := a.serviceJob("backup")
	if code != 0 {
		return code
	}
	isLeftOut := map[string]bool{}
	for _, h := range t.res.Hosts {
		// A node that has given its disks up may still have a schedule to remove.
		isLeftOut[h.Name] = want != nil && !slices.ContainsFunc(h.Volumes, func(v *config.Volume) bool { return !v.Diskless() })
	}
	for _, p := range a.opts.passOn {
		if p.name == "without" {
			host, err := hostAmong(all, p.value)
			if err != nil {
				return a.usageError(failure("--without: %w", err), "backup")
			}
			isLeftOut[host] = true
		}
	}
	j := &repeater.Job{Resource: t.name, Hosts: slices.DeleteFunc(all.Hosts, func(host string) bool { return isLeftOut[host] }),
		Yes: a.has("yes"), DryRun: a.opts.dryRun, In: a.stdin, Out: a.stdout, Err: a.stderr}
	switch {
	case len(j.Hosts) == 0:
		return a.usageError(failure("--without names all nodes with disks: leave it out for those that are up"), "backup")
	case want == nil:
		return a.report(j.Remove())
	}
	return a.report(j.Set(want))
}

// wantedSchedule returns nil for "--every off".
func (a *app) wantedSchedule() (*farcopy.Schedule, error) {
	s := &farcopy.Schedule{Options: map[string]string{}}
	for _, p := range a.opts.passOn {
		if slices.Contains(backupModes[""], p.name) {
			s.Options[p.name] = p.value
		}
	}
	if a.option("every") == "off" {
		if len(a.opts.targets) != 1 || len(s.Options) > 0 {
			return nil, failure("--every off takes only the resource: leave the rest out")
		}
		return nil, nil
	}
	o, err := a.backupOptions("every")
	if err != nil {
		return nil, err
	}
	s.Folder = o.Place.String()
	switch texts := s.Folder + o.Scratch; {
	case o.Place.Host == "" && !filepath.IsAbs(o.Place.Path), o.Scratch != "" && !filepath.IsAbs(o.Scratch):
		return nil, failure("a unit has no working folder: give each folder on the nodes with its whole path")
	case !utf8.ValidString(texts) || strings.ContainsFunc(texts, unicode.IsControl):
		return nil, failure("the schedule cannot hold the name of that folder: choose one in UTF-8 and without control characters")
	}
	s.Seconds, err = farcopy.ParsePeriod(a.option("every"))
	return s, err
}

func (a *app) repeaterNode([]target) int {
	if err := repeater.Serve(a.stdin, a.stdout); err != nil {
		return a.refuse(exitExecute, err, "Run 'urbdadm backup --every' instead.")
	}
	return 0
}

func (a *app) repeater([]target) int {
	if len(a.opts.targets) != 1 || a.opts.dryRun {
		return a.usageError(failure("repeater takes one resource and has no dry run: give just the name"), "repeater")
	}
	name := a.opts.targets[0]
	if err := service.CheckName(name); err != nil {
		return a.usageError(err, "repeater")
	}
	b := farcopy.Look(name)
	if b == nil {
		return a.usageError(failure("%s is missing. Run 'urbdadm backup' with --every to set the backup up", farcopy.Path(name)), "repeater")
	} else if b.Unreadable != nil {
		return a.report(b.Unreadable)
	}
	// The schedule has the words of a command line, and is read as one.
	a.opts.targets = []string{name, b.Folder}
	for _, option := range slices.Sorted(maps.Keys(b.Options)) {
		a.opts.passOn = append(a.opts.passOn, passed{name: option, value: b.Options[option]})
	}
	o, err := a.backupOptions("every")
	if err != nil {
		return a.report(failure("%s: %w", farcopy.Path(name), err))
	}
	ctx, stop := interruptible()
	defer stop()
	repeater.Run(ctx, b, o, a.journalLog())
	return 0
}

// journalLog is the log of a command that a unit runs. The journal adds the time.
func (a *app) journalLog() zerolog.Logger {
	return zerolog.New(zerolog.SyncWriter(zerolog.ConsoleWriter{Out: a.stderr, NoColor: true, PartsExclude: []string{zerolog.TimestampFieldName}}))
}
