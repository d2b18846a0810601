package service

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/proc/shell"
	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/service/promoter"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file has the commands that set up, pause, stop, resume, remove and show a service. Each sends steps to the
// agents on the nodes, and then polls until the promoters (the nodes' failover managers) report the result.

// Set shows a plan, asks for confirmation, and then installs want as the resource's service on all nodes.
func (j *Job) Set(want *servicefile.Service) error {
	defer j.close()
	if err := j.reachAll(); err != nil {
		return err
	}
	if j.isPair() && j.service() == nil {
		return remote.Unchanged(fmt.Errorf("%s cannot have a service, because it has two nodes. They cannot tell a dead peer from a cut cable, so the service could not move by itself. "+
			"Add a tie-breaker, which needs no disk, or a witness with 'urbdadm apply --witness'", j.Resource))
	}
	if err := check(j.nodes, want); err != nil {
		return remote.Unchanged(err)
	}
	if err := j.unitErrors(); err != nil {
		return remote.Unchanged(err)
	}
	restarts := j.find(func(n *node) bool { return n.IsHere && (n.Service == nil || !n.Service.HasSameParts(want)) }) != nil
	j.showPlan(want, restarts)
	if goOn, err := j.confirm(); !goOn {
		return err
	}
	order := j.activeFirst()
	if restarts {
		if err := j.stop(); err != nil {
			return j.incomplete(err)
		}
	}
	return j.start(want, order, restarts)
}

// incomplete adds advice to an error that has occurred after some nodes were changed.
func (j *Job) incomplete(err error) error {
	return fmt.Errorf("%w\nThe service of %s is not as you want it yet. Remove the cause and repeat the same command", err, j.Resource)
}

// check asks each node whether it could run the service, and returns all refusals.
func check(nodes []*node, want *servicefile.Service) error { return checkWith(nodes, want, nil) }

// checkWith is check for nodes that are going to have the planned volumes.
func checkWith(nodes []*node, want *servicefile.Service, planned map[string][]PlannedVolume) error {
	var refusals []error
	for _, n := range nodes {
		if err := n.ask(request{Step: stepCheck, Service: want, Planned: planned[n.name]}); err != nil {
			return err
		}
		for _, text := range n.Refusals {
			refusals = append(refusals, fmt.Errorf("%s: %s", n.name, text))
		}
	}
	return errors.Join(refusals...)
}

func describe(out io.Writer, s *servicefile.Service) {
	for _, m := range s.Mounts {
		if m.KeyFile != "" {
			fmt.Fprintf(out, "  opens LUKS on volume %d with %s\n", m.Volume, m.KeyFile)
		}
		fmt.Fprintf(out, "  %s\n", strings.TrimSuffix(fmt.Sprintf("mounts volume %d on %s with %s", m.Volume, m.Dir, m.Options), " with "))
	}
	for _, a := range s.Addresses {
		fmt.Fprintf(out, "  takes the address %v\n", a)
	}
	for _, u := range s.Units {
		fmt.Fprintf(out, "  starts %s\n", u)
	}
	if s.CheckCommand != "" {
		public := shell.Public(s.CheckCommand)
		fmt.Fprintf(out, "  checks the service with: %s\n", strings.ReplaceAll(public, shell.Blank, "(not shown)"))
		if shell.HasBlank(public) {
			fmt.Fprintln(out, "    (arguments and values are hidden, because they may hold a password)")
		}
	}
	if s.RebootIfStuck {
		fmt.Fprintf(out, "  is reset if the service has not stopped after %v\n", s.StopTimeout())
	}
}

