package provision

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/witness/link"
)

// Destruction is what the command line of destroy asks for.
type Destruction struct {
	Resource string
	Wipe     bool     // The data are overwritten.
	Without  []string // These nodes are gone for good.
	OnlyHere bool     // No other node is asked or changed.
}

// Destroy undoes init on all nodes of a resource. The error says whether anything was changed.
func Destroy(what Destruction, mode Mode, std Streams) error {
	c := &crew{resource: what.Resource, stderr: std.Err, absent: what.Without}
	defer c.close()
	find := c.nodesToDestroy
	if what.OnlyHere {
		find = c.thisNodeToDestroy
	}
	nodes, err := find()
	if err != nil {
		return unchanged(err)
	}
	c.showDestruction(std.Out, nodes, what.Wipe)
	if mode == PlanOnly {
		return nil
	}
	if mode == Ask && !terminal.Answers(std.In, std.Out, "To go on, type the name of the resource: ", c.resource) {
		return unchanged(fmt.Errorf("the plan was not confirmed. Answer '%s', or add --yes in a script", c.resource))
	}
	if err := c.checkUnused(nodes); err != nil { // The question may have waited for hours.
		return unchanged(err)
	}
	leaves := what.OnlyHere || c.leadIsFormerNode()
	if err := destroy(std.Out, nodes, what.Wipe, leaves); err != nil {
		return fmt.Errorf("%w\n%s is not removed completely yet. Remove the cause and repeat the same command here: it goes on where it stopped", err, c.resource)
	}
	if !leaves {
		dismiss(link.Remove, c.lead.Definition.Witness, std.Out)
	}
	return nil
}

// nodesToDestroy returns the machines that have the resource. This one is the last, so that a later run finds the others.
func (c *crew) nodesToDestroy() (nodes []*participant, err error) {
	if err := c.gather(nil); err != nil {
		return nil, err
	}
	for _, name := range c.absent {
		if p := c.find(name); p == nil || p == c.lead {
			return nil, fmt.Errorf("--without: %q is none of the other nodes of %s: write the host as it stands in %s", name, c.resource, c.lead.File)
		}
	}
	if err := c.lock(); err != nil {
		return nil, err
	}
	for _, p := range c.all {
		switch {
		case p == c.lead, c.leadIsFormerNode():
		case p.session == nil && slices.ContainsFunc(c.all, func(o *participant) bool { return hasName(o.peerNames(isConnected), p.name) }):
			return nil, fmt.Errorf("%s runs and replicates, and may be using the volume. Make 'ssh %[1]s true' work from here, and do not leave that node out", p.name)
		case p.session == nil && !hasName(c.absent, p.name):
			return nil, fmt.Errorf("%s cannot be reached, and may be using the volume. Bring it back. If it is gone for good, add --without %[1]s", p.name)
		case p.State == nil && hasName(c.lead.peerNames(isConnected), p.name):
			return nil, fmt.Errorf("%s replicates %s, but has it under another name. Give it the same name on all nodes first", p.name, c.resource)
		case p.Definition != nil || p.State != nil:
			if err := c.checkSameResource(p); err != nil {
				return nil, err
			}
			nodes = append(nodes, p)
		}
	}
	nodes = append(nodes, c.lead)
	return nodes, c.checkUnused(nodes)
}

// checkSameResource refuses a node on which the name may stand for another resource, as it does while two resources
// swap their names. Two resources of one node have different disks, and different minors.
func (c *crew) checkSameResource(p *participant) error {
	ours, theirs := c.lead.Definition.host(p.name), p.own()
	if ours == nil || theirs == nil {
		return nil
	}
	for _, v := range theirs.Volumes {
		if known := ours.volume(v.Number); v.Disk != "" && !v.hasSameDisks(known) || v.Disk == "" && v.Minor != known.Minor {
			return fmt.Errorf("%s may be another resource on %s: the files of %s and %[2]s differ in volume %[4]d of that node. "+
				"Make the files agree, or run 'urbdadm destroy --only-here' on each node", c.resource, p.name, c.lead.name, v.Number)
		}
	}
	return nil
}

