package controller

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/link"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

// This file asks the agents for their reports, and caches the answers. world turns that cache into the decide.World on
// which all decisions are made, and survey refreshes the cache first. A question is about one volume or about all, and
// answers may arrive out of order, so each part of the cache remembers when it was asked for.

const (
	reportLimit   = 3 * time.Second
	findingsLimit = 30 * time.Second
)

// answer is what an agent has said to the last questions, or why it has not.
type answer struct {
	asked   time.Time // The time of the latest question.
	report  *volume.Report
	err     error
	failing time.Time // Since when there is no report.

	askedAll time.Time            // The time of the latest question about all volumes.
	askedOne map[string]time.Time // By volume, those of the questions about it alone that came after askedAll.
}

// with merges the result of a question about one volume, or with "" about all, into a. For each volume, and for the
// facts about the whole node, the answer to the latest question wins. The old report is not changed, because others may
// be reading it.
func (a answer) with(asked time.Time, id string, r *volume.Report, err error) answer {
	isLatest := !asked.Before(a.asked)
	switch {
	case err != nil && (isLatest || id == "" && asked.After(a.askedAll) && a.report != nil):
		// The whole report is dropped, so that no stale part of it is used.
		if a.err == nil {
			a.failing = asked
		}
		return answer{asked: asked, err: err, failing: a.failing}
	case a.report == nil && id == "" && isLatest:
		return answer{asked: asked, askedAll: asked, report: r}
	case err != nil, a.report == nil, asked.Before(a.askedAll), asked.Before(a.askedOne[id]):
		return a
	}
	merged, askedOne := *a.report, map[string]time.Time{}
	if isLatest {
		merged, a.asked = *r, asked
	}
	merged.Copies = map[string]*volume.Copy{}
	take := func(from *volume.Report, id string) {
		delete(merged.Copies, id)
		if from.Copies[id] != nil {
			merged.Copies[id] = from.Copies[id]
		}
	}
	if id != "" {
		maps.Copy(merged.Copies, a.report.Copies)
		maps.Copy(askedOne, a.askedOne)
		take(r, id)
		askedOne[id] = asked
	} else {
		maps.Copy(merged.Copies, r.Copies)
		for other, at := range a.askedOne {
			if at.After(asked) {
				take(a.report, other)
				askedOne[other] = at
			}
		}
		a.askedAll = asked
	}
	a.report, a.askedOne = &merged, askedOne
	return a
}

func (c *Controller) target(n *decide.Node) link.Target {
	return link.Target{Node: n.Name, Address: netip.AddrPortFrom(n.Address, c.AgentPort)}
}

// ask notes what an agent says of one volume, or with "" of all.
func (c *Controller) ask(n *decide.Node, id string) {
	ctx, cancel := context.WithTimeout(context.Background(), reportLimit)
	defer cancel()
	if n.Report == nil { // A report of one volume can only update a full report.
		id = ""
	}
	asked := time.Now()
	report, err := c.agents.Report(ctx, c.target(n), id)
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.heard[n.Name]
	c.heard[n.Name] = before.with(asked, id, report, err)
	if c.heard[n.Name].err != nil && before.err == nil {
		c.log.Warn().Str("node", n.Name).Err(err).Msg("the agent does not answer")
	}
}

// world returns the last report of each node.
func (c *Controller) world() decide.World {
	w := decide.World{}
	nodes := c.cluster.Nodes()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range nodes {
		a := c.heard[n.Name]
		n.Report, n.Refuses = a.report, errors.Is(a.err, syscall.ECONNREFUSED)
		if a.err != nil {
			n.Silence, n.SilentFor = a.err.Error(), time.Since(a.failing)
			_, n.Declines = errors.AsType[link.Refusal](a.err)
		}
		n.Network = c.Network
		if n.Report != nil {
			n.Findings = c.findings[n.Name]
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

// survey asks the agents anew about one volume, or with "" about all, which takes longer. It skips the agents that
// timed out the last time, which the background rounds go on asking.
func (c *Controller) survey(id string) decide.World {
	var all sync.WaitGroup
	for _, n := range c.world() {
		if n.Topology != "" && (n.Silence == "" || n.Refuses || n.Declines) {
			all.Go(func() { c.ask(n, id) })
		}
	}
	all.Wait()
	return c.world()
}

// fetchFindings notes urbd's findings on a node that answers. They are fetched apart from the report, because they may
// take long, and a failover must not wait for them.
func (c *Controller) fetchFindings(ctx context.Context, n *decide.Node) {
	ctx, cancel := context.WithTimeout(ctx, findingsLimit)
	defer cancel()
	f, err := c.agents.Findings(ctx, c.target(n))
	if err != nil {
		f = &volume.Findings{Unknown: "urbd has not checked it: " + err.Error() + "."}
	}
	for id, found := range f.Volumes {
		f.Volumes[id] = slices.DeleteFunc(found, func(one volume.Finding) bool { return one.Lately && c.SkipsLately })
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.findings[n.Name] = f
}

// examine is survey with new findings.
func (c *Controller) examine(ctx context.Context) decide.World {
	var all sync.WaitGroup
	for _, n := range c.survey("") {
		if n.Report != nil {
			all.Go(func() { c.fetchFindings(ctx, n) })
		}
	}
	all.Wait()
	return c.world()
}
