package decide

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

// This file decides which nodes may be drained, and how a node is emptied of its volumes. A drain waits only for
// disruption budgets. So each node that is a member of a volume has a guard: a pod that does nothing, and whose label
// puts it under a budget. A node that is cordoned and has no guard has been drained, and may vanish at any time.

// A GuardClass is the label that puts a guard under a disruption budget.
type GuardClass string

// These are the classes.
const (
	Needed GuardClass = "needed" // Its budget allows no eviction.
	Spare  GuardClass = "spare"  // Its budget allows one eviction, so that only one of two drains gets through.
	// Late is Needed on a node that has been drained already. Such a guard is deleted when it is not needed any more.
	Late GuardClass = "late"
)

// A Guard is the pod of one node.
type Guard struct {
	Class   GuardClass
	Why     string // It says why the node is needed.
	IsReady bool   // A budget counts only such pods.
}

// Guards returns the guards that the nodes should have. has are those that they have. Both are by the nodes' names.
func Guards(all []*volume.Volume, w World, has map[string]Guard) map[string]Guard {
	isLate := func(n *Node) bool { return n.IsCordoned && (has[n.Name].Class == "" || has[n.Name].Class == Late) }
	// gone has the nodes that may vanish now. leaving also has those with a Late guard. A node with a Late guard is
	// compared with gone only, because two such nodes would otherwise wait for each other.
	gone, leaving, volumesOf := map[string]bool{}, map[string]bool{}, map[string][]*volume.Volume{}
	for _, n := range w {
		gone[n.Name], leaving[n.Name] = n.IsDown || n.IsCordoned && has[n.Name].Class == "", n.IsDown || isLate(n)
	}
	for _, v := range all {
		for _, m := range slices.Concat(v.Members, v.Former) {
			if v.Phase == volume.Ready && (v.Member(m.Node) != nil || v.Changing && !w.IsAway(v, m)) {
				volumesOf[m.Node] = append(volumesOf[m.Node], v)
			}
		}
	}
	wanted := map[string]Guard{}
	for _, n := range w.Sorted() {
		absent, why := leaving, ""
		if isLate(n) {
			absent = gone
		}
		for _, v := range volumesOf[n.Name] { // The smallest text is chosen, so that it stays the same from round to round.
			if reason := w.whyNeeded(v, n, absent); reason != "" && (why == "" || v.ID+" "+reason < why) {
				why = v.ID + " " + reason
			}
		}
		switch {
		case why != "" && isLate(n):
			wanted[n.Name] = Guard{Class: Late, Why: why}
		case why != "":
			wanted[n.Name] = Guard{Class: Needed, Why: why}
		case len(volumesOf[n.Name]) == 0 || n.IsDown || isLate(n):
			gone[n.Name] = true
		case has[n.Name].IsReady:
			wanted[n.Name] = Guard{Class: Spare}
		default:
			wanted[n.Name] = Guard{Class: Needed, Why: "This pod has not started yet."}
		}
	}
	return wanted
}

// whyNeeded says why a volume cannot do without a node now, or returns "". The volume can if all its other members are
// healthy, and none of them is in absent.
func (w World) whyNeeded(v *volume.Volume, n *Node, absent map[string]bool) string {
	m, others := v.Member(n.Name), without(v.Members, n.Name)
	switch isThere := m == nil || !w.IsAway(v, *m); {
	case v.Changing && isThere:
		return "is being moved or rebuilt."
	case n.IsEvacuated && isThere:
		return "has not left this node yet."
	case len(others)+int(count(v.HasWitness())) < 2:
		return "has only two nodes, and needs both. Add a node."
	case !slices.ContainsFunc(others, func(o volume.Member) bool { return o.Disk }):
		return "has no other disk."
	}
	for _, o := range others {
		c := w.Copy(o.Node, v.ID)
		isApart := func(third volume.Member) bool { return third != o && !c.Peers[third.Host].IsConnected }
		switch {
		case absent[o.Node] || w[o.Node] == nil:
			return "has lost " + o.Node + ", or is about to."
		case !c.IsQuorate() || slices.ContainsFunc(others, isApart):
			return "is not known to be connected on " + o.Node + "."
		case o.Disk && !c.IsGood:
			return "has no current copy on " + o.Node + "."
		case v.HasWitness() && !reachesWitness(c):
			return "does not reach its witness."
		}
	}
	if n.Findings != nil && n.Findings.Harms[v.ID] != "" {
		return "needs this node, as 'urbdadm may-stop' says there."
	}
	return ""
}

// evacuate moves a volume off a working node that an administrator wants emptied. It evicts the pods first. apply makes
// the new copy before it removes the old one.
func (p *placement) evacuate(Overdue) Step {
	v, w := p.v, p.w
	for _, m := range v.Members {
		if w[m.Node] == nil || !w[m.Node].IsEvacuated || !w.IsWhole(v) {
			continue
		}
		if slices.ContainsFunc(p.wishes.Pods, func(pod Pod) bool { return pod.Node == m.Node && pod.MayMove && w.canLeave(pod) }) {
			return Step{Action: Evict, Node: m.Node}
		}
		p.chosen = v.Members
		if spare, isFound := p.best(m.Disk); isFound && w.User(v) != m.Node && !hasPodOn(p.wishes.Pods, m.Node) {
			return p.exchange(m, spare, fmt.Sprintf("%s is being emptied, so %s takes its place.", m.Node, spare.Node))
		}
	}
	return Step{}
}
