package provision

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/provision/reshape"
)

// This file keeps apply from giving up the last good copy of a block. A disk that is UpToDate may still have blocks that
// have rotted or cannot be read. So before a disk goes, a scrub mends the others from it. A dead disk goes unasked.

// leavers returns the nodes whose present disks a stage takes away.
func (c *change) leavers(s reshape.Stage) (all []*participant) {
	names := s.Dropped
	if s.Change == reshape.RenewDisk || s.Change >= reshape.ReplaceDisk && s.Change <= reshape.Leave {
		names = []string{s.Node}
	}
	for _, name := range names {
		if p := c.find(name); p.session != nil && c.diskText(c.targets[p.name].now) != "" {
			all = append(all, p)
		}
	}
	return all
}

// keepLastCopies returns nil if the disks that stay lack no block that a disk of the stage could give them.
func (c *change) keepLastCopies(s reshape.Stage) error {
	for _, leaver := range c.leavers(s) {
		if err := c.refresh(c.reached()); err != nil {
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

// scrubBeforeLoss has all copies compared and mended, and judges what is left. It ends early if the leaver's disk fails.
func (c *change) scrubBeforeLoss(leaver *participant) error {
	at := slices.IndexFunc(c.reached(), func(p *participant) bool { return p.State != nil })
	if at < 0 {
		return refusal.Because("%s is up on no node, so the disks cannot be checked before %s gives one up", c.resource, leaver.name).
			Then("Bring the resource up, and repeat the command.")
	}
	p := c.reached()[at]
	fmt.Fprintf(c.out, "Comparing all copies while %s still has its disk.\n", leaver.name)
	begun, err := p.do(stepScrub, changeRequest{})
	if err != nil {
		return fmt.Errorf("%w\n%s", err, c.howToGoUnchecked(leaver))
	}
	began := time.Now()
	running, reported := began, began
	for ; ; time.Sleep(min(pollPeriod/4+time.Since(began)/10, 2*time.Second)) {
		if err := c.refresh([]*participant{p, leaver}); err != nil || !c.isGood(leaver) {
			return err
		}
		if p.State == nil {
			return fmt.Errorf("%s is no longer up on %s: run 'urbdadm up %[1]s' there, and repeat the command", c.resource, p.name)
		}
		s := p.State.Scrubs().Latest
		switch {
		case s == nil || s.ID < begun.Scrub: // A daemon that has just started learns of it in a moment.
		case s.State == control.ScrubFinished:
			return c.judgeScrub(s, leaver)
		case !s.IsActive():
			return fmt.Errorf("the scrub of %s has stopped: %s. Repeat the command", c.resource, s.Why)
		case s.State == control.ScrubRunning:
			if running = time.Now(); time.Since(reported) > reportPeriod {
				reported = running
				fmt.Fprintf(c.out, "Waiting: %s of %s are compared.\n", prose.Size(s.Done), prose.Size(s.Total))
			}
		}
		if time.Since(running) > connectLimit {
			return fmt.Errorf("the scrub of %s has not run for %v. 'urbdadm scrub %[1]s --status' says why", c.resource, connectLimit)
		}
	}
}

func (c *change) howToGoUnchecked(leaver *participant) string {
	return fmt.Sprintf("To give the disk of %s up all the same, run 'urbdadm detach %s' there", leaver.name, c.resource)
}

// judgeScrub refuses unless all that the scrub has left is wrong only on the disk of leaver.
func (c *change) judgeScrub(s *control.Scrub, leaver *participant) error {
	others := ^uint32(1 << leaver.State.Opts.NodeID)
	fault, next := "", ""
	for _, b := range s.Blocks {
		place := fmt.Sprintf("at offset %d of volume %d", b.Offset, b.Volume)
		switch {
		case b.Unreadable&others != 0:
			fault, next = fmt.Sprintf("%s has no good copy of the block %s", c.nodeNames(b.Unreadable&others), place), c.howToMend()
		case b.Outvoted&others != 0:
			fault = fmt.Sprintf("the copy of %s is outvoted %s", c.nodeNames(b.Outvoted&others), place)
			next = fmt.Sprintf("Run 'urbdadm scrub %s --repair' first", c.resource)
		case b.Differs && b.Outvoted == 0:
			fault = "the copies differ " + place + ", and nothing says which is right"
			next = fmt.Sprintf("Choose one first, with 'urbdadm scrub %s --keep NODE'", c.resource)
		}
		if fault != "" {
			break
		}
	}
	if fault == "" && !s.ListsAllLeft() {
		fault, next = "the scrub has left more blocks than it can list", fmt.Sprintf("'urbdadm scrub %s --status' says how to mend them", c.resource)
	}
	if fault == "" {
		return nil
	}
	return c.refuseLoss(leaver, fault, next)
}

// checkKnownFaults refuses while a disk that stays is known to lack a block, unless the leaver's disk is dead. One that is
// down or outdated may have the block.
func (c *change) checkKnownFaults(leaver *participant) error {
	for _, p := range c.presentWith(c.viewpoint()) {
		for _, d := range p.devices() {
			ranges := d.Unreadable()
			if p == leaver || len(ranges) == 0 || !leaver.mayHaveData(d.Volume) {
				continue
			}
			return c.refuseLoss(leaver, fmt.Sprintf("%s has no good copy of the block at offset %d of volume %d", p.name, ranges[0].Offset, d.Volume), c.howToMend())
		}
	}
	return nil
}

// mayHaveData reports whether the machine's disk of a volume is attached, or may be attached when the resource comes up.
func (p *participant) mayHaveData(number uint32) bool {
	if p.State == nil {
		return p.own() != nil
	}
	d := p.State.Device(number)
	return d != nil && d.Info.DiskState >= genl.Inconsistent
}

func (c *change) howToMend() string {
	if slices.ContainsFunc(c.reached(), (*participant).isPrimary) {
		return fmt.Sprintf("'urbdadm health --all-nodes %s' says how to mend it", c.resource)
	}
	return fmt.Sprintf("A block is mended only while there is a Primary: run 'urbdadm primary %s' on a node that stays", c.resource)
}

func (c *change) refuseLoss(leaver *participant, fault, next string) error {
	if leaver.State == nil {
		return fmt.Errorf("%s, and the disk of %s may have one. Run 'urbdadm up %s' there first", fault, leaver.name, c.resource)
	}
	return refusal.Because("the disk of %s may have the last good copy of a block: %s", leaver.name, fault).
		Then("%s. %s.", next, c.howToGoUnchecked(leaver))
}

// nodeNames names a set of node-ids.
func (c *change) nodeNames(set uint32) string {
	var names []string
	for _, p := range c.reached() {
		if p.State != nil && set>>p.State.Opts.NodeID&1 != 0 {
			names = append(names, p.name)
		}
	}
	return strings.Join(names, " and ")
}

// beginScrub returns the ID of a scrub that begins at the start, or of one that is under way.
func (a *agent) beginScrub() (id uint64, err error) {
	r, err := a.running()
	if err != nil {
		return 0, err
	}
	daemon, err := netlink.Dial()
	if err != nil {
		return 0, err
	}
	defer daemon.Close()
	m := genl.NewMessage(genl.CmdScrub, genl.NoMinor, 0)
	m.PutContext(genl.Named(r.Name))
	m.Put(&genl.ScrubParms{Anew: !r.Scrubs().Latest.IsActive(), Options: "{}"})
	reply, err := daemon.Do(m)
	if err != nil {
		return 0, err
	}
	var said genl.CfgReply
	if err := client.Get(reply, &said, &r.Facts); err != nil {
		return 0, err
	}
	if s := r.Scrubs().Latest; s != nil && reply.Code().OK() {
		return s.ID, nil
	}
	return 0, fmt.Errorf("the copies cannot be compared: %s. Run 'urbdadm health' to see what the disks need", strings.Join(said.InfoText, " "))
}
