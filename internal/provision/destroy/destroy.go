// Package destroy is "urbdadm destroy": it takes a resource down on all of its nodes, and erases its meta data and its files.
package destroy

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/nodeset"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/witness/link"
)

// Options is what the command line of destroy asks for.
type Options struct {
	Resource string
	Wipe     bool     // The data are overwritten.
	Without  []string // These nodes are gone for good.
	OnlyHere bool     // No other node is asked or changed.
}

// job is one run of destroy.
type job struct{ *nodeset.Set }

// Run undoes init on all nodes of a resource. The error says whether anything was changed.
func Run(what Options, mode provision.Mode, std provision.Streams) error {
	c := &job{&nodeset.Set{Resource: what.Resource, Stderr: std.Err, Absent: what.Without}}
	defer c.Close()
	find := c.nodesToDestroy
	if what.OnlyHere {
		find = c.thisNodeToDestroy
	}
	nodes, err := find()
	if err != nil {
		return provision.Unchanged(err)
	}
	c.showDestruction(std.Out, nodes, what.Wipe)
	if mode == provision.PlanOnly {
		return nil
	}
	if mode == provision.Ask && !terminal.Answers(std.In, std.Out, "To go on, type the name of the resource: ", c.Resource) {
		return provision.Unchanged(fmt.Errorf("the plan was not confirmed. Answer '%s', or add --yes in a script", c.Resource))
	}
	if err := c.checkUnused(nodes); err != nil { // The question may have waited for hours.
		return provision.Unchanged(err)
	}
	leaves := what.OnlyHere || c.LeadIsFormerNode()
	if err := removeFrom(std.Out, nodes, what.Wipe, leaves); err != nil {
		return fmt.Errorf("%w\n%s is not removed completely yet. Remove the cause and repeat the same command here: it goes on where it stopped", err, c.Resource)
	}
	if !leaves {
		provision.DeregisterWitness(link.Remove, c.Lead.Definition.Witness, std.Out)
	}
	return nil
}

// nodesToDestroy returns the machines that have the resource. This one is the last, so that a later run finds the others.
func (c *job) nodesToDestroy() (nodes []*nodeset.Node, err error) {
	if err := c.Discover(nil); err != nil {
		return nil, err
	}
	for _, name := range c.Absent {
		if p := c.Find(name); p == nil || p == c.Lead {
			return nil, fmt.Errorf("--without: %q is none of the other nodes of %s: write the host as it stands in %s", name, c.Resource, c.Lead.File)
		}
	}
	if err := c.Lock(); err != nil {
		return nil, err
	}
	for _, p := range c.All {
		switch {
		case p == c.Lead, c.LeadIsFormerNode():
		case p.Session == nil && slices.ContainsFunc(c.All, func(o *nodeset.Node) bool { return protocol.HasName(o.PeerNames(nodeset.IsConnected), p.NodeName) }):
			return nil, fmt.Errorf("%s runs and replicates, and may be using the volume. Make 'ssh %[1]s true' work from here, and do not leave that node out", p.NodeName)
		case p.Session == nil && !protocol.HasName(c.Absent, p.NodeName):
			return nil, fmt.Errorf("%s cannot be reached, and may be using the volume. Bring it back. If it is gone for good, add --without %[1]s", p.NodeName)
		case p.State == nil && protocol.HasName(c.Lead.PeerNames(nodeset.IsConnected), p.NodeName):
			return nil, fmt.Errorf("%s replicates %s, but has it under another name. Give it the same name on all nodes first", p.NodeName, c.Resource)
		case p.Definition != nil || p.State != nil:
			if err := c.checkSameResource(p); err != nil {
				return nil, err
			}
			nodes = append(nodes, p)
		}
	}
	nodes = append(nodes, c.Lead)
	return nodes, c.checkUnused(nodes)
}

// checkSameResource refuses a node on which the name may stand for another resource, as it does while two resources
// swap their names. Two resources of one node have different disks, and different minors.
func (c *job) checkSameResource(p *nodeset.Node) error {
	ours, theirs := c.Lead.Definition.Host(p.NodeName), p.Own()
	if ours == nil || theirs == nil {
		return nil
	}
	for _, v := range theirs.Volumes {
		if known := ours.Volume(v.Number); v.Disk != "" && !v.HasSameDisks(known) || v.Disk == "" && v.Minor != known.Minor {
			return fmt.Errorf("%s may be another resource on %s: the files of %s and %[2]s differ in volume %[4]d of that node. "+
				"Make the files agree, or run 'urbdadm destroy --only-here' on each node", c.Resource, p.NodeName, c.Lead.NodeName, v.Number)
		}
	}
	return nil
}

// thisNodeToDestroy returns this machine alone, unless a Primary relies on it.
func (c *job) thisNodeToDestroy() ([]*nodeset.Node, error) {
	if err := c.FindLead(); err != nil {
		return nil, err
	}
	if err := c.Lock(); err != nil {
		return nil, err
	}
	isPrimary := func(k *control.Connection) bool { return nodeset.IsConnected(k) && k.Info.Role == genl.RolePrimary }
	if names := c.Lead.PeerNames(isPrimary); len(names) > 0 {
		return nil, fmt.Errorf("%s is Primary, and replicates to this node. Run 'urbdadm apply %s' with the nodes that shall stay", names[0], c.Resource)
	}
	return c.All, c.checkUnused(c.All)
}

