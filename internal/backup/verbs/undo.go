package verbs

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/undo"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/verb"
	"github.com/urbd/urbd/internal/view"
)

// This file has the commands snapshot and rollback.

var snapshotVerb = verb.Verb{Name: "snapshot", Run: run(command.snapshot), Usage: "RESOURCE [NAME]",
	Help:    "keep the present data of a resource under a name, or list or delete its snapshots",
	Example: "snapshot r0 before-upgrade",
	Details: "Type it on any node. The volumes stay in use, and the snapshot has all that applications had written before the command. " +
		"A snapshot is a backup with a name. It is stored at the resource's backup destination, and stays until it is deleted. Its name works wherever a backup is named.",
	Options: slices.Concat([]verb.Option{
		{Name: "to", Arg: getopt.Required, Help: "Use this DESTINATION, because the resource has no repeated backup. The nodes remember it."},
		{Name: "anew", Arg: getopt.None, Help: "Begin a new folder where that of the earlier snapshots is lost for good."},
		{Name: "list", Arg: getopt.None, Help: "List the snapshots, and make none."},
		{Name: "json", Arg: getopt.Optional, Help: "With --list, print JSON."},
		{Name: "delete", Arg: getopt.None, Help: "Delete the snapshot NAME. The retention policy may then delete its data."},
	}, verb.KeyOptions, scratchOptions)}

var snapshotModes = verb.Modes{"": {"to", "anew", "scratch", "scratch-limit"}, "list": {"to", "json"}, "delete": {"to"}}.WithKeys()

var rollbackVerb = verb.Verb{Name: "rollback", Run: run(command.rollback), Usage: "RESOURCE NAME",
	Help:    "go back to a snapshot or a backup, with the service, so that it can be undone",
	Example: "rollback r0 before-upgrade",
	Details: "Type it on any node. It shows its plan, asks, stops the service, keeps the present data as a snapshot, writes the blocks that differ, " +
		"and starts the service. Without a service, stop what uses the volumes first. If it is interrupted, repeat it.",
	Options: append([]verb.Option{
		{Name: "from", Arg: getopt.Required, Help: "Take the backup from this DESTINATION, and not from that of the resource. The present data are kept there too."},
		{Name: "yes", Arg: getopt.None, Help: "Carry the plan out without asking."},
	}, verb.KeyOptions...)}

// UndoHandler returns the agent's handler for the two commands.
func UndoHandler(call *verb.Call) remote.Handler {
	c := command{call}
	return undo.Handler(undo.Machine{Setup: c.Setup, Backup: func(resource string) (o backup.Options, err error) {
		o = backup.Options{Resource: resource, Stderr: c.Err, OpenView: view.Open, Memory: folders.VarLib}
		o.Attachments = c.attachments(resource, func(text string) { terminal.Labelled(c.Err, "warning", text) })
		o.Node, err = c.Node()
		return o, err
	}})
}

// undoJob returns the job for the resource of the first word, or an exit code that is not 0. destinationOption may name a destination.
func (c command) undoJob(destinationOption string) (*undo.Job, int) {
	t, hosts, code := c.OnAllNodes()
	if code != 0 {
		return nil, code
	}
	if os.Geteuid() != 0 {
		return nil, c.Report(errors.New("this needs root. Run the command as root"))
	}
	j := &undo.Job{Resource: t.Res.Name, Hosts: hosts, Anew: c.Has("anew"), Yes: c.Has("yes"), DryRun: c.DryRun,
		Progress: newCopyBar(c.Err, t.Res.Name).showOrClear, In: c.In, Out: c.Out, Err: c.Err}
	if words := c.All(destinationOption); len(words) > 0 {
		destination, err := backup.ParseDestination(words[0])
		if err == nil {
			destination, err = destination.WithKeys(c.KeyFiles())
		}
		if err != nil {
			return nil, c.UsageError(fmt.Errorf("--%s: %w", destinationOption, err))
		}
		j.Destination = &destination
	} else if password, env := c.KeyFiles(); password+env != "" {
		return nil, c.UsageError(fmt.Errorf("--password-file and --env-file need --%s: add that, or leave them out", destinationOption))
	}
	if b := farcopy.Read(j.Resource); b != nil { // Those of the command line come first.
		c.addOptionsOf(&b.Schedule)
	}
	var err error
	if j.Scratch, j.ScratchLimit, err = c.scratch(); err != nil {
		return nil, c.UsageError(err)
	}
	return j, 0
}

// addOptionsOf has the options of a schedule count as those of the command line.
func (c command) addOptionsOf(s *farcopy.Schedule) {
	for _, option := range slices.Sorted(maps.Keys(s.Options)) {
		c.Options = append(c.Options, verb.Given{Name: option, Value: s.Options[option]})
	}
}

func (c command) snapshot() int {
	mode, err := c.Mode(snapshotModes)
	switch {
	case err != nil:
	case mode == "list" && len(c.Words) != 1:
		err = errors.New("--list takes only the resource: leave the rest out")
	case mode != "list" && len(c.Words) != 2:
		err = fmt.Errorf("give a resource and a name, as in: %s %s", c.Program, c.Verb.Example)
	case mode == "":
		err = model.CheckSnapshotName(c.Words[1])
	}
	if err != nil {
		return c.UsageError(err)
	}
	j, code := c.undoJob("to")
	switch {
	case code != 0:
		return code
	case mode == "list":
		return c.Report(c.listSnapshots(j))
	case mode == "delete":
		return c.Report(j.Delete(c.Words[1]))
	}
	return c.Report(j.Snapshot(c.Words[1]))
}

func (c command) listSnapshots(j *undo.Job) error {
	states, err := j.List()
	if err != nil {
		return err
	}
	if c.Has("json") {
		return printBackupsAsJSON(c.Out, model.Listing{Backups: states})
	}
	table := tabwriter.NewWriter(c.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "SNAPSHOT\tTAKEN\tSTATE\tNOTES")
	for _, s := range states {
		for _, name := range s.Snapshots() {
			fmt.Fprintf(table, "%s\t%s\t%d\t%s\n", name, s.Time.UTC().Format(time.RFC3339), s.Number, conditionOf(s))
		}
	}
	return table.Flush()
}

func (c command) rollback() int {
	if len(c.Words) != 2 || c.Words[1] == "" {
		return c.UsageError(fmt.Errorf("give a resource and a snapshot, as in: %s %s", c.Program, c.Verb.Example))
	}
	j, code := c.undoJob("from")
	if code != 0 {
		return code
	}
	return c.Report(j.Rollback(c.Words[1]))
}
