package reshape

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/replication/forecast"
)

// This file finds a safe order for the changes by simulating them on a copy of the Cluster. Each stage changes one
// node, and is refused if a state on the way would lose quorum or the last good (UpToDate) copy.
//
// Two cases relax that check. The first is a cluster with a record, the value that its nodes have agreed on by a
// majority. The record lists the voters, so a new node does not count against quorum before it can vote. The second is
// a rescue: a cluster without a record that has only one good copy, or is below quorum already, may take any change
// that adds to it.
//
// A dropped node is one that is to be removed and is away already, so the first stage only forgets it. A present node
// that is to be removed gets a stage of the kind Leave.

// Plan returns the stages that give the resource its wanted nodes and disks, or says why there is no safe way.
func Plan(now *Cluster) ([]Stage, error) {
	if err := now.checkStart(); err != nil {
		return nil, err
	}
	c := now.clone()
	first, err := c.settle()
	if err != nil {
		return nil, err
	}
	stages := []Stage{first}
	for c.has(func(n *Node) bool { return n.change() != unchanged }) {
		var stage Stage
		if c, stage, err = c.next(); err != nil {
			return nil, err
		}
		stages = append(stages, stage)
	}
	if last := &stages[len(stages)-1]; last.Rescues && c.Redundancy != forecast.Off {
		last.Steps = append(last.Steps, c.converge(c.names((*Node).takesPart), false)...)
	}
	// The disk of the node that resizes is the source of the new space. That should be the Primary's own.
	if good := append(c.names(func(n *Node) bool { return n.Good && n.Primary }), c.names((*Node).isGood)...); c.Grows && len(good) > 0 {
		stages = append(stages, Stage{Change: Grow, Node: good[0], Layout: c.layout(), Steps: []Step{{Action: Resize, Node: good[0]}, c.await()}})
	}
	return stages, nil
}

// change returns what is left to do for a node.
func (n *Node) change() Change {
	switch {
	case !n.Wanted && n.Member:
		return Leave
	case !n.Wanted, n.takesPart() && n.keepsDisk():
		return unchanged
	case !n.takesPart():
		return Join
	case n.WantedDisk == "":
		return LoseDisk
	case n.Disk == "":
		return GainDisk
	case n.Good:
		return ReplaceDisk
	}
	return RenewDisk
}

// checkStart refuses what no order of the changes would make safe.
func (c *Cluster) checkStart() error {
	for _, n := range c.Nodes {
		switch {
		case n.Wanted && !n.Reachable:
			return fmt.Errorf("%s cannot be reached, and is to be a node of %s. Bring it back, or leave it out to remove it", n.Name, c.Resource)
		case !n.Reachable && n.Present:
			return fmt.Errorf("%s cannot be reached through ssh, but it runs and replicates. Make 'ssh %[1]s true' work from here, or shut that node down", n.Name)
		case !n.Wanted && n.Primary:
			return fmt.Errorf("%s is to be removed, but it is Primary. Move the volume to a node that stays first: run 'urbdadm move %s NODE'", n.Name, c.Resource)
		}
	}
	if !c.has(func(n *Node) bool { return n.change() != unchanged }) {
		return nil
	}
	without := "among the nodes that reach each other"
	dropped := strings.Join(c.names((*Node).isDropped), " and ")
	if dropped != "" {
		without = "without " + dropped
	}
	switch {
	case !c.HasQuorum && !(c.isRescued() && !c.has((*Node).dropsCopy)):
		return fmt.Errorf("%s has no quorum %s, so the missing nodes may have newer data. Bring them back; 'urbdadm health %[1]s' says more.\n"+
			"If their data are lost for good, run 'urbdadm primary --force %[1]s' on the node whose data count, and repeat this command", c.Resource, without)
	case !c.has((*Node).isGood):
		return fmt.Errorf("%s has no disk with current data %s. Bring back a node that has them; 'urbdadm health %[1]s' says more", c.Resource, without)
	case !c.HasRecord && !c.has(func(n *Node) bool { return n.Primary && n.Present }) && c.has((*Node).dropsCopy):
		return fmt.Errorf("%s has no record and no Primary, so no node can tell whether %s has newer data. Bring it back, or run 'urbdadm primary %[1]s' on the node whose data count", c.Resource, dropped)
	}
	return nil
}