func (j *Job) showPlan(want *servicefile.Service, restarts bool) {
	fmt.Fprintf(j.Out, "Plan for the service of %s. The node that is Primary\n", j.Resource)
	describe(j.Out, want)
	for _, n := range j.nodes {
		fmt.Fprintf(j.Out, "\n%s\n", n.name)
		for _, line := range n.Plan {
			fmt.Fprintf(j.Out, "  %s\n", line)
		}
		fmt.Fprintf(j.Out, "  Write %s, and enable %s.\n", servicefile.Path(j.Resource), promoter.Unit(j.Resource))
	}
	fmt.Fprintln(j.Out)
	if len(want.Units) > 0 {
		fmt.Fprintln(j.Out, "From now on the units can be started only on the node that has the service.")
	}
	switch active := j.active(); {
	case restarts:
		fmt.Fprintf(j.Out, "The service is stopped on %s, and started again with its new parts.\n", active.name)
	case active != nil && active.IsHere:
		fmt.Fprintf(j.Out, "The service stays on %s.\n", active.name)
	case active != nil && active.IsClient && !want.OnDiskless:
		fmt.Fprintf(j.Out, "%s is Primary and has no disk. The service starts when you have run 'urbdadm secondary %s' there.\n", active.name, j.Resource)
	case active != nil:
		fmt.Fprintf(j.Out, "The service starts on %s, which is Primary.\n", active.name)
	}
	if j.isPair() || len(j.nodes) == 1 && j.nodes[0].Peers == 0 {
		fmt.Fprintln(j.Out, "No other node takes it over by itself before there are three. 'urbdadm apply' adds nodes, or a witness.")
	} else {
		fmt.Fprintln(j.Out, "When its node fails, another one takes it over.")
	}
}

// start installs a service on all nodes, and waits until it runs. With favoursFirst, the first node in order is given
// time to start the service before the other nodes get it.
func (j *Job) start(s *servicefile.Service, order []*node, favoursFirst bool) error {
	failedBefore := map[*node]int{}
	for i, n := range order {
		failedBefore[n] = n.failures()
		err := n.ask(request{Step: stepInstall, Service: s})
		if err == nil && (i == 0 && favoursFirst || n.failsEverywhere()) {
			err = n.prefer()
		}
		if err != nil {
			return j.incomplete(err)
		}
	}
	for p := (progress{}); ; time.Sleep(pollPeriod) {
		if err := j.pollAll(); err != nil {
			return j.incomplete(err)
		}
		running := j.find((*node).isRunning)
		hasSettled, isIdle := p.update(running != nil, j.find((*node).isBusy) != nil)
		switch failed := j.find(func(n *node) bool { return n.failures() > failedBefore[n] }); {
		case hasSettled:
			fmt.Fprintf(j.Out, "The service of %s runs on %s.\n", j.Resource, running.name)
			return nil
		case failed != nil:
			return fmt.Errorf("the service is set up, and has failed on %s: %s.\nIt is tried again. Remove the cause, or run 'urbdadm service %s stop'",
				failed.name, failed.failure(), j.Resource)
		case isIdle:
			return fmt.Errorf("the service is set up, and no node has started it:\n%s'urbdadm health %s' says what to do", j.summaries(), j.Resource)
		}
	}
}

// prefer gives the node a few seconds to start the service, overriding the backoff from its earlier failures.
func (n *node) prefer() error {
	for end := time.Now().Add(moveTTL / 2); (!n.IsHere || n.failsEverywhere()) && time.Now().Before(end); time.Sleep(pollPeriod) {
		if err := n.do(stepPrefer); err != nil {
			return err
		}
	}
	return n.do(stepEndMove)
}

// setMode changes the mode on all nodes, and returns when every promoter has applied it. The active node comes last, so
// that no other node takes the service over.
func (j *Job) setMode(mode servicefile.Mode) error {
	for _, n := range slices.Backward(j.activeFirst()) {
		if err := n.askAndAwaitMode(request{Step: stepMode, Mode: mode}); err != nil {
			return err
		}
	}
	return nil
}

// askAndAwaitMode sends a request that writes the service file, and waits until the node's promoter has applied the
// mode in that file.
func (n *node) askAndAwaitMode(q request) error {
	err := n.ask(q)
	for err == nil && n.Status != nil && n.Service != nil && n.Status.Mode != n.Service.Mode {
		time.Sleep(pollPeriod)
		err = n.do(stepStatus)
	}
	return err
}

