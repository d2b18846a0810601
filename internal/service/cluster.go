package service

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file has what all commands of the package share: the sessions with the agents on the nodes, and the polling of
// their state. A promoter is the failover manager of the resource on one node.

// A Job is one run of a command.
type Job struct {
	Resource string
	Hosts    []string // The nodes that take part, as ssh knows them.
	Yes      bool     // The plan needs no confirmation.
	DryRun   bool     // The plan is only shown.
	Shared   []string // Units that Set leaves running on all nodes, although the service wants them.

	In       io.Reader
	Out, Err io.Writer

	nodes []*node
}

// A node is a host with an open agent session, and the state from the agent's last reply.
type node struct {
	name     string
	resource string
	session  *remote.Session
	nodeState
}

func (n *node) ask(q request) error {
	q.Resource = n.resource
	var now nodeState
	err := n.session.Ask(q, &now)
	if err == nil {
		n.nodeState = now
	}
	return err
}

func (n *node) do(s step) error { return n.ask(request{Step: s}) }

func (n *node) phase() servicefile.Phase {
	if n.Status == nil {
		return ""
	}
	return n.Status.Phase
}

// failure returns why the service has last failed on the node.
func (n *node) failure() string {
	if n.Log != "" {
		return n.Status.Failure + ". It has said: " + n.Log
	}
	return n.Status.Failure
}

func (n *node) failures() int {
	if n.Status == nil {
		return 0
	}
	return n.Status.Failures
}

// reach starts the agent on a host, and adds the host to the job's nodes.
func (j *Job) reach(host string) (*node, error) {
	session, err := remote.Open(host, remote.Service, j.Err)
	if err != nil {
		return nil, err
	}
	n := &node{name: host, resource: j.Resource, session: session}
	if err := n.do(stepStatus); err != nil {
		_ = session.Close() // The first error says more.
		return nil, err
	}
	j.nodes = append(j.nodes, n)
	return n, nil
}

func (j *Job) reachAll() error {
	return remote.ReachAll(j.Hosts, func(host string) error {
		_, err := j.reach(host)
		return err
	})
}

func (j *Job) close() {
	for _, n := range j.nodes {
		_ = n.session.Close() // Every step has had its answer.
	}
	j.nodes = nil
}

// drop prints why a node has failed, and removes it from the job's nodes.
func (j *Job) drop(n *node, why error) {
	fmt.Fprintf(j.Err, "%v\n", why)
	_ = n.session.Close() // The first error says more.
	j.nodes = slices.DeleteFunc(j.nodes, func(other *node) bool { return other == n })
}

func (j *Job) find(fits func(*node) bool) *node {
	if i := slices.IndexFunc(j.nodes, fits); i >= 0 {
		return j.nodes[i]
	}
	return nil
}

func (j *Job) isPair() bool { return j.find(func(n *node) bool { return n.Peers == 1 }) != nil }

// active returns the node that has the service, or else the Primary, or nil.
func (j *Job) active() *node {
	return cmp.Or(j.find(func(n *node) bool { return n.IsHere }), j.find(func(n *node) bool { return n.IsPrimary }))
}

// activeFirst returns the nodes with the active one first. Enabling the service in this order keeps it where it is.
func (j *Job) activeFirst() []*node {
	active := j.active()
	if active == nil {
		return slices.Clone(j.nodes)
	}
	return append([]*node{active}, slices.DeleteFunc(slices.Clone(j.nodes), func(n *node) bool { return n == active })...)
}

// service returns the service's definition from the active node, or else from any node, or nil.
func (j *Job) service() *servicefile.Service {
	for _, n := range j.activeFirst() {
		if n.Service != nil {
			return n.Service
		}
	}
	return nil
}

func (j *Job) noService() error {
	return fmt.Errorf("%s has no service. Set one up with --mount, --address and --unit: 'urbdadm help service' explains them", j.Resource)
}

func (j *Job) pollAll() error {
	for _, n := range j.nodes {
		if err := n.do(stepStatus); err != nil {
			return err
		}
	}
	return nil
}

// confirm reports whether the plan that has been shown is to be carried out.
func (j *Job) confirm() (bool, error) {
	if j.DryRun {
		return false, nil
	}
	if err := remote.Confirm(j.Yes, j.In, j.Out); err != nil {
		return false, err
	}
	fmt.Fprintln(j.Out)
	return true, nil
}

const (
	pollPeriod = 250 * time.Millisecond
	// settleTime is how long a service has to run before a command calls it started. The promoter notices a unit that
	// ends right after its start within a second.
	settleTime = 2 * time.Second
	// idleTimeout is how long a command waits while no node is starting, running or stopping the service.
	idleTimeout = 30 * time.Second
)

// progress detects from repeated polls when a start or a stop has completed or stalled.
type progress struct {
	runningSince, idleSince time.Time
}

// update records the result of one poll. It reports whether the service has run for settleTime, and whether no node has
// been busy with it for idleTimeout.
func (p *progress) update(isRunning, isBusy bool) (hasSettled, isIdle bool) {
	now := time.Now()
	if !isRunning || p.runningSince.IsZero() {
		p.runningSince = now
	}
	if isRunning || isBusy || p.idleSince.IsZero() {
		p.idleSince = now
	}
	return now.Sub(p.runningSince) >= settleTime, now.Sub(p.idleSince) >= idleTimeout
}

func (n *node) isRunning() bool { return n.phase() == servicefile.Running }

func (n *node) failsEverywhere() bool { return n.Status != nil && n.Status.FailsEverywhere }

func (n *node) isBusy() bool {
	return n.phase() == servicefile.Starting || n.phase() == servicefile.Stopping && n.Status.Stuck == ""
}

// summary says what the service does on a node.
func (n *node) summary() string {
	var words []string
	switch s := n.Status; {
	case !n.HasFile:
		return "does not have the service"
	case s == nil:
		return "its promoter does not run"
	case s.Stuck != "":
		words = append(words, "the stop hangs: "+s.Stuck)
	case s.Phase == servicefile.Standby && n.IsClient && n.Service != nil && !n.Service.OnDiskless:
		words = append(words, "no disk, left out")
	case s.LacksAddress:
		words = append(words, "running without the address")
	default:
		words = append(words, string(s.Phase))
	}
	if n.Status.Blocker != "" {
		words = append(words, n.Status.Blocker)
	}
	if n.Status.FailedChecks != "" {
		words = append(words, n.Status.FailedChecks)
	}
	if n.Status.FailsEverywhere {
		words = append(words, "it has failed on every node, and stays here")
	}
	if n.failures() > 0 {
		words = append(words, "last failure: "+n.failure())
	}
	return strings.Join(words, "; ")
}

func (j *Job) summaries() (text string) {
	for _, n := range j.nodes {
		text += fmt.Sprintf("  %s: %s\n", n.name, n.summary())
	}
	return text
}