// settle plans the first stage, which removes the dropped nodes and reconnects the others. It updates c to the state
// after that stage.
func (c *Cluster) settle() (Stage, error) {
	stage := Stage{Change: Settle, Dropped: c.names((*Node).isDropped), Rescues: c.isRescued()}
	// An absent node may reconnect while the dropped ones still count, so that order must be safe too.
	if err := c.clone().bringBack(); err != nil && !stage.Rescues {
		return stage, err
	}
	// keepsQuorum counts all configured nodes. If the cluster has quorum although that count says no, the record has
	// already shed the absent nodes, one loss after the other. Removing them then costs nothing.
	needsNoAbsent := c.HasRecord && c.HasQuorum && !c.keepsQuorum(nil)
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.isDropped() {
			if n.Reachable {
				stage.Steps = append(stage.Steps, Step{Action: Retire, Node: n.Name})
			}
			c.remove(n)
		}
	}
	if len(stage.Dropped) > 0 && !c.keepsQuorum(nil) && !stage.Rescues && !needsNoAbsent {
		return stage, c.costsQuorum("the removal of " + strings.Join(stage.Dropped, " and "))
	}
	if err := c.bringBack(); err != nil && !stage.Rescues {
		return stage, err
	}
	hasSource := c.has((*Node).isGood)
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.takesPart() {
			n.Good = n.Good || hasSource && n.Disk != "" && n.keepsDisk()
		}
	}
	stage.Layout = c.layout()
	stage.Steps = append(stage.Steps, c.converge(c.names((*Node).takesPart), stage.Rescues)...)
	return stage, nil
}

// bringBack marks the absent nodes that stay as present. It returns an error if one's return would cost quorum.
func (c *Cluster) bringBack() (err error) {
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.takesPart() && n.Wanted && !n.Present {
			isAtStake := !c.HasRecord && c.keepsQuorum(nil)
			n.Present = true
			// A disk raises the required redundancy as soon as it connects, but is not UpToDate yet.
			if isAtStake && !c.keepsQuorum(nil) {
				err = cmp.Or(err, c.costsQuorum("the return of "+n.Name))
			}
		}
	}
	return err
}

func (c *Cluster) remove(gone *Node) {
	*gone = Node{Name: gone.Name}
	for i := range c.Nodes {
		n := &c.Nodes[i]
		n.SlotHolders = slices.DeleteFunc(n.SlotHolders, func(name string) bool { return name == gone.Name })
	}
}

// next returns the first stage that is safe, and the cluster after it. It tries the kinds of change in the order of
// their constants. While anything is left to add, it leaves the good disks alone.
func (c *Cluster) next() (after *Cluster, stage Stage, refusal error) {
	adds := c.has((*Node).adds)
	// A scrub compares a good disk with all others before it is removed, which needs all of them to be good. So bad
	// disks are changed first where that is possible.
	hasBadDisk := c.has(func(n *Node) bool { return n.change() != unchanged && n.Disk != "" && !n.Good })
	for _, sparesGood := range []bool{adds || hasBadDisk, adds} {
		for change := RenewDisk; change <= Leave; change++ {
			for i := range c.Nodes {
				if n := &c.Nodes[i]; n.change() != change || sparesGood && change >= ReplaceDisk && n.Good {
					continue
				}
				after = c.clone()
				stage, err := after.changeNode(&after.Nodes[i])
				if err == nil {
					return after, stage, nil
				}
				refusal = cmp.Or(refusal, err)
			}
		}
	}
	return nil, stage, refusal
}

