package apply

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/nodeset"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/provision/reshape"
)

// This file is the outline of "urbdadm apply": make a plan, show it, and carry it out. Package reshape divides the plan
// into stages, each of which changes one node, and a stage into steps, which the nodes' agents perform. The lead is the
// node whose configuration file was read first, usually this machine.

// change is one run of apply.
type change struct {
	*nodeset.Set
	spec *provision.Spec
	out  io.Writer

	targets map[string]*target // What becomes of each machine, by its name.
	cluster *reshape.Cluster
	stages  []reshape.Stage
	texts   []map[string]string // For each stage, the files that it writes.

	witnessChange *witnessChange // It is nil without --witness.

	volumes               []int // The volumes that have a good copy before the change.
	addsQuorum            bool  // A pair gets the options of a cluster.
	addsRequireEncryption bool  // A file gets 'require-encryption yes'.

	redundancyNote string        // What the plan says of quorum-minimum-redundancy.
	serviceNotes   []string      // What the plan says of the service on the nodes that get it.
	blocker        *nodeset.Node // By the plan, its kernel cannot grow the volume as it is used. It may be nil.
}

// byFile reports whether the wanted state is this machine's file, and not the command line.
func (c *change) byFile() bool { return len(c.spec.Nodes) == 0 && c.spec.Witness == nil }

// Run gives a resource the nodes and disks of spec. If spec has neither nodes nor a witness, all nodes get this machine's
// file. The error says whether anything was changed.
func Run(spec *provision.Spec, mode provision.Mode, std provision.Streams) error {
	c := &change{Set: &nodeset.Set{Resource: spec.Resource, Stderr: std.Err}, spec: spec, out: std.Out}
	defer c.Close()
	if err := c.makePlan(); err != nil {
		return provision.Unchanged(err)
	}
	c.show()
	if mode == provision.PlanOnly {
		return nil
	}
	if mode == provision.Ask {
		if !provision.Confirmed(std) {
			return provision.Unchanged(errors.New("the plan was not confirmed. Answer 'yes', or add --yes in a script"))
		}
		if err := c.checkPlanHolds(); err != nil {
			return provision.Unchanged(err)
		}
	}
	if err := c.carryOut(); err != nil {
		return fmt.Errorf("%w\nThe change of %s is not complete yet. Remove the cause and repeat the same command: it goes on where it stopped", err, spec.Resource)
	}
	return nil
}

func (c *change) makePlan() (err error) {
	if err := c.Discover(c.spec.Nodes); err != nil {
		return err
	}
	if c.LeadIsFormerNode() {
		return fmt.Errorf("%s has been removed from %s, and still has an old file. Run 'urbdadm destroy %[2]s' on %[1]s, which cleans only that node", c.Lead.NodeName, c.Resource)
	}
	if len(c.spec.Nodes) == 1 && len(c.All) > 1 { // That would give up every second copy, and may be meant as "add this one".
		return provision.ErrNameAllNodes
	}
	if err := c.Lock(); err != nil {
		return err
	}
	if c.onlyWitness() {
		return c.planOnlyWitness()
	}
	for _, step := range []func() error{c.checkPair, c.findTargets, c.checkWitnessApart, c.findNewDisks} {
		if err := step(); err != nil {
			return err
		}
	}
	c.cluster = c.observe()
	if c.stages, err = reshape.Plan(c.cluster); err != nil {
		return err
	}
	if err := c.checkService(); err != nil {
		return err
	}
	c.planGrowth()
	if err := c.makeTexts(); err != nil {
		return err
	}
	return c.checkServiceOnNodes()
}

// checkPlanHolds plans again and compares, because the confirmation prompt may have waited for hours.
func (c *change) checkPlanHolds() error {
	if c.onlyWitness() {
		return nil // changeWitness repeats its own checks.
	}
	if err := c.Refresh(c.Reached()); err != nil {
		return err
	}
	c.cluster = c.observe()
	stages, err := reshape.Plan(c.cluster)
	isSame := func(a, b reshape.Stage) bool {
		return a.Change == b.Change && a.Node == b.Node && slices.Equal(a.Dropped, b.Dropped)
	}
	if err == nil && !slices.EqualFunc(stages, c.stages, isSame) {
		return fmt.Errorf("the state of %s has changed since the plan was shown. Repeat the command", c.Resource)
	}
	if err != nil {
		return err
	}
	c.stages = stages
	return c.checkServiceOnNodes()
}

