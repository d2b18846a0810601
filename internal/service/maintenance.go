package service

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file stops a service for the duration of another command, such as a rollback. The command bans the service from
// each node, which means that it writes a short-lived move request that tells the node's promoter not to run the
// service. The command renews the bans until its work is done.

// WhileStopped stops the service, calls work, and starts the service again on the same node. why is recorded in the
// service's history, and tells health not to raise an alarm meanwhile. A paused service stays paused, and only the
// units that were active are started again.
//
// The stop is implemented as a move that bans the service from every node. The mode is unchanged and a move expires, so
// a service that is not paused restarts within moveTTL even if this command is killed or its node fails.
func (j *Job) WhileStopped(why string, work func() error) error {
	defer j.close()
	for _, host := range j.Hosts {
		if _, err := j.reach(host); err != nil {
			return err
		}
	}
	s, from := j.service(), j.active()
	isPaused := s != nil && s.Mode == servicefile.Paused
	if isPaused && (from == nil || !from.IsHere) {
		return j.inMaintenance(why, work)
	}
	if s == nil || from == nil || from.Status == nil || from.Status.Mode == servicefile.Stopped {
		return fmt.Errorf("no promoter is ready to stop the service. Run 'urbdadm service %s resume' first", j.Resource)
	}
	var active []string
	if isPaused {
		if err := from.do(stepActiveUnits); err != nil {
			return fmt.Errorf("%w. If that node has an earlier release of urbd, run 'urbdadm service %s stop' first", err, j.Resource)
		}
		active = from.Active
	}
	defer j.endMove()
	fmt.Fprintf(j.Out, "Stopping the service on %s.\n", from.name)
	err := j.stopEverywhere(why)
	if err == nil {
		err = j.keepStopped(why, work)
		failed := j.startAgain(from, why)
		if failed == nil && isPaused {
			return errors.Join(err, j.startActiveUnits(from, active))
		} else if failed == nil {
			return err
		}
		err = errors.Join(err, failed)
	}
	if isPaused {
		return fmt.Errorf("%w\nThe service stays paused, and may be down. 'urbdadm service %s resume' starts it", err, j.Resource)
	}
	return fmt.Errorf("%w\nThe nodes start the service by themselves as soon as they can", err)
}

// Maintain is WhileStopped for a resource that has no service, or a stopped one. An unreachable node is skipped,
// because the only consequence is that its health check raises an alarm.
func (j *Job) Maintain(why string, work func() error) error {
	if CheckName(j.Resource) != nil { // The agents reject requests for such a name.
		return work()
	}
	defer j.close()
	for _, host := range j.Hosts {
		if _, err := j.reach(host); err != nil {
			fmt.Fprintf(j.Err, "%v. Its health may report this work as a fault.\n", err)
		}
	}
	return j.inMaintenance(why, work)
}

// inMaintenance announces maintenance to the nodes while work runs, without stopping a service.
func (j *Job) inMaintenance(why string, work func() error) error {
	defer j.endMove()
	j.renewStop(why)
	return j.keepStopped(why, work)
}

// stopEverywhere bans the service from all nodes, and waits until it has stopped.
func (j *Job) stopEverywhere(why string) error {
	for p := (progress{}); ; time.Sleep(pollPeriod) {
		for _, n := range slices.Backward(j.activeFirst()) { // The active node comes last, so that no other node takes the service over.
			if err := n.ask(request{Step: stepBan, Why: why}); err != nil {
				return err
			}
		}
		n := j.find(func(n *node) bool { return n.IsHere || n.isBusy() })
		if n == nil {
			return nil
		}
		if _, isIdle := p.update(false, n.isBusy()); isIdle || n.Status != nil && n.Status.Stuck != "" {
			return fmt.Errorf("the service does not stop on %s: %s. 'urbdadm health %s' there says what to do", n.name, n.summary(), j.Resource)
		}
	}
}

// keepStopped renews the ban while work runs. If the command blocks on a node that has died, the ban expires and
// another node may start the service. That service is left running, and work then fails with its own error.
func (j *Job) keepStopped(why string, work func() error) error {
	done := make(chan error, 1)
	go func() { done <- work() }()
	for {
		select {
		case err := <-done:
			return err
		case <-time.After(time.Second):
		}
		j.renewStop(why)
	}
}

// renewStop renews the ban on each node, unless some node has the service.
func (j *Job) renewStop(why string) {
	j.dropFailing(func(n *node) error {
		if err := n.do(stepStatus); err != nil || j.find(func(n *node) bool { return n.IsHere }) != nil {
			return err
		}
		return n.ask(request{Step: stepBan, Why: why})
	})
}

// dropFailing calls do for each node, and drops the nodes for which it fails.
func (j *Job) dropFailing(do func(*node) error) {
	for _, n := range slices.Clone(j.nodes) {
		if err := do(n); err != nil {
			j.drop(n, err)
		}
	}
}

// pollSurvivors refreshes the state of all nodes, and drops those that fail. It polls again after a drop, because the
// wait for the failed node has made the other answers stale.
func (j *Job) pollSurvivors() {
	for before := -1; before != len(j.nodes); {
		before = len(j.nodes)
		j.dropFailing(func(n *node) error { return n.do(stepStatus) })
	}
}

// startAgain starts the service on the node that had it, unless another node has started it meanwhile.
func (j *Job) startAgain(from *node, why string) error {
	j.pollSurvivors()
	to := cmp.Or(j.find(func(n *node) bool { return n != from && n.IsHere }), from)
	if !slices.Contains(j.nodes, to) {
		return fmt.Errorf("the service was not started again, because %s does not answer. Check it with 'urbdadm health %s'", from.name, j.Resource)
	}
	if err := j.steer(to, why); err != nil {
		return err
	}
	switch {
	case to != from:
		fmt.Fprintf(j.Out, "The service runs on %s, which has taken it over meanwhile.\n", to.name)
	case to.Status.Mode == servicefile.Run:
		fmt.Fprintf(j.Out, "The service runs on %s again.\n", to.name)
	}
	return nil
}

// startActiveUnits starts the units that were active before the maintenance. The others stay down, because the
// administrator may have stopped them on purpose during the pause.
func (j *Job) startActiveUnits(n *node, active []string) error {
	if err := n.ask(request{Step: stepStartUnits, Units: active}); err != nil {
		return fmt.Errorf("%w\nThe service is on %s again, and stays paused. Repair that unit before you resume it", err, n.name)
	}
	fmt.Fprintf(j.Out, "The service is on %s again, and stays paused.\n", n.name)
	if len(active) > 0 {
		fmt.Fprintf(j.Out, "These units were active, and have been started again: %s.\n", strings.Join(active, ", "))
	}
	fmt.Fprintf(j.Out, "'urbdadm service %s resume' ends the pause, and starts the units that do not run.\n", j.Resource)
	return nil
}
