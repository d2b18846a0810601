package decide

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

// This file chooses the next step that brings a volume closer to what it should be. The controller calls Next for each
// volume in each round, with the volume's record (its definition, from the Secret) and the agents' reports. A change of
// the members, the volume's nodes, takes several rounds: Replace stores the new members, Apply has "urbdadm apply"
// reconfigure the resource, and Remove or Trim cleans the old node.
//
// The methods of placement that take an Overdue are the candidates for the next step. Next tries them in order of
// urgency, and each returns the zero Step if it has nothing to do.

const (
	// failureGracePeriod lets a disk be attached after a boot, and a Node be registered again.
	failureGracePeriod = 30 * time.Second
	// creationTimeout ends a creation that does not succeed, or for which nobody asks any more.
	creationTimeout = 10 * time.Minute
	// startGracePeriod lets the scheduler try the nodes with disks first.
	startGracePeriod = 3 * time.Second
	// remoteGracePeriod keeps the data from following a pod that runs on a node only briefly.
	remoteGracePeriod = time.Minute
)

// An Action is what a Step does.
type Action uint8

// The actions.
const (
	Nothing Action = iota
	Store          // writes Volume into the Secret
	Replace        // does the same, with other members
	Tell           // gives the record to Node
	Apply          // gives the record to all members, and runs apply
	Remove         // takes all of the volume off Node
	Trim           // takes the disk off Node, which stays a member
	Forget         // removes the labels and the Secret
	Evict          // ends the pods on Node, which is being emptied
	Demote         // makes Node Secondary, unless the volume is mounted there
)

// A Step is the next thing to do for a volume.
type Step struct {
	Action Action
	Node   string
	Volume *volume.Volume
	Why    string // A sentence for the event of a Replace.
}

// Overdue lists the conditions of a volume that have outlasted their grace periods.
type Overdue struct {
	Members  []string // The nodes that stay away, or whose disks stay failed.
	Creation bool     // The volume is still being created, and no node works on it.
	Start    bool     // A pod finds no node, although the volume is free.
	Idle     bool     // A pod finds no node, while a node without a pod is Primary.
	Remote   bool     // A pod runs on a node without a disk, and cannot run on one that has its data.
}

// OverdueOf finds the conditions of a volume that have outlasted their grace periods. A cordoned node is away on
// purpose, so it is not replaced.
func OverdueOf(v *volume.Volume, w World, pods []Pod, t *Timers, gracePeriod time.Duration) (o Overdue) {
	pod, user := firstPod(pods), w.User(v)
	o.Start = t.Lasts(v.ID, "", "start", pod.IsStuck && user == "", startGracePeriod)
	o.Idle = t.Lasts(v.ID, user, "idle", pod.IsStuck && user != "" && !hasPodOn(pods, user), min(gracePeriod, failureGracePeriod))
	isRemote := user != "" && pod.Node == user && !v.HasDisk(user) && pod.fits(w[user]) && !w.hasHome(v, pod, true)
	o.Remote = t.Lasts(v.ID, user, "remote", isRemote, min(gracePeriod, remoteGracePeriod))
	for _, m := range v.Members {
		n, isAway := w[m.Node], w.IsAway(v, m)
		hasFailed := t.Lasts(v.ID, m.Node, "failed", w.hasFailed(v, m) || isAway && n == nil, min(gracePeriod, failureGracePeriod))
		if t.Lasts(v.ID, m.Node, "away", isAway && (n == nil || !n.IsCordoned), gracePeriod) || hasFailed {
			o.Members = append(o.Members, m.Node)
		}
	}
	isAtWork := func(m volume.Member) bool {
		c := w.Copy(m.Node, v.ID)
		return c != nil && (c.IsZeroing || c.IsFilling)
	}
	o.Creation = t.Lasts(v.ID, "", "creating", v.Phase == volume.Creating && !slices.ContainsFunc(v.Members, isAtWork), creationTimeout)
	return o
}

func (w World) hasFailed(v *volume.Volume, m volume.Member) bool {
	c := w.Copy(m.Node, v.ID)
	return m.Disk && c != nil && c.HasFailed
}

// Next returns the next step for a volume. all are the volumes that have a Secret.
func Next(v *volume.Volume, w World, all []*volume.Volume, wishes Wishes, overdue Overdue) Step {
	if newer := w.Overtaken(v); newer != nil {
		return Step{Action: Store, Volume: newer}
	}
	switch {
	case v.Phase == volume.Deleting:
		return nextOfDeletion(v, w)
	case w.Dispute(v) != "":
		return Step{}
	case v.Phase == volume.Creating:
		if !overdue.Creation || !w.IsUnused(v) || w.hasSilentAgent() {
			return Step{}
		}
		next := v.Next()
		next.Phase = volume.Deleting
		return Step{Action: Store, Volume: next}
	}
	p := &placement{v: v, w: w, all: all, wishes: wishes}
	for _, decide := range []func(Overdue) Step{p.follow, p.resume, p.replace, p.changeWitness, p.join, p.converge, p.demote, p.complete, p.addDisk, p.evacuate, p.clean} {
		if step := decide(overdue); step.Action != Nothing {
			return step
		}
	}
	return Step{}
}

