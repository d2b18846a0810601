package verbs

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/verb"
)

var mayStopVerb = verb.Verb{Name: "may-stop", Usage: verb.CheckedResources, Run: run(command.mayStop), Example: "may-stop --wait",
	Options: []verb.Option{
		{Name: "wait", Arg: getopt.Optional, Help: "Wait until this node may be stopped."},
		{Name: "json", Arg: getopt.Optional, Help: "Print the answer as JSON."}},
	Help: "say whether this node can be stopped without harm; exit code 0 is yes, 1 no, 2 not known"}

// The exit codes of may-stop, beside verb.ExitNotKnown.
const (
	exitMayStop   = 0
	exitMustStay  = 1
	mayStopPeriod = time.Second // How often --wait asks.
	mayStopRemind = time.Minute // How often --wait says again what it waits for.
)

// stopAnswer is the result of "may-stop", and its JSON output.
type stopAnswer struct {
	MayStop bool          `json:"may-stop"`
	Harms   []health.Harm `json:"harms"`
	Notes   []string      `json:"notes"`
}

func (c command) mayStop() int {
	var said time.Time
	for {
		answer, err := c.evaluateStop(c.NamedResources())
		switch {
		case err != nil && (said.IsZero() || !errors.Is(err, netlink.ErrNoDaemon) && !errors.Is(err, netlink.ErrGone) && !errors.Is(err, client.ErrSilent)):
			fmt.Fprintf(c.Err, "It is not known whether this node may be stopped: %v\n", err)
			return verb.ExitNotKnown
		case err != nil: // The daemon is being replaced while we wait.
		case answer.MayStop || !c.Has("wait"):
			c.printStop(answer)
			if !answer.MayStop {
				return exitMustStay
			}
			return exitMayStop
		case time.Since(said) >= mayStopRemind:
			said = time.Now()
			for _, h := range answer.Harms {
				terminal.Labelled(c.Err, "waiting", h.String())
			}
		}
		time.Sleep(mayStopPeriod)
	}
}

func (c command) evaluateStop(names []string) (stopAnswer, error) {
	answer := stopAnswer{Harms: []health.Harm{}, Notes: []string{}}
	running, err := client.ExamineNamed(names...)
	if err != nil {
		return answer, fmt.Errorf("ask the daemon: %w. 'urbdadm health' says what to do", err)
	}
	for _, name := range names {
		if control.FindResource(running, name) != nil {
			continue
		}
		// A misspelt name must not pass for a resource that is down.
		if conf, _ := c.LoadConfig(); conf.Resources == nil || conf.Find(name) == nil {
			return answer, fmt.Errorf("%s is neither up nor in the configuration. 'urbdadm sh-resources' lists the names", name)
		}
		answer.Notes = append(answer.Notes, name+" is not up on this node.")
	}
	for i := range running {
		r := &running[i]
		answer.Harms = append(answer.Harms, health.MayStop(r)...)
		answer.Notes = append(answer.Notes, health.NotesOnDifferences(r)...)
		service := health.ServiceOf(r.Name)
		harms, notes := service.MayStop(r)
		answer.Harms, answer.Notes = append(answer.Harms, harms...), append(answer.Notes, notes...)
		if !service.IsHere() && r.Info.Role == genl.RolePrimary && slices.ContainsFunc(r.Devices, func(d control.Device) bool { return d.Info.IsOpen }) {
			answer.Notes = append(answer.Notes, r.Name+" is in use on this node. Its applications stop with the node, unless you move them first.")
		}
		if len(r.Connections) == 0 {
			answer.Notes = append(answer.Notes, r.Name+" has no peers. Its data are out of reach while this node is stopped.")
		}
	}
	answer.MayStop = len(answer.Harms) == 0
	return answer, nil
}

func (c command) printStop(answer stopAnswer) {
	switch {
	case c.Has("json"):
		c.PrintJSON(answer)
		return
	case answer.MayStop:
		fmt.Fprintln(c.Out, "Yes, this node may be stopped: no other node needs its data or its vote.")
	default:
		fmt.Fprintln(c.Out, "No, this node should not be stopped now.")
	}
	for _, h := range answer.Harms {
		terminal.Labelled(c.Out, "reason", h.String())
	}
	for _, text := range answer.Notes {
		terminal.Labelled(c.Out, "note", text)
	}
}