// changeNode plans the stage for one node, and updates c to the state after it.
func (c *Cluster) changeNode(n *Node) (Stage, error) {
	stage := Stage{Change: n.change(), Node: n.Name, Rescues: n.adds() && c.isRescued()}
	if c.joinsAsClient(n) { // A later stage gives it the disk.
		stage.AsClient = true
		n.Member, n.Configured, n.Present, n.Disk, n.Slots, n.SlotHolders = true, true, true, "", 0, nil
	} else if err := c.passThrough(n, stage); err != nil {
		return stage, err
	}
	if err := c.takeSlots(); err != nil {
		return stage, err
	}
	order := c.names(func(o *Node) bool { return o.takesPart() && o != n })
	switch stage.Change {
	case Leave:
		stage.Steps = []Step{{Action: Retire, Node: n.Name}}
	case LoseDisk: // The peers keep their bitmaps for as long as the node has its disk.
		order = slices.Insert(order, 0, n.Name)
	default:
		stage.Steps = []Step{{Action: Prepare, Node: n.Name}}
		order = append(order, n.Name)
	}
	stage.Layout = c.layout()
	stage.Steps = append(stage.Steps, c.converge(order, stage.Rescues)...)
	return stage, nil
}

// passThrough simulates the states that a change takes n through, and refuses if any of them would cost quorum or the
// last good copy.
func (c *Cluster) passThrough(n *Node, stage Stage) error {
	// With a record, a new node counts for quorum only once the record lists it as a voter, and it does not raise the
	// number of good disks that are needed. So an addition needs no check.
	isHarmless := c.HasRecord && n.adds() || stage.Rescues
	keeps := true
	check := func(leaver *Node) { keeps = keeps && (isHarmless || c.keepsQuorum(leaver)) }
	n.Good = false
	if !c.has((*Node).isGood) {
		return fmt.Errorf("%s has the only good copy of %s. Add another disk first, or wait until one is UpToDate", n.Name, c.Resource)
	}
	if stage.Change == Leave {
		n.Present = false
		check(n)
		c.remove(n)
	} else {
		check(nil)
		n.Member, n.Configured, n.Disk, n.Blank = true, true, n.WantedDisk, false
		n.Slots, n.SlotHolders = 0, nil // New meta data get all the slots that the plan needs.
		check(nil)
		n.Present = true
		check(nil)
		n.Good = n.Disk != ""
	}
	check(nil)
	if !keeps {
		return c.costsQuorum("the change of " + n.Name)
	}
	return nil
}

func (c *Cluster) costsQuorum(what string) error {
	return fmt.Errorf("%s would leave %s with fewer nodes or good disks than its options quorum and quorum-minimum-redundancy ask for, and I/O would stop.\n"+
		"Add another node with a disk, or set these options lower in the file and run 'urbdadm apply %[2]s' first", what, c.Resource)
}

// takeSlots gives each disk a bitmap slot on every other disk.
func (c *Cluster) takeSlots() error {
	for i := range c.Nodes {
		n := &c.Nodes[i]
		for _, peer := range c.layout() {
			if peer.Disk != "" && peer.Name != n.Name && !slices.Contains(n.SlotHolders, peer.Name) {
				n.SlotHolders = append(n.SlotHolders, peer.Name)
			}
		}
		if n.Slots > 0 && len(n.SlotHolders) > n.Slots {
			return fmt.Errorf("the disk of %s has too few bitmap slots: it has %d, and needs %d while old and new disks are there together.\n"+
				"Add slots first, with 'urbdadm add-slots %s --max-peers=%d' while the resource is down on that node", n.Name, n.Slots, len(n.SlotHolders), c.Resource, len(n.SlotHolders)+2)
		}
	}
	return nil
}

// converge returns the steps that put the state c into effect on the named nodes, in their order. In a rescue, a disk
// that waits for its resync must not raise the number of good disks that are needed, or I/O would wait for that resync.
func (c *Cluster) converge(order []string, isRescue bool) (steps []Step) {
	skips := c.names(func(n *Node) bool { return n.Disk != "" && !n.Good && !n.keepsDisk() })
	for _, action := range []Action{Configure, Adjust} {
		for _, name := range order {
			steps = append(steps, Step{Action: action, Node: name, SkipDisk: action == Adjust && slices.Contains(skips, name),
				WaivesRedundancy: action == Adjust && isRescue && c.Redundancy != forecast.Off})
		}
	}
	steps = append(steps, c.await())
	for _, name := range c.names((*Node).isGood) {
		steps = append(steps, Step{Action: Forget, Node: name})
	}
	return steps
}

func (c *Cluster) await() Step {
	return Step{Action: Await, Connected: c.names((*Node).takesPart), Good: c.names((*Node).isGood)}
}