// thisNodeToDestroy returns this machine alone, unless a Primary relies on it.
func (c *crew) thisNodeToDestroy() ([]*participant, error) {
	if err := c.findLead(); err != nil {
		return nil, err
	}
	if err := c.lock(); err != nil {
		return nil, err
	}
	isPrimary := func(k *control.Connection) bool { return isConnected(k) && k.Info.Role == genl.RolePrimary }
	if names := c.lead.peerNames(isPrimary); len(names) > 0 {
		return nil, fmt.Errorf("%s is Primary, and replicates to this node. Run 'urbdadm apply %s' with the nodes that shall stay", names[0], c.resource)
	}
	return c.all, c.checkUnused(c.all)
}

func (c *crew) checkUnused(nodes []*participant) error {
	if err := c.refresh(nodes); err != nil {
		return err
	}
	for _, p := range nodes {
		if p.HasService && !c.leadIsFormerNode() {
			return fmt.Errorf("%s has a service on %s. Run 'urbdadm service %[1]s remove' first", c.resource, p.name)
		}
		for _, d := range p.devices() {
			if d.Info.IsOpen {
				return fmt.Errorf("%s is in use on %s: /dev/drbd%d is mounted or open. Stop the programs that use it, unmount it, and take it out of /etc/fstab", c.resource, p.name, d.Minor)
			}
		}
	}
	return nil
}

func (c *crew) showDestruction(w io.Writer, nodes []*participant, wipe bool) {
	if c.leadIsFormerNode() {
		fmt.Fprintf(w, "%s is no longer a node of %s. The other nodes have gone on without it, and stay as they are.\n", c.lead.name, c.resource)
	}
	fmt.Fprintf(w, "Plan to remove the resource %s:\n", c.resource)
	for _, p := range c.reached() {
		if !c.leadIsFormerNode() && !slices.Contains(nodes, p) {
			fmt.Fprintf(w, "\n%s has no resource of that name, and stays as it is.\n", p.name)
		}
	}
	for _, p := range nodes {
		fmt.Fprintf(w, "\n%s\n  Take the resource down, also for the next boot.\n", p.name)
		if p.HasBackup {
			fmt.Fprintln(w, "  End the repeated backup. Its states stay.")
		}
		for _, v := range cmp.Or(p.own(), &host{}).Volumes {
			switch {
			case v.Disk == "":
			case wipe:
				fmt.Fprintf(w, "  Overwrite %s with zeroes. ITS DATA WILL BE DESTROYED.\n", v)
			case p.State != nil && p.State.Restore().Has(v.Number):
				fmt.Fprintf(w, "  Erase the meta data of %s. Its data stay, but a restore has not ended, so they are a mix of two states.\n", v)
			case !p.hasGoodDisk(v.Number):
				fmt.Fprintf(w, "  Erase the meta data of %s. Its data stay, but are not known to be current or complete.\n", v)
			default:
				fmt.Fprintf(w, "  Erase the meta data of %s. Its data stay.\n", v)
			}
		}
		p.Kept.showPlan(w, wipe)
		fmt.Fprintf(w, "  Remove the votes, and the resource from %s.\n", p.File)
	}
}

// destroy takes all nodes down before it erases anything. The Primary is the first: it refuses if the volume has just been
// opened, and otherwise leaves all disks with its last write.
func destroy(out io.Writer, nodes []*participant, wipe, leaves bool) error {
	fmt.Fprintln(out)
	for _, primaries := range []bool{true, false} {
		for _, p := range nodes {
			if p.isPrimary() != primaries {
				continue
			}
			if _, err := p.do(stepDown, changeRequest{}); err != nil {
				return err
			}
		}
	}
	for _, p := range nodes {
		r, err := p.do(stepErase, changeRequest{Wipe: wipe})
		if err != nil {
			return err
		}
		for _, note := range r.Notes {
			fmt.Fprintf(out, "Warning: %s: %s\n", p.name, note)
		}
		r.Left.showLeft(out, p.name)
		if r, err = p.do(stepRemove, changeRequest{Leaves: leaves}); err != nil {
			return err
		}
		showNotes(out, r.Notes)
		r.Left.showLeft(out, p.name)
		fmt.Fprintf(out, "%s is done.\n", p.name)
	}
	return nil
}