// nextOfDeletion removes a volume from one node after the other, and forgets it when all nodes are known to be clean.
func nextOfDeletion(v *volume.Volume, w World) Step {
	holders, known := w.Holders(v.ID), slices.Concat(v.Members, v.Former)
	isKnown := func(name string) bool { return len(without(known, name)) < len(known) }
	// A node that the Secret does not list comes last, so that it cannot hold the others up.
	slices.SortStableFunc(holders, func(a, b string) int { return int(count(isKnown(b)) - count(isKnown(a))) })
	if i := slices.IndexFunc(holders, func(name string) bool { return isKnown(name) && w.Copy(name, v.ID).IsPrimary }); i >= 0 {
		return Step{Action: Remove, Node: holders[i]} // The Primary refuses if a pod has the volume, and then the others keep it too.
	}
	if i := slices.IndexFunc(holders, w.Serves); i >= 0 {
		return Step{Action: Remove, Node: holders[i]}
	}
	if len(holders) > 0 || slices.ContainsFunc(known, w.isSilent) {
		return Step{}
	}
	return Step{Action: Forget}
}

// follow stores the new addresses of members that have moved. It waits while two members would have the same address.
func (p *placement) follow(Overdue) Step {
	if !slices.ContainsFunc(p.v.Members, p.w.HasMoved) {
		return Step{}
	}
	next, isTaken := p.v.Next(), map[netip.Addr]bool{}
	for i, m := range next.Members {
		if p.w.HasMoved(m) {
			m.Address = p.w[m.Node].Peering()
		}
		if isTaken[m.Address] {
			return Step{}
		}
		next.Members[i], isTaken[m.Address] = m, true
	}
	return Step{Action: Store, Volume: next}
}

// changeWitness gives a volume with two members the witness of the cluster, or else a tie-breaker in the place of its own.
// It needs no vote of the old witness, which may be lost.
func (p *placement) changeWitness(Overdue) Step {
	v, w, wanted := p.v, p.w, p.wishes.Witness
	isInTheWay := func(m volume.Member) bool { return !w.isPresent(v, m) || wanted != nil && p.hostsWitness(w[m.Node]) }
	if p.wishes.KeepsWitness || FitsWitness(v, wanted) || len(v.Members) != 2 || slices.ContainsFunc(v.Members, isInTheWay) || !w.HasSource(v) {
		return Step{}
	}
	next := v.Next()
	next.Witness, next.Changing = wanted, true
	if wanted != nil {
		return Step{Action: Replace, Volume: next, Why: "The witness at " + wanted.Address + " becomes the third vote."}
	}
	p.chosen = v.Members
	m, isFound := p.best(false)
	if !isFound {
		return Step{}
	}
	next.Witness, next.Members, next.Former = &volume.Witness{}, append(next.Members, m), without(next.Former, m.Node)
	return Step{Action: Replace, Volume: next, Why: m.Node + " joins as the tie-breaker, in the place of the witness."}
}

// replace moves the disk or the vote of an overdue member to a spare node. Without a spare node, the tie-breaker gets
// the disk.
func (p *placement) replace(overdue Overdue) Step {
	v, w := p.v, p.w
	for i, m := range v.Members {
		isAway := w.IsAway(v, m)
		if !slices.Contains(overdue.Members, m.Node) || !isAway && !w.hasFailed(v, m) || !w.HasSource(v) {
			continue
		}
		rest := slices.Delete(slices.Clone(v.Members), i, i+1)
		if slices.ContainsFunc(rest, func(o volume.Member) bool { return !w.isPresent(v, o) }) {
			continue
		}
		why := "The disk on " + m.Node + " has failed"
		if isAway {
			why = m.Node + " stays away"
		}
		next := v.Next()
		next.Changing, p.chosen = true, v.Members
		// apply does not remove a Primary, so a node that may run the pod only loses its disk.
		if spare, isFound := p.best(m.Disk); isFound && (isAway || w.Primary(v) != m.Node) {
			return p.exchange(m, spare, fmt.Sprintf("%s, so %s takes its place.", why, spare.Node))
		}
		if spare, isFound := p.besideWitness(); isFound {
			next.Witness, rest = &volume.Witness{}, append(rest, spare)
			next.Former = without(next.Former, spare.Node)
		}
		recipient := slices.IndexFunc(rest, func(o volume.Member) bool { return v.Member(o.Node) == nil || p.mayGetDisk(o) })
		if !m.Disk || recipient < 0 {
			continue
		}
		rest[recipient].Disk, m.Disk = true, false
		next.Members = rest
		if isAway {
			next.Former = append(next.Former, m)
		} else {
			next.Members = append(rest, m)
		}
		return Step{Action: Replace, Volume: next, Why: fmt.Sprintf("%s, so its copy is rebuilt on %s.", why, rest[recipient].Node)}
	}
	return Step{}
}

