package apply

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/nodeset"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/provision/reshape"
)

// This file keeps apply from removing the last good copy of a block. A disk that is UpToDate may still have corrupt or
// unreadable blocks. So before a stage of the plan removes the disk of a node, the leaver, a scrub repairs the other
// disks from it. A dead disk is removed without a scrub.

// leavers returns the nodes whose present disks a stage takes away.
func (c *change) leavers(s reshape.Stage) (all []*nodeset.Node) {
	names := s.Dropped
	if s.Change == reshape.RenewDisk || s.Change >= reshape.ReplaceDisk && s.Change <= reshape.Leave {
		names = []string{s.Node}
	}
	for _, name := range names {
		if p := c.Find(name); p.Session != nil && c.diskText(c.targets[p.NodeName].now) != "" {
			all = append(all, p)
		}
	}
	return all
}

// keepLastCopies returns an error if a disk that the stage removes may have a block that the remaining disks lack.
func (c *change) keepLastCopies(s reshape.Stage) error {
	for _, leaver := range c.leavers(s) {
		if err := c.Refresh(c.Reached()); err != nil {
			return err
		}
		if s.Change != reshape.Settle && c.isGood(leaver) {
			if err := c.scrubBeforeLoss(leaver); err != nil {
				return err
			}
		}
		if err := c.checkKnownFaults(leaver); err != nil {
			return err
		}
	}
	return nil
}

// scrubBeforeLoss runs a scrub that compares and repairs all copies, and checks what it leaves. It ends early if the
// leaving disk fails.
func (c *change) scrubBeforeLoss(leaver *nodeset.Node) error {
	at := slices.IndexFunc(c.Reached(), func(p *nodeset.Node) bool { return p.State != nil })
	if at < 0 {
		return refusal.Because("%s is up on no node, so the disks cannot be checked before %s gives one up", c.Resource, leaver.NodeName).
			Then("Bring the resource up, and repeat the command.")
	}
	p := c.Reached()[at]
	fmt.Fprintf(c.out, "Comparing all copies while %s still has its disk.\n", leaver.NodeName)
	begun, err := p.Do(protocol.StepScrub, protocol.ChangeRequest{})
	if err != nil {
		return fmt.Errorf("%w\n%s", err, c.howToGoUnchecked(leaver))
	}
	began := time.Now()
	running, reported := began, began
	for ; ; time.Sleep(min(protocol.PollPeriod/4+time.Since(began)/10, 2*time.Second)) {
		if err := c.Refresh([]*nodeset.Node{p, leaver}); err != nil || !c.isGood(leaver) {
			return err
		}
		if p.State == nil {
			return fmt.Errorf("%s is no longer up on %s: run 'urbdadm up %[1]s' there, and repeat the command", c.Resource, p.NodeName)
		}
		s := p.State.Scrubs().Latest
		switch {
		case s == nil || s.ID < begun.Scrub: // A daemon that has just started learns of it in a moment.
		case s.State == control.ScrubFinished:
			return c.checkScrubResult(s, leaver)
		case !s.IsActive():
			return fmt.Errorf("the scrub of %s has stopped: %s. Repeat the command", c.Resource, s.Why)
		case s.State == control.ScrubRunning:
			running = time.Now()
			if time.Since(reported) > provision.ReportPeriod {
				reported = running
				fmt.Fprintf(c.out, "Waiting: %s of %s are compared.\n", prose.Size(s.Done), prose.Size(s.Total))
			}
		}
		if time.Since(running) > protocol.ConnectTimeout {
			return fmt.Errorf("the scrub of %s has not run for %v. 'urbdadm scrub %[1]s --status' says why", c.Resource, protocol.ConnectTimeout)
		}
	}
}

func (c *change) howToGoUnchecked(leaver *nodeset.Node) string {
	return fmt.Sprintf("To give the disk of %s up all the same, run 'urbdadm detach %s' there", leaver.NodeName, c.Resource)
}

// checkScrubResult refuses unless every block that the scrub has left is wrong only on the disk of leaver.
func (c *change) checkScrubResult(s *control.Scrub, leaver *nodeset.Node) error {
	others := ^uint32(1 << leaver.State.Opts.NodeID)
	fault, next := "", ""
	for _, b := range s.Blocks {
		place := fmt.Sprintf("at offset %d of volume %d", b.Offset, b.Volume)
		switch {
		case b.Unreadable&others != 0:
			fault, next = fmt.Sprintf("%s has no good copy of the block %s", c.nodeNames(b.Unreadable&others), place), c.repairAdvice()
		case b.Outvoted&others != 0:
			fault = fmt.Sprintf("the copy of %s is outvoted %s", c.nodeNames(b.Outvoted&others), place)
			next = fmt.Sprintf("Run 'urbdadm scrub %s --repair' first", c.Resource)
		case b.Differs && b.Outvoted == 0:
			fault = "the copies differ " + place + ", and nothing says which is right"
			next = fmt.Sprintf("Choose one first, with 'urbdadm scrub %s --keep NODE'", c.Resource)
		}
		if fault != "" {
			break
		}
	}
	if fault == "" && !s.ListsAllLeft() {
		fault, next = "the scrub has left more blocks than it can list", fmt.Sprintf("'urbdadm scrub %s --status' says how to repair them", c.Resource)
	}
	if fault == "" {
		return nil
	}
	return c.refuseLoss(leaver, fault, next)
}

// checkKnownFaults refuses while a disk that stays is known to lack a block, unless the leaver's disk is dead. One that is
// down or outdated may have the block.
func (c *change) checkKnownFaults(leaver *nodeset.Node) error {
	for _, p := range c.presentWith(c.viewpoint()) {
		for _, d := range p.Devices() {
			ranges := d.Unreadable()
			if p == leaver || len(ranges) == 0 || !leaver.MayHaveData(d.Volume) {
				continue
			}
			return c.refuseLoss(leaver, fmt.Sprintf("%s has no good copy of the block at offset %d of volume %d", p.NodeName, ranges[0].Offset, d.Volume), c.repairAdvice())
		}
	}
	return nil
}

func (c *change) repairAdvice() string {
	if slices.ContainsFunc(c.Reached(), (*nodeset.Node).IsPrimary) {
		return fmt.Sprintf("'urbdadm health --all-nodes %s' says how to repair it", c.Resource)
	}
	return fmt.Sprintf("A block is repaired only while there is a Primary: run 'urbdadm primary %s' on a node that stays", c.Resource)
}

func (c *change) refuseLoss(leaver *nodeset.Node, fault, next string) error {
	if leaver.State == nil {
		return fmt.Errorf("%s, and the disk of %s may have one. Run 'urbdadm up %s' there first", fault, leaver.NodeName, c.Resource)
	}
	return refusal.Because("the disk of %s may have the last good copy of a block: %s", leaver.NodeName, fault).
		Then("%s. %s.", next, c.howToGoUnchecked(leaver))
}

// nodeNames names a set of node-ids.
func (c *change) nodeNames(set uint32) string {
	var names []string
	for _, p := range c.Reached() {
		if p.State != nil && set>>p.State.Opts.NodeID&1 != 0 {
			names = append(names, p.NodeName)
		}
	}
	return strings.Join(names, " and ")
}
