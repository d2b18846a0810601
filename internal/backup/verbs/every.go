package verbs

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/repeater"
	"github.com/urbd/urbd/internal/service"
	"github.com/urbd/urbd/internal/verb"
)

// This file has "backup --every", and the two commands behind it.

var repeaterVerb = verb.Verb{Name: "repeater", IsExpert: true, Run: run(command.repeater), Usage: "RESOURCE",
	Help: "repeat the backup of a resource whenever it is this node's turn; the unit urbd-backup@ runs this command", Example: "repeater db"}

func (c command) repeatBackup() int {
	want, keys, err := c.wantedSchedule()
	if err != nil {
		return c.UsageError(err)
	}
	t, hosts, code := c.OnAllNodes()
	if code != 0 {
		return code
	}
	if err := service.CheckName(t.Res.Name); err != nil {
		return c.UsageError(err)
	}
	var diskless []string
	for _, h := range t.Res.Machines() {
		if !slices.ContainsFunc(h.Volumes, func(v *config.Volume) bool { return !v.Diskless() }) {
			diskless = append(diskless, h.Name)
		}
	}
	isLeftOut := map[string]bool{}
	for _, p := range c.Options {
		if p.Name == "without" {
			host, err := verb.HostAmong(t.Res.Name, hosts, p.Value)
			if err != nil {
				return c.UsageError(fmt.Errorf("--without: %w", err))
			}
			isLeftOut[host] = true
		}
	}
	j := &repeater.Job{Resource: t.Res.Name, Hosts: slices.DeleteFunc(hosts, func(host string) bool { return isLeftOut[host] }),
		Diskless: diskless, Keys: keys, Anew: c.Has("anew"), Yes: c.Has("yes"), DryRun: c.DryRun, In: c.In, Out: c.Out, Err: c.Err}
	j.Retention, _ = c.retentionOptions() // wantedSchedule has read them.
	switch {
	case !slices.ContainsFunc(j.Hosts, func(host string) bool { return want == nil || !slices.Contains(diskless, host) }):
		return c.UsageError(errors.New("--without names all nodes with disks: leave it out for those that are up"))
	case want == nil:
		return c.Report(j.Remove())
	}
	return c.Report(j.Set(want))
}

// wantedSchedule returns nil for "--every off".
func (c command) wantedSchedule() (*farcopy.Schedule, *farcopy.Keys, error) {
	s := &farcopy.Schedule{Options: map[string]string{}}
	for _, p := range c.Options {
		if slices.Contains(roundOptions, p.Name) {
			s.Options[p.Name] = p.Value
		}
	}
	if c.First("every") == "off" {
		if len(c.Words) != 1 || len(s.Options) > 0 {
			return nil, nil, errors.New("--every off takes only the resource: leave the rest out")
		}
		return nil, nil, nil
	}
	o, err := c.backupOptions("every")
	if err != nil {
		return nil, nil, err
	}
	s.Folder, s.IsRestic = o.Destination.String(), o.Destination.Restic != ""
	switch texts := s.Folder + o.Scratch; {
	case o.Destination.IsLocalFolder() && !filepath.IsAbs(o.Destination.Path), o.Scratch != "" && !filepath.IsAbs(o.Scratch):
		return nil, nil, errors.New("a unit has no working folder: give each folder on the nodes with its whole path")
	case !utf8.ValidString(texts) || strings.ContainsFunc(texts, unicode.IsControl):
		return nil, nil, errors.New("the schedule cannot hold the name of that folder: choose one in UTF-8 and without control characters")
	}
	s.Seconds, err = farcopy.ParsePeriod(c.First("every"))
	return s, o.Destination.Keys, err
}

func (c command) repeater() int {
	if len(c.Words) != 1 || c.DryRun {
		return c.UsageError(errors.New("repeater takes one resource and has no dry run: give just the name"))
	}
	name := c.Words[0]
	if err := service.CheckName(name); err != nil {
		return c.UsageError(err)
	}
	b := farcopy.Read(name)
	if b == nil {
		return c.UsageError(fmt.Errorf("%s is missing. Run 'urbdadm backup' with --every to set the backup up", farcopy.Path(name)))
	} else if b.Unreadable != nil {
		return c.Report(b.Unreadable)
	}
	// The schedule has the words of a command line, and is read as one.
	c.Words = []string{name, b.Folder}
	c.addOptionsOf(&b.Schedule)
	o, err := c.backupOptions("unit")
	if err != nil {
		return c.Report(fmt.Errorf("%s: %w", farcopy.Path(name), err))
	}
	ctx, stop := verb.Interruptible()
	defer stop()
	log := c.JournalLog()
	repeater.Run(ctx, b, o, c.attachmentsOfRounds(name, log), log)
	return 0
}
