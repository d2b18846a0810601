package repeater

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/remote"
)

// A Job is one run of the command.
type Job struct {
	Resource string
	Hosts    []string // The nodes that take part, as ssh knows them.
	Yes      bool     // The plan needs no confirmation.
	DryRun   bool     // The plan is only shown.

	In       io.Reader
	Out, Err io.Writer

	nodes []*node
}

// node is a host with what it has said last.
type node struct {
	*remote.Session
	reply
}

func (j *Job) ask(n *node, s step, schedule *farcopy.Schedule) error {
	n.reply = reply{}
	return n.Ask(request{Version: protocolVersion, Step: s, Resource: j.Resource, Schedule: schedule}, &n.reply)
}

// reachAll starts the agents one after the other, because ssh may ask for a password, and has each do a first step.
func (j *Job) reachAll(first step, schedule *farcopy.Schedule) error {
	for _, host := range j.Hosts {
		session, err := remote.Open(host, "repeater-node", j.Err)
		if err == nil {
			j.nodes = append(j.nodes, &node{Session: session})
			err = j.ask(j.nodes[len(j.nodes)-1], first, schedule)
		}
		if errors.Is(err, remote.ErrNoSSH) {
			err = fmt.Errorf("%w. If that node is down, add --without %s, and repeat the command when it is back", err, host)
		}
		if err != nil {
			return unchanged(err)
		}
	}
	return nil
}

func (j *Job) close() {
	for _, n := range j.nodes {
		_ = n.Close() // Every step has had its answer.
	}
}

func unchanged(err error) error { return fmt.Errorf("%w.\nNothing was changed", err) }

// carryOut asks whether the plan that has been shown is wanted, has all nodes do a step, and prints the result.
func (j *Job) carryOut(s step, schedule *farcopy.Schedule, result string) error {
	if j.DryRun {
		return nil
	}
	if !j.Yes && !terminal.Confirmed(j.In, j.Out) {
		return unchanged(errors.New("the plan was not confirmed. Answer 'yes', or add --yes in a script"))
	}
	for _, n := range j.nodes {
		if err := j.ask(n, s, schedule); err != nil {
			return fmt.Errorf("%w\nThe backup of %s is not as you want it on all nodes yet. Remove the cause and repeat the same command", err, j.Resource)
		}
	}
	fmt.Fprintf(j.Out, "\n%s\n", result)
	return nil
}

func describe(s *farcopy.Schedule) string {
	text := fmt.Sprintf("to %s every %s", s.Folder, s.PeriodText())
	for _, name := range slices.Sorted(maps.Keys(s.Options)) {
		text += fmt.Sprintf(", with --%s %s", name, s.Options[name])
	}
	return text
}

// Set has the nodes keep a schedule, after showing the plan.
func (j *Job) Set(want *farcopy.Schedule) error {
	defer j.close()
	if err := j.reachAll(stepCheck, want); err != nil {
		return err
	}
	fmt.Fprintf(j.Out, "Plan to back %s up %s:\n", j.Resource, describe(want))
	for _, n := range j.nodes {
		fmt.Fprintf(j.Out, "\n%s\n", n.Host)
		if n.Schedule != nil && !n.Schedule.Equal(want) {
			fmt.Fprintf(j.Out, "  End the backup %s. Its states stay.\n", describe(n.Schedule))
		}
		fmt.Fprintf(j.Out, "  Write %s, and enable and start %s.\n", farcopy.Path(j.Resource), farcopy.Unit(j.Resource))
	}
	fmt.Fprintln(j.Out, "\nOne node sends, at first a Secondary. Another one takes over when that node cannot.")
	if place, _ := backup.ParsePlace(want.Folder); place.Host == "" && len(j.nodes) > 1 {
		fmt.Fprintf(j.Out, "Unless the nodes share %s, each of them keeps a backup of its own there.\n", want.Folder)
	}
	return j.carryOut(stepInstall, want, fmt.Sprintf("The backup of %s is set up. 'urbdadm health %[1]s' shows the age of its newest state.", j.Resource))
}

// Remove ends the repeated backup on all nodes, after showing the plan.
func (j *Job) Remove() error {
	defer j.close()
	if err := j.reachAll(stepLook, nil); err != nil {
		return err
	}
	if !slices.ContainsFunc(j.nodes, func(n *node) bool { return n.Schedule != nil }) {
		fmt.Fprintf(j.Out, "No backup of %s is repeated.\n", j.Resource)
		return nil
	}
	fmt.Fprintf(j.Out, "Plan to end the repeated backup of %s:\n", j.Resource)
	for _, n := range j.nodes {
		if n.Schedule != nil {
			fmt.Fprintf(j.Out, "\n%s\n  End the backup %s. Its states stay.\n", n.Host, describe(n.Schedule))
			fmt.Fprintf(j.Out, "  Stop and disable %s, and remove %s.\n", farcopy.Unit(j.Resource), farcopy.Path(j.Resource))
		}
	}
	return j.carryOut(stepRemove, nil, fmt.Sprintf("The backup of %s is no longer repeated.", j.Resource))
}
