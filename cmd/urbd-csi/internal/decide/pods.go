package decide

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

// This file decides where the pods of a volume may run, and changes the volume's members (its nodes) to suit a pod. The
// scheduler follows a label on the Nodes, and MayRun says which Nodes get it. join, demote and addDisk are among the
// steps that Next tries.

// A Pod is one that uses a volume. The zero value stands for a pod that may come.
type Pod struct {
	Node    string // It is empty until the pod is scheduled.
	MayMove bool   // Its owner makes it anew, and it has not opted out.
	IsStuck bool   // The scheduler has found no node for it.
	// CanRun goes by taints, selectors and readiness. If it is nil, the pod has no tolerations and no selectors.
	CanRun  func(node string) bool
	Volumes []*volume.Volume // All of the driver's volumes that the pod uses.
}

// fits reports whether the pod could start on the node n, if n had its volumes. n may be nil.
func (p Pod) fits(n *Node) bool {
	if n == nil || n.IsEvacuated {
		return false
	}
	if p.CanRun == nil {
		return !n.IsClosed && !n.IsCordoned
	}
	return p.CanRun(n.Name)
}

// firstPod returns the pod by whose needs the nodes are chosen. One that waits for a node goes first.
func firstPod(pods []Pod) Pod {
	if i := slices.IndexFunc(pods, func(p Pod) bool { return p.Node == "" }); i >= 0 {
		return pods[i]
	} else if len(pods) > 0 {
		return pods[0]
	}
	return Pod{}
}

func hasPodOn(pods []Pod, node string) bool {
	return slices.ContainsFunc(pods, func(p Pod) bool { return p.Node == node })
}

// hasHome reports whether a pod can run on a node that is a member of all its volumes. With withDisk, that node also
// needs a good disk of each.
func (w World) hasHome(v *volume.Volume, p Pod, withDisk bool) bool {
	return slices.ContainsFunc(v.Members, func(m volume.Member) bool {
		lacks := func(o *volume.Volume) bool {
			there := o.Member(m.Node)
			if there == nil || w.IsAway(o, *there) {
				return true
			} else if withDisk {
				return !w.isSource(o, *there)
			}
			return w.isUsedBeside(o, m.Node)
		}
		return p.fits(w[m.Node]) && !lacks(v) && !slices.ContainsFunc(p.Volumes, lacks)
	})
}

// isUsedBeside reports whether a volume is in use on another node than the given one.
func (w World) isUsedBeside(v *volume.Volume, node string) bool {
	user := w.User(v)
	return user != "" && user != node
}

// MayRun returns the nodes that should have the label which lets them run the pods of a volume.
func MayRun(v *volume.Volume, w World, pods []Pod, overdue Overdue) (nodes []string) {
	if v.Phase != volume.Ready {
		return nil
	}
	var holders, unknown, disks, others []string
	user := w.User(v)
	for _, m := range v.Members {
		switch n := w[m.Node]; {
		case n == nil || w.IsAway(v, m):
		case m.Node == user || hasPodOn(pods, m.Node) && !n.IsDown: // The kubelet looks at the label again when it mounts.
			holders = append(holders, m.Node)
		case !w.Copy(m.Node, v.ID).IsQuorate():
			if slices.Contains(n.Labels, v.ID) { // The node's state is unknown, so it keeps a label that it has.
				unknown = append(unknown, m.Node)
			}
		case w.isSource(v, m):
			disks = append(disks, m.Node)
		default:
			others = append(others, m.Node)
		}
	}
	switch {
	case len(holders) > 0: // A second pod, as that of a rolling update, can have the volume only beside the first.
		nodes = holders
	case overdue.Start || !w.hasHome(v, firstPod(pods), true):
		nodes = slices.Concat(disks, unknown, others)
	default:
		nodes = slices.Concat(disks, unknown)
	}
	if pod := firstPod(pods); (pod.Node == "" || pod.MayMove) && w.canLeave(pod) { // A pod that stays needs its label after a reboot.
		nodes = slices.DeleteFunc(nodes, func(node string) bool { return w[node].IsEvacuated })
	}
	return nodes
}

// canLeave reports whether another node than its own could run a pod.
func (w World) canLeave(p Pod) bool {
	for _, n := range w {
		if n.Name != p.Node && p.fits(n) && w.Serves(n.Name) {
			return true
		}
	}
	return false
}

