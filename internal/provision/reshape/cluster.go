package reshape

import (
	"slices"

	"github.com/urbd/urbd/replication/forecast"
)

// This file has the planner's model of a cluster, and the questions that plan.go asks of it. A good disk is an UpToDate
// one, and a client is a node without a disk. The record is the value, agreed by a majority, that names the Primary and
// the voters. A rescue is a plan for a cluster without a record that has only one good copy or is below quorum.

// Cluster is the current and the wanted state of a resource's nodes.
type Cluster struct {
	Resource string
	Nodes    []Node
	Witness  Witness // No stage changes it.

	Quorum, Redundancy forecast.Rule // The options quorum and quorum-minimum-redundancy.
	HasQuorum          bool          // The nodes that are present have quorum, or need none.
	HasRecord          bool          // The nodes have a record, so status shows "promise:urbd".
	Grows              bool          // All wanted disks have room for a larger volume.
	IsFromFile         bool          // The wanted state is given as a file, so each node can change in only one stage.
}

// Witness says whether a resource has a witness, which votes like a node without a disk.
type Witness uint8

// The values of Witness.
const (
	NoWitness Witness = iota
	AbsentWitness
	PresentWitness
)

// Node is a machine that is part of the resource, or shall be.
type Node struct {
	Name string

	Member     bool   // The configuration of some node names it.
	Reachable  bool   // It answers through ssh.
	Configured bool   // It has the resource's file itself.
	Present    bool   // It replicates with the Primary, or without one with the nodes that have the best data.
	Primary    bool   // Its role is Primary.
	Disk       string // The disk that it has or is meant to have now. It is empty for a node without one.
	Good       bool   // It is present, and its disk is UpToDate.

	Slots       int      // The bitmap slots of its disk, or 0 if they are not known.
	SlotHolders []string // The peers that have one of these slots. A peer that gives its disk up keeps its slot.

	// It is to be a node afterwards.
	Wanted     bool
	WantedDisk string
	Blank      bool // WantedDisk needs new meta data. That is so for a new disk, also under the name of the old one.
}

// A Member is a node as the configuration has it.
type Member struct{ Name, Disk string }

// Layout is the nodes of a configuration.
type Layout []Member

func (c *Cluster) clone() *Cluster {
	next := *c
	next.Nodes = slices.Clone(c.Nodes)
	for i := range next.Nodes {
		next.Nodes[i].SlotHolders = slices.Clone(next.Nodes[i].SlotHolders)
	}
	return &next
}

func (c *Cluster) names(fits func(*Node) bool) (all []string) {
	for i := range c.Nodes {
		if fits(&c.Nodes[i]) {
			all = append(all, c.Nodes[i].Name)
		}
	}
	return all
}

func (c *Cluster) has(fits func(*Node) bool) bool { return len(c.names(fits)) > 0 }

func (c *Cluster) layout() (l Layout) {
	for _, n := range c.Nodes {
		if n.Member {
			l = append(l, Member{n.Name, n.Disk})
		}
	}
	return l
}

func (n *Node) isGood() bool    { return n.Good }
func (n *Node) isPrimary() bool { return n.Primary }

// takesPart reports whether the node gets the steps of a stage that is about another node.
func (n *Node) takesPart() bool { return n.Member && n.Configured }

// isDropped reports whether the node is to go, and is away already.
func (n *Node) isDropped() bool { return n.Member && !n.Wanted && !n.Present }

// dropsCopy reports whether the node is dropped with a disk that could still serve. A node that has lost its file has
// already left.
func (n *Node) dropsCopy() bool {
	return n.isDropped() && n.Disk != "" && (n.Configured || !n.Reachable)
}

// keepsDisk reports whether the disk that the node has now is the wanted one.
func (n *Node) keepsDisk() bool { return n.Wanted && n.Disk == n.WantedDisk && !n.Blank }

// adds reports whether the node's change adds a vote or a good copy, and takes none away.
func (n *Node) adds() bool { return n.change() < ReplaceDisk }

// isRescued reports whether the plan is a rescue (rule 1 of the package comment).
func (c *Cluster) isRescued() bool {
	copies := len(c.names((*Node).isGood))
	return !c.HasRecord && c.Quorum != forecast.Off && c.has((*Node).adds) && (copies == 1 || copies > 1 && !c.keepsQuorum(nil))
}

// joinsAsClient reports whether a node that is to join a rescue has to do so without its disk (rule 1). Its disk would
// count as lost until it has connected, while a client counts for nothing. The servers of a witness need their disks.
func (c *Cluster) joinsAsClient(n *Node) bool {
	return n.change() == Join && n.WantedDisk != "" && c.isRescued() && len(c.names((*Node).isGood)) == 1 && c.Witness == NoWitness && !c.IsFromFile
}

// keepsQuorum reports whether a Primary among the nodes that are present keeps its quorum. The node leaver, which may be
// nil, has left in order.
func (c *Cluster) keepsQuorum(leaver *Node) bool {
	votes := map[Witness][]forecast.Node{AbsentWitness: {forecast.AbsentClient}, PresentWitness: {forecast.Client}}[c.Witness]
	for i := range c.Nodes {
		switch n := &c.Nodes[i]; {
		case !n.Member:
		case n.Disk == "" && n.Present:
			votes = append(votes, forecast.Client)
		case n.Disk == "":
			votes = append(votes, forecast.AbsentClient)
		case n.Good:
			votes = append(votes, forecast.UpToDate)
		case n.Present:
			votes = append(votes, forecast.Present)
		case n == leaver && c.has((*Node).isPrimary): // Only a node that leaves a Primary stores that it is Outdated.
			votes = append(votes, forecast.Excluded)
		default:
			votes = append(votes, forecast.Lost)
		}
	}
	return forecast.KeepsQuorum(votes, c.Quorum, c.Redundancy)
}
