package adm

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/control/genl"
)

// This file has the plans of up and adjust. A plan lists all calls of the lower tools for one resource, by stage
// (stages.go). adjust.go fills it, and commit checks it as a whole before the first call runs. plandisks.go and
// planpeers.go have further checks. The checks refuse only what is known to go wrong. If a call fails all the same,
// undo.go takes back the earlier ones.

// A plan is what up or adjust is about to do to one resource.
type plan struct {
	stages
	a      *app
	t      target
	before *running // The running configuration before the plan, or nil if the resource is not up.

	reversible bool      // The daemon has answered, so before is reliable, and undo can return to it.
	renumbers  bool      // The own node id changes, so the resource is made anew.
	state      *snapshot // The daemon's status, which the method snapshot fetches on first use.
}

// queueUp queues the calls that bring a resource up. If the resource is partly up, it queues only the missing ones.
func queueUp(a *app, t target, s *stages) error {
	p := &plan{a: a, t: t}
	if !a.opts.dryRun {
		if err := p.loadRunning(); err != nil {
			return err
		}
	}
	if p.before == nil {
		a.queueNew(t, &p.stages, false)
		return p.commit(s)
	}
	if err := p.compare(); err != nil {
		return err
	}
	if p.renumbers || p.has("detach", "del-peer", "del-path", "disconnect", "resize") {
		return p.refusal("it is up already, and differs from the configuration", "'%s adjust %s' applies the configuration.", a.name, t.res.Name)
	}
	return p.commit(s)
}

// queueAdjust queues what turns the running resource into the configured one.
func queueAdjust(a *app, t target, s *stages) error {
	p, err := a.planAdjust(t)
	if err != nil {
		return err
	}
	return p.commit(s)
}

// planAdjust returns a plan that has not been checked yet.
func (a *app) planAdjust(t target) (p *plan, err error) {
	p = &plan{a: a, t: t}
	if err := p.loadRunning(); err != nil {
		return nil, err
	}
	if p.before == nil {
		a.queueNew(t, &p.stages, true)
		return p, nil
	}
	return p, p.compare()
}

// loadRunning asks the daemon for the running configuration.
func (p *plan) loadRunning() error {
	text, answered, err := p.a.showOutput(p.t.res.Name)
	if err == nil {
		p.before, err = p.a.parseRunning(p.t.res.Name, text)
	}
	p.reversible = answered
	return err
}

// compare queues the steps from the running resource to the configured one.
func (p *plan) compare() error {
	if p.t.keepNodeIDs(p.before.host.NodeID) {
		fmt.Fprintln(p.a.stderr, adviseNodeIDs(p.t))
	}
	if id := p.before.host.NodeID; id >= 0 && id != p.t.host.NodeID {
		return p.queueRenumbering()
	}
	d := &differ{a: p.a, t: p.t, s: &p.stages, run: p.before}
	d.resource()
	d.warnOfFixedOptions()
	return nil
}

// commit checks the plan and adds it to s. A dry run asks the daemon nothing, and refuses only for
// what the meta data say about bitmap slots.
func (p *plan) commit(s *stages) error {
	checks := []func() error{p.planSlots}
	if !p.a.opts.dryRun {
		checks = []func() error{p.checkMesh, p.checkOptions, p.checkDisks, p.checkDiskSizes, p.planSlots, p.forgetReplacedPeers, p.checkOpeners, p.checkShrinking, p.checkCopies, p.checkQuorum}
	}
	for _, check := range checks {
		if err := check(); err != nil {
			return err
		}
	}
	s.join(&p.stages)
	s.plans = append(s.plans, p)
	return nil
}

// refusedPlan is the error of a plan that a check has refused.
type refusedPlan struct {
	error
	exit int
}

// refusal says why the plan is refused, and what to do.
func (p *plan) refusal(why, advice string, args ...any) error {
	return refusedPlan{fmt.Errorf("%s: %s. Nothing was changed.\n%s", p.t.res.Name, why, fmt.Sprintf(advice, args...)), exitUsage}
}

