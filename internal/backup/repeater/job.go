package repeater

import (
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/restic"
	"github.com/urbd/urbd/internal/remote"
)

// This file is the command's side of "urbdadm backup --every". It asks an agent on each node to check, install or
// remove the schedule. The unit urbd-backup@ on each node then makes the backups.

// A Job is one run of the command.
type Job struct {
	Resource  string
	Hosts     []string          // The nodes that take part, as ssh knows them.
	Diskless  []string          // Those of them that have no disk.
	Retention *backup.Retention // The policy that the schedule's options give, or nil.
	Keys      *farcopy.Keys     // They open the repository of the schedule, if that has one.
	Anew      bool              // A folder that has vanished may be begun again.
	Yes       bool              // The plan needs no confirmation.
	DryRun    bool              // The plan is only shown.

	In       io.Reader
	Out, Err io.Writer

	nodes []*node
}

// node is a host with its last reply.
type node struct {
	*remote.Session
	reply
	isDiskless bool
}

func (j *Job) ask(n *node, q request) error {
	if q.Schedule != nil && q.Schedule.IsRestic {
		q.Keys = j.Keys
	}
	n.reply = reply{}
	q.Resource, q.Anew = j.Resource, j.Anew
	return n.Ask(q, &n.reply)
}

// senders returns the nodes with disks.
func (j *Job) senders() []*node {
	return slices.DeleteFunc(slices.Clone(j.nodes), func(n *node) bool { return n.isDiskless })
}

// reach starts the agent of a host, and asks for its schedule.
func (j *Job) reach(host string) error {
	session, err := remote.Open(host, remote.Schedule, j.Err)
	if err != nil {
		return err
	}
	n := &node{Session: session, isDiskless: slices.Contains(j.Diskless, host)}
	j.nodes = append(j.nodes, n)
	return j.ask(n, request{Step: stepStatus})
}

func (j *Job) close() {
	for _, n := range j.nodes {
		_ = n.Close() // Every step has had its answer.
	}
}

func (j *Job) unfinished(err error) error {
	return fmt.Errorf("%w\nThe backup of %s is not as you want it on all nodes yet. Remove the cause and repeat the same command", err, j.Resource)
}

func describe(s *farcopy.Schedule) string {
	if s.Check() != nil {
		return "of a schedule that cannot be read"
	}
	text := fmt.Sprintf("to %s every %s", s.Folder, s.PeriodText())
	for _, name := range slices.Sorted(maps.Keys(s.Options)) {
		text += fmt.Sprintf(", with --%s %s", name, s.Options[name])
	}
	return text
}

// Set installs a schedule on all nodes, after showing the plan. It returns when a backup is under way.
func (j *Job) Set(want *farcopy.Schedule) error {
	defer j.close()
	if err := remote.ReachAll(j.Hosts, j.reach); err != nil {
		return err
	}
	for _, n := range j.senders() {
		if err := j.ask(n, request{Step: stepCheck, Schedule: want}); err != nil {
			return remote.Unchanged(err)
		}
	}
	want, retention := j.chooseRetention(want)
	j.showPlan(want, j.describeRetention(retention))
	if j.DryRun {
		return nil
	}
	if err := remote.Confirm(j.Yes, j.In, j.Out); err != nil {
		return err
	}
	if err := j.install(want); err != nil {
		return err
	}
	result, err := j.awaitFirst(want)
	if err != nil {
		return fmt.Errorf("%w\nThe nodes have the schedule and go on trying. Remove the cause and repeat the same command, or run 'urbdadm backup %s --every off'", err, j.Resource)
	}
	fmt.Fprintf(j.Out, "\nThe repeated backup of %s is set up, and %s. 'urbdadm health %[1]s' shows the age of the newest backup.\n", j.Resource, result)
	return nil
}