func (c *change) carryOut() error {
	fmt.Fprintln(c.out)
	if err := c.prepareGrowth(); err != nil {
		return err
	}
	if !c.onlyWitness() {
		if err := c.acceptPeers(); err != nil {
			return err
		}
	}
	for i, stage := range c.stages {
		// A node that can take the service and the backup over is set up before any node is taken away.
		if stage.Change >= reshape.ReplaceDisk && c.stages[i-1].Change < reshape.ReplaceDisk {
			if err := c.spreadSettings(c.stages[i-1].Layout); err != nil {
				return err
			}
		}
		if err := c.keepLastCopies(stage); err != nil {
			return err
		}
		if err := c.awaitFirstRecord(stage); err != nil {
			return err
		}
		for _, s := range stage.Steps {
			if c.texts[i] == nil && s.Action != reshape.Await {
				continue
			}
			if err := c.doStep(s, stage, c.texts[i][s.Node]); err != nil {
				return err
			}
		}
		if done := c.doneText(stage); done != "" {
			fmt.Fprintln(c.out, done)
		}
	}
	if err := c.changeWitness(); err != nil {
		return err
	}
	if len(c.stages) > 0 {
		if err := c.spreadSettings(c.stages[len(c.stages)-1].Layout); err != nil {
			return err
		}
	}
	fmt.Fprintf(c.out, "%s is as you have asked. 'urbdadm status %[1]s' shows its state.\n", c.Resource)
	return nil
}

func (c *change) doStep(s reshape.Step, stage reshape.Stage, text string) (err error) {
	p, joins := c.Find(s.Node), stage.Change == reshape.Join && s.Node == stage.Node
	switch s.Action {
	case reshape.Prepare:
		err = c.prepare(p, stage)
	case reshape.Configure:
		if joins {
			_, err = p.Do(protocol.StepEnrol, protocol.ChangeRequest{})
		}
		if err == nil {
			_, err = p.Do(protocol.StepWrite, protocol.ChangeRequest{Text: []byte(text), Removed: c.unreachableRemoved(stage)})
		}
	case reshape.Adjust:
		q := protocol.ChangeRequest{SkipDisk: s.SkipDisk, WaivesRedundancy: s.WaivesRedundancy}
		if stage.AsClient && !joins {
			q.NewClient = stage.Node
		}
		_, err = p.Do(protocol.StepAdjust, q)
	case reshape.Retire:
		err = c.retire(p)
	case reshape.Forget:
		_, err = p.Do(protocol.StepForget, protocol.ChangeRequest{})
	case reshape.Await:
		err = c.await(s)
	case reshape.Resize:
		err = c.resize(p)
	}
	return err
}

func (c *change) prepare(p *nodeset.Node, stage reshape.Stage) error {
	t := c.targets[p.NodeName]
	if t.now == nil && stage.Change == reshape.Join {
		if _, err := p.Do(protocol.StepClearState, protocol.ChangeRequest{}); err != nil {
			return err
		}
	}
	if stage.Change == reshape.Join { // A node that gets its disk in a later stage is known by then.
		if err := c.introduce(p); err != nil || stage.AsClient {
			return err
		}
	}
	for _, d := range t.newDisks {
		q := protocol.ChangeRequest{Volume: d.Volume, Slots: d.Slots, Need: d.Need, Checksums: d.Checksums, Stamp: c.stamp(p, d.Volume), Disk: d.Data, MetaDisk: d.Meta}
		if !c.spec.KeepsNewSpace {
			q.ZeroesFrom = c.sizeOf(d.Number)
		}
		if _, err := p.Do(protocol.StepPrepare, q); err != nil {
			return err
		}
	}
	return nil
}

// introduce has the nodes accept the key of a machine that joins.
func (c *change) introduce(p *nodeset.Node) error {
	for _, o := range c.Reached() {
		if c.joins(p) && o != p {
			if _, err := o.Do(protocol.StepAccept, protocol.ChangeRequest{JoiningNodeID: uint32(c.targets[p.NodeName].wanted.ID)}); err != nil {
				return err
			}
		}
	}
	return nil
}

// retire removes the resource from a node. It first asks that node's own daemon again, because something may have
// failed since the previous stage.
func (c *change) retire(p *nodeset.Node) error {
	for deadline := time.Now().Add(protocol.SettleTimeout); ; time.Sleep(protocol.PollPeriod) {
		if err := c.Refresh([]*nodeset.Node{p}); err != nil {
			return err
		}
		if p.IsPrimary() {
			return fmt.Errorf("%s is to be removed, but it has become Primary. Move the volume to a node that stays: run 'urbdadm move %s NODE'", p.NodeName, c.Resource)
		}
		if len(p.PeerNames(nodeset.IsConnected)) == 0 {
			break
		}
		harms := health.HarmOfDown(p.State)
		if len(harms) == 0 {
			break
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s cannot be removed now. %v 'urbdadm health %s' says more", p.NodeName, harms[0], c.Resource)
		}
	}
	for _, s := range []protocol.Step{protocol.StepDown, protocol.StepRemove} {
		r, err := p.Do(s, protocol.ChangeRequest{Leaves: true})
		if err != nil {
			return err
		}
		provision.ShowNotes(c.out, r.Notes)
		provision.ShowLeftovers(c.out, r.Left, p.NodeName)
	}
	return nil
}