// besideWitness returns the node on which a volume's witness runs, if that node could have a disk. The machine would
// then have two votes, so the volume has to give its witness up. A second copy is worth more than the witness.
func (p *placement) besideWitness() (m volume.Member, isFound bool) {
	if !p.v.HasWitness() {
		return m, false
	}
	bare := *p
	bare.wishes.WitnessAddresses = nil
	m, isFound = bare.best(true)
	return m, isFound && p.hostsWitness(p.w[m.Node])
}

// mayGetDisk reports whether a member without a disk can get one.
func (p *placement) mayGetDisk(m volume.Member) bool {
	c := p.w.Copy(m.Node, p.v.ID)
	return !m.Disk && c != nil && c.DiskSize == 0 && !p.w[m.Node].IsEvacuated && p.objectionToDisk(p.w[m.Node]) == ""
}

// exchange returns the step that puts a new member in the place of another.
func (p *placement) exchange(out, in volume.Member, why string) Step {
	next := p.v.Next()
	next.Members, next.Former, next.Changing = append(without(next.Members, out.Node), in), append(without(next.Former, in.Node), out), true
	return Step{Action: Replace, Volume: next, Why: why}
}

func without(all []volume.Member, node string) []volume.Member {
	return slices.DeleteFunc(slices.Clone(all), func(m volume.Member) bool { return m.Node == node })
}

// converge gives the record to members that have an older one or none, and runs apply if the resource differs from the
// Secret, as on a node that was installed anew.
func (p *placement) converge(overdue Overdue) Step {
	v, w := p.v, p.w
	for _, m := range v.Members {
		if c := w.Copy(m.Node, v.ID); c != nil && (c.Record == nil && w.HasSource(v) || c.Record != nil && v.IsNewer(c.Record)) {
			return Step{Action: Tell, Node: m.Node}
		}
	}
	isDue := v.Changing
	for _, m := range v.Members {
		if !w.Serves(m.Node) {
			return Step{}
		}
		c := w.Copy(m.Node, v.ID)
		isDue = isDue || c == nil || !c.IsConfigured || w.hasFailed(v, m) && slices.Contains(overdue.Members, m.Node)
	}
	if isDue && w.HasSource(v) {
		return Step{Action: Apply}
	}
	return Step{}
}

// IsWhole reports whether a volume needs no repair: all members have quorum, are connected to each other and to no
// other node, and all disks are UpToDate.
func (w World) IsWhole(v *volume.Volume) bool {
	for _, m := range v.Members {
		c := w.Copy(m.Node, v.ID)
		if !c.IsQuorate() || c.IsGood != m.Disk || c.IsTieBreaker == m.Disk || len(c.Peers) != len(v.Members)-1 || v.HasWitness() != reachesWitness(c) {
			return false
		}
		if slices.ContainsFunc(v.Members, func(o volume.Member) bool { return o != m && !c.Peers[o.Host].IsConnected }) {
			return false
		}
	}
	return len(v.Members) > 0 && !v.Changing
}

func reachesWitness(c *volume.Copy) bool { return c.Witness != nil && c.Witness.IsConnected }

// clean removes the leftovers of former members, and the disks of tie-breakers, once the volume is whole.
func (p *placement) clean(Overdue) Step {
	v, w := p.v, p.w
	if !w.IsWhole(v) {
		return Step{}
	}
	for _, m := range v.Former {
		if w[m.Node] == nil || w.Answers(m.Node) && w.Copy(m.Node, v.ID) == nil {
			next := v.Next()
			next.Former = without(v.Former, m.Node)
			return Step{Action: Store, Volume: next}
		}
	}
	for _, name := range w.Holders(v.ID) {
		switch m := v.Member(name); {
		case m == nil && w.Serves(name) && !w.IsForeign(v, name):
			return Step{Action: Remove, Node: name}
		case m != nil && !m.Disk && w.Copy(name, v.ID).DiskSize > 0:
			return Step{Action: Trim, Node: name}
		}
	}
	return Step{}
}

// complete gives a third member to a volume that has only two. addDisk gives it a disk if a copy is missing.
func (p *placement) complete(Overdue) Step {
	if len(p.v.Members) >= membersOf(p.v) || !p.w.IsWhole(p.v) {
		return Step{}
	}
	p.chosen = p.v.Members
	m, isFound := p.best(false)
	if !isFound {
		return Step{}
	}
	next := p.v.Next()
	next.Members, next.Former, next.Changing = append(next.Members, m), without(next.Former, m.Node), true
	return Step{Action: Replace, Volume: next, Why: m.Node + " joins as the third member."}
}