func (j *Job) showPlan(want *farcopy.Schedule, retention string) {
	fmt.Fprintf(j.Out, "Plan to back %s up %s:\n", j.Resource, describe(want))
	for _, n := range j.nodes {
		fmt.Fprintf(j.Out, "\n%s\n", n.Host)
		if n.Schedule != nil && !n.Schedule.Equal(want) {
			fmt.Fprintf(j.Out, "  End the backup %s.\n", describe(n.Schedule))
		}
		fmt.Fprintf(j.Out, "  Write %s, and enable and start %s.\n", farcopy.Path(j.Resource), farcopy.Unit(j.Resource))
		if n.isDiskless {
			fmt.Fprintln(j.Out, "  It has no disk, and only watches that the backups happen.")
		}
	}
	fmt.Fprintln(j.Out, "\nOne node sends, at first a Secondary. Another one takes over when that node cannot.")
	if want.IsRestic {
		fmt.Fprintf(j.Out, "All nodes keep the password and the keys in %s. Keep a copy elsewhere: A LOST PASSWORD IS A LOST BACKUP.\n"+
			"restic stores about 1.5 MiB for each scattered write, so it suits a period of hours, and a folder one of seconds.\n"+
			"Each day one of %d parts of the repository is verified, and it is pruned. A cloud may charge for that traffic.\n", farcopy.DestinationDir, restic.Parts)
	}
	if isLocal(want) && len(j.senders()) > 1 {
		fmt.Fprintf(j.Out, "Unless the nodes share %s, each of them keeps a backup of its own there.\n", want.Folder)
	}
	if slices.ContainsFunc(j.senders(), func(n *node) bool { return n.Listing == nil }) {
		fmt.Fprintf(j.Out, "%s holds no backup yet, and is begun.\n", want.Folder)
	}
	if i := slices.IndexFunc(j.senders(), (*node).takesFolderOver); i >= 0 {
		old := j.senders()[i].Listing.Backups
		fmt.Fprintf(j.Out, "%s TAKES OVER %s from the site of %s, because it has started anew from the newest backup there. "+
			"The old backups stay as long as the retention policy keeps them. If that site still runs, the folder refuses its backups from now on.\n", j.Resource, want.Folder, old[len(old)-1].Node)
	}
	fmt.Fprint(j.Out, retention)
}

// takesFolderOver reports whether the folder's newest backup is the one from which "init --from" has created the
// resource.
func (n *node) takesFolderOver() bool {
	return n.Listing != nil && len(n.Listing.Backups) > 0 && n.Listing.Backups[len(n.Listing.Backups)-1].Name() == n.Origin
}

func isLocal(s *farcopy.Schedule) bool {
	destination, _ := backup.ParseDestination(s.Folder) // No node takes a schedule for which that fails.
	return destination.IsLocalFolder() || filepath.IsAbs(destination.Restic)
}

// install makes all folders first, so that one which cannot be made ends no backup that works.
func (j *Job) install(want *farcopy.Schedule) error {
	watched := *want
	for _, n := range j.senders() {
		if err := j.ask(n, request{Step: stepMake, Schedule: want}); err != nil {
			return fmt.Errorf("%w.\nNo schedule was changed", err)
		}
		watched.FolderID = n.Listing.ID
	}
	for _, n := range j.senders() {
		if err := j.ask(n, request{Step: stepInstall, Schedule: want}); err != nil {
			return j.unfinished(err)
		}
	}
	for _, n := range j.nodes {
		if n.isDiskless {
			if err := j.ask(n, request{Step: stepInstall, Schedule: &watched, IsCarried: true}); err != nil {
				return j.unfinished(err)
			}
		}
	}
	return nil
}

// Remove ends the repeated backup on all nodes, after showing the plan.
func (j *Job) Remove() error {
	defer j.close()
	if err := remote.ReachAll(j.Hosts, j.reach); err != nil {
		return err
	}
	if !slices.ContainsFunc(j.nodes, func(n *node) bool { return n.Schedule != nil }) {
		fmt.Fprintf(j.Out, "No backup of %s is repeated.\n", j.Resource)
		if j.DryRun {
			return nil
		}
		return j.removeOnAll() // After "init --from", health asks for a backup until it is turned off.
	}
	fmt.Fprintf(j.Out, "Plan to end the repeated backup of %s:\n", j.Resource)
	for _, n := range j.nodes {
		if n.Schedule != nil {
			fmt.Fprintf(j.Out, "\n%s\n  End the backup %s. The stored backups stay.\n", n.Host, describe(n.Schedule))
			fmt.Fprintf(j.Out, "  Stop and disable %s, and remove %s.\n", farcopy.Unit(j.Resource), farcopy.Path(j.Resource))
		}
	}
	if j.DryRun {
		return nil
	}
	if err := remote.Confirm(j.Yes, j.In, j.Out); err != nil {
		return err
	}
	if err := j.removeOnAll(); err != nil {
		return err
	}
	fmt.Fprintf(j.Out, "\nThe backup of %s is no longer repeated.\n", j.Resource)
	return nil
}

func (j *Job) removeOnAll() error {
	for _, n := range j.nodes {
		if err := j.ask(n, request{Step: stepRemove}); err != nil {
			return j.unfinished(err)
		}
	}
	return nil
}