// refusalAs is like refusal, but begins with the error line that urbdsetup would have printed for the step, because
// programs look for that line.
func (p *plan) refusalAs(object string, code genl.RetCode, why, advice string, args ...any) error {
	text, _, _ := strings.Cut(code.Text(), "\n")
	return refusedPlan{fmt.Errorf("%s: Failure: (%d) %s\n%w", object, code, text, p.refusal(why, advice, args...)), exitUsage}
}

// steps returns the calls of the setup tool that have one of the names.
func (s *stages) steps(names ...string) (all []*call) {
	for _, c := range slices.Concat(s.calls[:]...) {
		if c.tool == toolSetup && slices.Contains(names, c.name) {
			all = append(all, c)
		}
	}
	return all
}

func (s *stages) has(names ...string) bool { return len(s.steps(names...)) > 0 }

// onMinor reports whether the plan has a step of that name for a minor.
func (s *stages) onMinor(name string, minor int) bool {
	return slices.ContainsFunc(s.steps(name), func(c *call) bool { return slices.Contains(c.args[1:min(3, len(c.args))], itoa(minor)) })
}

// onPeer reports whether the plan has a step of that name for the peer with a node id.
func (s *stages) onPeer(name string, id int) bool {
	return slices.ContainsFunc(s.steps(name), func(c *call) bool { return c.peer() == id })
}

// peer is the node id in a call about a connection: NAME RESOURCE ID.
func (c *call) peer() int {
	id, _ := strconv.Atoi(c.args[2]) // We have printed it ourselves.
	return id
}

// checkMesh refuses a resource of three or more hosts without any connection, if the plan would remove a peer or attach
// a new disk. A resource that is already in use like that goes on working, with a warning.
func (p *plan) checkMesh() error {
	res := p.t.res
	if len(res.Hosts) < 3 || len(res.Connections) > 0 || p.a.has("skip-net") {
		return nil
	}
	if !p.has("del-peer") && !slices.ContainsFunc(p.attached(), neverUsed) {
		return nil
	}
	return p.refusal(fmt.Sprintf("the configuration names %d hosts and connects none of them", len(res.Hosts)),
		"Add this line to the resource: %s", res.FullMesh())
}

// checkOptions refuses options that are valid one by one, and that the daemon would not take.
func (p *plan) checkOptions() error {
	check := func(set *genl.OptionSet, list config.List, texts map[string]string) error {
		for _, s := range without(list, "tls-keyring", "tls-privkey", "tls-certificate") { // The setup tool looks keys up.
			texts[s.Option.Name] = s.Value
		}
		r := control.CheckOptions(set, texts)
		if r.Succeeded() {
			return nil
		}
		return p.refusalAs(p.t.res.Name, r.Code, cmp.Or(strings.Join(r.Info, "; "), "its options do not go together"), "Correct the configuration at %v.", p.t.res.Section.Pos)
	}
	for _, k := range p.t.links() {
		if p.onPeer("new-peer", k.Peer.NodeID) || p.onPeer("net-options", k.Peer.NodeID) {
			if err := check(genl.NetOptions, k.Net, map[string]string{"_name": "peer"}); err != nil {
				return err
			}
		}
	}
	for _, v := range p.t.volumes() {
		if p.onMinor("new-minor", v.Minor) {
			if err := check(genl.DeviceOptions, v.DeviceOptions, map[string]string{}); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkOpeners refuses to remove a volume that is open: del-minor would fail when its disk is gone
// already.
func (p *plan) checkOpeners() error {
	if !p.has("del-minor", "down") {
		return nil
	}
	for _, d := range p.snapshot().Devices {
		if d.Open && (p.renumbers || p.onMinor("del-minor", d.Minor)) {
			why := fmt.Sprintf("volume %d, minor %d, is to go, but somebody has it open", d.Volume, d.Minor)
			return refusedPlan{p.refusal(why, "Close or unmount it, then adjust."), exitConfig}
		}
	}
	return nil
}
