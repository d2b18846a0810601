package controller

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/link"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/release"
)

const (
	reportLimit   = 3 * time.Second
	findingsLimit = 30 * time.Second
)

// answer is what an agent has said to a question, or why it has not.
type answer struct {
	asked   time.Time
	report  *volume.Report
	err     error
	failing time.Time // Since when there is no report.
}

func (c *Controller) target(n *decide.Node) link.Target {
	return link.Target{Node: n.Name, Address: netip.AddrPortFrom(n.Address, c.AgentPort)}
}

// ask notes the answer of an agent, unless a later question has had one.
func (c *Controller) ask(n *decide.Node) {
	ctx, cancel := context.WithTimeout(context.Background(), reportLimit)
	defer cancel()
	a := answer{asked: time.Now()}
	a.report, a.err = c.agents.Report(ctx, c.target(n))
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.heard[n.Name]
	if before.asked.After(a.asked) {
		return
	}
	if a.failing = before.failing; a.err != nil && before.err == nil {
		a.failing = a.asked
		c.log.Warn().Str("node", n.Name).Err(a.err).Msg("the agent does not answer")
	}
	c.heard[n.Name] = a
}

// world returns the last word of each node.
func (c *Controller) world() decide.World {
	w := decide.World{}
	nodes := c.cluster.Nodes()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range nodes {
		a := c.heard[n.Name]
		if n.Report, n.Refuses = a.report, errors.Is(a.err, syscall.ECONNREFUSED); a.err != nil {
			n.Silence, n.SilentFor = a.err.Error(), time.Since(a.failing)
			_, n.Declines = errors.AsType[link.Refusal](a.err)
		}
		if n.Network = c.Network; n.Report != nil {
			n.Findings = c.judged[n.Name]
		}
		w[n.Name] = &n
	}
	return w
}

// Reach counts the agents that answer.
func (c *Controller) Reach() (agents int) {
	for _, n := range c.world() {
		if n.Report != nil {
			agents++
		}
	}
	return agents
}

// survey asks the agents anew. It does not wait for those that were silent the last time, which the rounds go on asking.
func (c *Controller) survey() decide.World {
	var all sync.WaitGroup
	for _, n := range c.world() {
		if n.Topology != "" && (n.Silence == "" || n.Refuses || n.Declines) {
			all.Go(func() { c.ask(n) })
		}
	}
	all.Wait()
	return c.world()
}

// judge notes urbd's findings on a node that answers. They come apart from the report, because they may take long, and a
// fail-over must not wait for them.
func (c *Controller) judge(ctx context.Context, n *decide.Node) {
	var f *volume.Findings
	if n.Report.Level >= release.Level06 {
		ctx, cancel := context.WithTimeout(ctx, findingsLimit)
		defer cancel()
		var err error
		if f, err = c.agents.Findings(ctx, c.target(n)); err != nil {
			f = &volume.Findings{Unknown: "urbd has not judged it: " + err.Error() + "."}
		}
		for id, found := range f.Volumes {
			f.Volumes[id] = slices.DeleteFunc(found, func(one volume.Finding) bool { return one.Lately && c.SkipsLately })
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.judged[n.Name] = f
}

// examine is survey with new findings.
func (c *Controller) examine(ctx context.Context) decide.World {
	var all sync.WaitGroup
	for _, n := range c.survey() {
		if n.Report != nil {
			all.Go(func() { c.judge(ctx, n) })
		}
	}
	all.Wait()
	return c.world()
}