// stop sets the mode to stopped, and waits until the service has stopped on every node.
func (j *Job) stop() error {
	if err := j.setMode(servicefile.Stopped); err != nil {
		return err
	}
	for p := (progress{}); ; time.Sleep(pollPeriod) {
		n := j.find(func(n *node) bool { return n.IsHere || n.isBusy() })
		if n == nil {
			return nil
		}
		if _, isIdle := p.update(false, n.isBusy()); isIdle || n.Status != nil && n.Status.Stuck != "" {
			return fmt.Errorf("the service does not stop on %s: %s. 'urbdadm health %s' there says what to do", n.name, n.summary(), j.Resource)
		}
		if err := j.pollAll(); err != nil {
			return err
		}
	}
}

// SetMode pauses, stops or resumes the service.
func (j *Job) SetMode(mode servicefile.Mode) error {
	defer j.close()
	if err := j.reachAll(); err != nil {
		return err
	}
	s := j.service()
	switch {
	case s == nil:
		return j.noService()
	case j.DryRun:
		fmt.Fprintf(j.Out, "The service of %s would get the mode '%s' on %s.\n", j.Resource, mode, strings.Join(j.Hosts, ", "))
		return nil
	case mode == servicefile.Run:
		if err := check(j.nodes, s); err != nil {
			return remote.Unchanged(err)
		}
		hasFailed := j.active() == nil && !j.nodes[0].IsClient && j.nodes[0].failures() > 0
		return j.start(s.InMode(mode), j.activeFirst(), hasFailed)
	case mode == servicefile.Paused:
		if err := j.setMode(mode); err != nil {
			return j.incomplete(err)
		}
		fmt.Fprintf(j.Out, "The service of %s is paused. It stays as it is, and no node takes it over.\n", j.Resource)
	default:
		if err := j.stop(); err != nil {
			return j.incomplete(err)
		}
		fmt.Fprintf(j.Out, "The service of %s is stopped.\n", j.Resource)
	}
	fmt.Fprintf(j.Out, "'urbdadm service %s resume' ends that.\n", j.Resource)
	return nil
}

// Remove stops the service and takes it from all nodes, after showing the plan.
func (j *Job) Remove() error {
	defer j.close()
	if err := j.reachAll(); err != nil {
		return err
	}
	if j.find(func(n *node) bool { return n.HasFile }) == nil {
		fmt.Fprintf(j.Out, "%s has no service.\n", j.Resource)
		return nil
	}
	fmt.Fprintf(j.Out, "The service of %s is stopped, and removed from %s. The resource and its data stay.\n", j.Resource, strings.Join(j.Hosts, ", "))
	if s := j.service(); s != nil && len(s.Units) > 0 {
		fmt.Fprintf(j.Out, "Its units can then be started on every node. Those that are enabled start at the next boot: %s.\n", strings.Join(s.Units, ", "))
	}
	if goOn, err := j.confirm(); !goOn {
		return err
	}
	for _, n := range slices.Backward(j.activeFirst()) { // The active node comes last, so that no other node takes the service over.
		if err := n.do(stepRemove); err != nil {
			return j.incomplete(err)
		}
	}
	fmt.Fprintf(j.Out, "The service of %s is removed.\n", j.Resource)
	return nil
}

// Show prints the service, and what it does on each node.
func (j *Job) Show() error {
	defer j.close()
	var missed []error
	for _, host := range j.Hosts {
		if _, err := j.reach(host); err != nil {
			missed = append(missed, err)
		}
	}
	s := j.service()
	if s == nil {
		return errors.Join(append(missed, j.noService())...)
	}
	nodeState := map[servicefile.Mode]string{servicefile.Run: "does not run", servicefile.Paused: "is paused", servicefile.Stopped: "is stopped"}[s.Mode]
	if n := j.find((*node).isRunning); n != nil && s.Mode == servicefile.Run {
		nodeState = "runs on " + n.name
	} else if n := j.find((*node).failsEverywhere); n != nil {
		nodeState = "fails on every node, and stays on " + n.name
	}
	fmt.Fprintf(j.Out, "The service of %s %s.\n%s\nThe node that is Primary\n", j.Resource, nodeState, j.summaries())
	describe(j.Out, s)
	if n := j.find(func(n *node) bool { return !s.Equal(n.Service) }); n != nil {
		missed = append(missed, fmt.Errorf("%s does not have the same service as the others. Run 'urbdadm service %s resume' to give it that", n.name, j.Resource))
	}
	return errors.Join(missed...)
}