func (c *job) checkUnused(nodes []*nodeset.Node) error {
	if err := c.Refresh(nodes); err != nil {
		return err
	}
	for _, p := range nodes {
		if p.HasService && !c.LeadIsFormerNode() {
			return fmt.Errorf("%s has a service on %s. Run 'urbdadm service %[1]s remove' first", c.Resource, p.NodeName)
		}
		for _, d := range p.Devices() {
			if d.Info.IsOpen {
				return fmt.Errorf("%s is in use on %s: /dev/drbd%d is mounted or open. Stop the programs that use it, unmount it, and take it out of /etc/fstab", c.Resource, p.NodeName, d.Minor)
			}
		}
	}
	return nil
}

func (c *job) showDestruction(w io.Writer, nodes []*nodeset.Node, wipe bool) {
	if c.LeadIsFormerNode() {
		fmt.Fprintf(w, "%s is no longer a node of %s. The other nodes have gone on without it, and stay as they are.\n", c.Lead.NodeName, c.Resource)
	}
	fmt.Fprintf(w, "Plan to remove the resource %s:\n", c.Resource)
	for _, p := range c.Reached() {
		if !c.LeadIsFormerNode() && !slices.Contains(nodes, p) {
			fmt.Fprintf(w, "\n%s has no resource of that name, and stays as it is.\n", p.NodeName)
		}
	}
	for _, p := range nodes {
		fmt.Fprintf(w, "\n%s\n  Take the resource down, also for the next boot.\n", p.NodeName)
		if p.HasBackup {
			fmt.Fprintln(w, "  End the repeated backup. Its backups stay.")
		}
		for _, v := range cmp.Or(p.Own(), &protocol.Host{}).Volumes {
			switch {
			case v.Disk == "":
			case wipe:
				fmt.Fprintf(w, "  Overwrite %s with zeroes. ITS DATA WILL BE DESTROYED.\n", v)
			case p.State != nil && p.State.Restore().Has(v.Number):
				fmt.Fprintf(w, "  Erase the meta data of %s. Its data stay, but a restore has not ended, so they are a mix of old and restored blocks.\n", v)
			case !p.HasGoodDisk(v.Number):
				fmt.Fprintf(w, "  Erase the meta data of %s. Its data stay, but are not known to be current or complete.\n", v)
			default:
				fmt.Fprintf(w, "  Erase the meta data of %s. Its data stay.\n", v)
			}
		}
		showLeftoverPlan(w, &p.Leftovers, wipe)
		fmt.Fprintf(w, "  Remove the votes, and the resource from %s.\n", p.File)
	}
}

// removeFrom takes all nodes down before it erases anything. The Primary is the first: it refuses if the volume has just been
// opened, and otherwise leaves all disks with its last write.
func removeFrom(out io.Writer, nodes []*nodeset.Node, wipe, leaves bool) error {
	fmt.Fprintln(out)
	for _, primaries := range []bool{true, false} {
		for _, p := range nodes {
			if p.IsPrimary() != primaries {
				continue
			}
			if _, err := p.Do(protocol.StepDown, protocol.ChangeRequest{}); err != nil {
				return err
			}
		}
	}
	for _, p := range nodes {
		r, err := p.Do(protocol.StepErase, protocol.ChangeRequest{Wipe: wipe})
		if err != nil {
			return err
		}
		for _, note := range r.Notes {
			fmt.Fprintf(out, "Warning: %s: %s\n", p.NodeName, note)
		}
		provision.ShowLeftovers(out, r.Left, p.NodeName)
		if r, err = p.Do(protocol.StepRemove, protocol.ChangeRequest{Leaves: leaves}); err != nil {
			return err
		}
		provision.ShowNotes(out, r.Notes)
		provision.ShowLeftovers(out, r.Left, p.NodeName)
		fmt.Fprintf(out, "%s is done.\n", p.NodeName)
	}
	return nil
}

// showLeftoverPlan says what destroy would do with the data that a node has outside its disks. l is nil for a node that
// cannot report them.
func showLeftoverPlan(w io.Writer, l *protocol.Leftovers, wipe bool) {
	for _, path := range l.Blocks {
		if wipe {
			fmt.Fprintf(w, "  Overwrite and remove the saved blocks in %s.\n", path)
		} else {
			fmt.Fprintf(w, "  Keep the saved blocks in %s.\n", path)
		}
	}
	for _, path := range l.Changed {
		fmt.Fprintf(w, "  Keep %s, which has changed since urbd wrote blocks of the volume to it.\n", path)
	}
	for _, place := range l.Backups {
		fmt.Fprintf(w, "  Keep the backups in %s.\n", place)
		if strings.HasPrefix(place, farcopy.ResticPrefix) {
			fmt.Fprintln(w, "  Erase the password and the keys that this node has for them. WITHOUT A COPY OF THE PASSWORD THEY ARE LOST.")
		}
	}
}
