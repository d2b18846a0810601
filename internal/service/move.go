package service

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/service/promoter"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file implements "urbdadm move". For a service, the command writes a short-lived move request on each node, and
// the promoters (the nodes' failover managers) stop and start the service. Without a service, the command demotes one
// node and promotes the other itself.

// Move moves the service to the node to, or the Primary role if there is no service to move. If to is empty, Move
// chooses a node. Hosts[0] is this node, and only the nodes that are connected to it take part.
func (j *Job) Move(to string) error {
	defer j.close()
	own, err := j.reach(j.Hosts[0])
	if err == nil && own.Down != "" {
		err = fmt.Errorf("%s", own.Down)
	}
	for _, host := range j.Hosts[1:] {
		if err == nil && slices.Contains(own.Connected, host) {
			_, err = j.reach(host)
		}
	}
	if err != nil {
		return remote.Unchanged(err)
	}
	s, from := j.service(), j.active()
	if s != nil && s.Mode == servicefile.Stopped {
		s = nil
	}
	target, err := j.chooseTarget(to, s, from)
	what := "The service of " + j.Resource
	if s == nil {
		what = "The role of the Primary of " + j.Resource
	}
	switch {
	case err != nil:
		return remote.Unchanged(err)
	case target == from && (s == nil || from.isRunning()):
		fmt.Fprintf(j.Out, "%s is on %s already.\n", what, target.name)
		return nil
	case j.DryRun:
		fmt.Fprintf(j.Out, "%s would move to %s.\n", what, target.name)
		return nil
	case s == nil:
		err = j.moveRole(from, target)
	default:
		err = j.moveService(from, target)
	}
	if err == nil {
		fmt.Fprintf(j.Out, "%s is on %s now.\n", what, target.name)
	}
	return err
}

func (j *Job) chooseTarget(to string, s *servicefile.Service, from *node) (*node, error) {
	if s != nil && s.Mode == servicefile.Paused {
		return nil, fmt.Errorf("the service is paused. Run 'urbdadm service %s resume' first", j.Resource)
	}
	if from != nil && s != nil && from.Status == nil {
		return nil, fmt.Errorf("the promoter on %s does not run. Run 'systemctl start %s' there", from.name, promoter.Unit(j.Resource))
	}
	if from == nil && s == nil && len(j.nodes) < len(j.Hosts) {
		return nil, fmt.Errorf("no node in reach is Primary, and one that is not connected may be. 'urbdadm health %s' says whether to take over", j.Resource)
	}
	if to == "" {
		return j.anyTarget(s, from)
	}
	n := j.find(func(n *node) bool { return n.name == to })
	switch {
	case n == nil:
		return nil, fmt.Errorf("%s is not connected. 'urbdadm health %s' says why", to, j.Resource)
	case n == from:
		return n, nil
	}
	return n, j.cannotTake(n, s)
}

func (j *Job) anyTarget(s *servicefile.Service, from *node) (*node, error) {
	reasons := []error{fmt.Errorf("no other node with an UpToDate disk is ready for it. 'urbdadm health %s' says why", j.Resource)}
	for _, n := range j.nodes {
		if n == from || !n.HasGoodDisks {
			continue
		}
		err := j.cannotTake(n, s)
		if err == nil {
			return n, nil
		}
		reasons = append(reasons, err)
	}
	return nil, errors.Join(reasons...)
}

// cannotTake returns why a move to n would fail, or nil. s is nil if only the role moves.
func (j *Job) cannotTake(n *node, s *servicefile.Service) error {
	switch {
	case n.Down != "":
		return fmt.Errorf("%s: %s", n.name, n.Down)
	case !n.IsClient && !n.HasGoodDisks:
		return fmt.Errorf("the disk of %s is not UpToDate. Wait for it with 'urbdadm wait-sync %s'", n.name, j.Resource)
	case s == nil:
		return nil
	case n.IsClient && !s.OnDiskless:
		return fmt.Errorf("%s has no disk, and the service leaves it out. Choose another node, or set the service up with --on-diskless", n.name)
	case n.Status == nil || n.Service == nil || n.Service.Mode != servicefile.Run:
		return fmt.Errorf("no promoter is ready on %s. Run 'urbdadm service %s resume' to start it", n.name, j.Resource)
	case n.Status.Blocker != "" || n.Status.Stuck != "":
		return fmt.Errorf("%s: %s", n.name, n.summary())
	}
	return check([]*node{n}, s) // The promoter's own result may be some seconds old.
}

func (j *Job) moveRole(from, to *node) error {
	if from == nil {
		return to.do(stepPrimary)
	}
	if err := from.do(stepSecondary); err != nil {
		return remote.Unchanged(err)
	}
	err := to.do(stepPrimary)
	if err == nil {
		return nil
	}
	if back := from.do(stepPrimary); back != nil {
		return fmt.Errorf("%w\n%w\nNo node may be Primary now. 'urbdadm health %s' says what to do", err, back, j.Resource)
	}
	return fmt.Errorf("%w\n%s is Primary again", err, from.name)
}

func (j *Job) moveService(from, to *node) error {
	defer j.endMove()
	err := j.steer(to, "")
	if err == nil || from == nil || from == to {
		return err
	}
	j.pollSurvivors()
	if third := j.find(func(n *node) bool { return n != from && n != to && n.IsHere }); third != nil {
		return fmt.Errorf("%w\n%s has taken the service over meanwhile", err, third.name)
	}
	if !slices.Contains(j.nodes, from) {
		return fmt.Errorf("%w\nIt could not be taken back either, because %s does not answer", err, from.name)
	}
	if back := j.steer(from, ""); back != nil {
		return fmt.Errorf("%w\nIt could not be taken back either: %w", err, back)
	}
	return fmt.Errorf("%w\nThe service runs on %s again", err, from.name)
}

func (j *Job) endMove() {
	for _, n := range j.nodes {
		_ = n.do(stepEndMove) // A move also expires by itself.
	}
}

// steer tells the promoters to move the service to a node, and waits until it runs there. why is as in
// servicefile.Move.
func (j *Job) steer(to *node, why string) error {
	failedBefore := to.failures()
	for p := (progress{}); ; time.Sleep(pollPeriod) {
		for _, n := range slices.Backward(j.activeFirst()) { // The active node stops only after all others know which node is next.
			if n == to {
				if err := n.ask(request{Step: stepPrefer, Why: why}); err != nil {
					return err
				}
			} else if err := n.ask(request{Step: stepBan, Why: why}); err != nil { // The move can do without this node.
				j.drop(n, err)
			}
		}
		switch hasSettled, isIdle := p.update(to.isRunning(), j.find((*node).isBusy) != nil); {
		case hasSettled:
			return nil
		case to.failures() > failedBefore:
			return fmt.Errorf("the service has failed on %s: %s. 'journalctl' there says more", to.name, to.failure())
		case isIdle, to.IsRestoring:
			return errors.New(to.name + " has not taken the service:\n" + j.summaries() + "'urbdadm health' there says why")
		}
		failedBefore = min(failedBefore, to.failures()) // A promoter forgets old failures.
	}
}