// join makes another node a member in place of the least useful one, if no member can run a waiting pod. The pod need
// not wait for a copy there, because a node serves the volume as soon as it is connected.
func (p *placement) join(Overdue) Step {
	v, w, pod := p.v, p.w, firstPod(p.wishes.Pods)
	isStarting := func(m volume.Member) bool { return hasPodOn(p.wishes.Pods, m.Node) && !w.IsAway(v, m) }
	if !pod.IsStuck || w.User(v) != "" || slices.ContainsFunc(v.Members, isStarting) || !w.HasSource(v) || w.hasHome(v, pod, false) {
		return Step{}
	}
	host := p.hostFor(pod)
	if host == nil || v.Member(host.Name) != nil {
		return Step{}
	}
	out := w.dispensable(v)
	rest := without(v.Members, out.Node)
	if v.Changing && !w.IsAway(v, out) || slices.ContainsFunc(rest, func(m volume.Member) bool { return !w.isPresent(v, m) }) {
		return Step{}
	}
	return p.exchange(out, memberOn(host, out.Disk), fmt.Sprintf("No member can run its pod, so %s takes the place of %s.", host.Name, out.Node))
}

// demote demotes a Primary that has no pod, and whose role keeps a waiting pod off the other members. An interrupted
// rescue leaves such a Primary, and so does a repair by hand.
func (p *placement) demote(overdue Overdue) Step {
	if user := p.w.User(p.v); overdue.Idle && user != "" && !hasPodOn(p.wishes.Pods, user) && p.w.IsWhole(p.v) {
		return Step{Action: Demote, Node: user}
	}
	return Step{}
}

// dispensable returns the member whose loss would harm a volume least.
func (w World) dispensable(v *volume.Volume) volume.Member {
	worth := func(m volume.Member) []int64 {
		return []int64{count(!w.IsAway(v, m)), count(m.Disk), count(w.isSource(v, m))}
	}
	return slices.MinFunc(v.Members, func(a, b volume.Member) int { return slices.Compare(worth(a), worth(b)) })
}

// hostFor returns a node that can be a member of all volumes of a pod, or nil. It returns the same node for each of
// those volumes.
func (p *placement) hostFor(pod Pod) (host *Node) {
	var least []int64
	volumes := append(slices.DeleteFunc(slices.Clone(pod.Volumes), func(o *volume.Volume) bool { return o.ID == p.v.ID || len(o.Members) == 0 }), p.v)
	for _, n := range p.w.Sorted() {
		var joins, lacksRoom int64
		fits := pod.fits(n) && p.w.Serves(n.Name)
		for _, v := range volumes {
			other := &placement{v: v, w: p.w, all: p.all, wishes: p.wishes, chosen: v.Members}
			switch m := v.Member(n.Name); {
			case !fits || p.w.isUsedBeside(v, n.Name):
				fits = false
			case m != nil:
				fits = v.Changing || !p.w.IsAway(v, *m) // It may be joining already.
			default:
				fits, joins, lacksRoom = other.objection(n, p.w.dispensable(v).Disk) == "", joins+1, lacksRoom+count(other.objectionToDisk(n) != "")
			}
		}
		if drawbacks := []int64{joins, lacksRoom}; fits && (host == nil || slices.Compare(drawbacks, least) < 0) {
			host, least = n, drawbacks
		}
	}
	return host
}

// addDisk gives a disk to a member that has none: if the volume has too few copies, or if its pod runs on that member
// and cannot run on a node with the data.
func (p *placement) addDisk(overdue Overdue) Step {
	v, w, user := p.v, p.w, p.w.User(p.v)
	lacksDisk := disksOf(v) < v.Copies
	if !lacksDisk && !overdue.Remote || !w.IsWhole(v) {
		return Step{}
	}
	p.chosen = v.Members
	next := v.Next()
	next.Changing = true
	var recipient *volume.Member
	for i, m := range next.Members { // The last match wins, because the newest member is the one that joined for a pod.
		if (lacksDisk || m.Node == user) && p.mayGetDisk(m) && (recipient == nil || recipient.Node != user) {
			recipient = &next.Members[i]
		}
	}
	if recipient != nil && lacksDisk {
		recipient.Disk = true
		return Step{Action: Replace, Volume: next, Why: "It has too few copies, so " + recipient.Node + " gets one."}
	} else if recipient != nil {
		disks := slices.DeleteFunc(slices.Clone(v.Members), func(m volume.Member) bool { return !m.Disk })
		pod := firstPod(p.wishes.Pods)
		loser := slices.MinFunc(disks, func(a, b volume.Member) int { return int(count(pod.fits(w[a.Node])) - count(pod.fits(w[b.Node]))) })
		recipient.Disk, next.Member(loser.Node).Disk = true, false
		return Step{Action: Replace, Volume: next, Why: fmt.Sprintf("Its pod runs on %s, so the copy of %s moves there.", user, loser.Node)}
	}
	idle := slices.IndexFunc(v.Members, func(m volume.Member) bool { return !m.Disk && m.Node != user && !hasPodOn(p.wishes.Pods, m.Node) })
	if spare, isFound := p.best(true); lacksDisk && isFound && idle >= 0 {
		return p.exchange(v.Members[idle], spare, "It has too few copies, so "+spare.Node+" gets one.")
	}
	return Step{}
}

func disksOf(v *volume.Volume) (disks int) {
	for _, m := range v.Members {
		disks += int(count(m.Disk))
	}
	return disks
}
