package decide

import (
	"errors"
	"fmt"
	"slices"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/prose"
)

// This file has the decisions of "urbd-csi rescue" and "urbd-csi remove". A rescue is for a volume that has lost two of
// its three votes for good: an administrator forces the last disk to go on, and the controller rebuilds the other
// copies from it. The members are the volume's nodes.

// isLost reports whether a member has nothing of a volume any more: its Node is deleted, or it was installed anew.
func (w World) isLost(v *volume.Volume, m volume.Member) bool {
	c := w.Copy(m.Node, v.ID)
	return w[m.Node] == nil || w.Answers(m.Node) && (c == nil || !c.IsConfigured)
}

func namesOf(members []volume.Member, fits func(volume.Member) bool) (nodes []string) {
	for _, m := range members {
		if fits(m) {
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}

// survivors returns the members whose disks are consistent, although they may lack the last writes.
func (w World) survivors(v *volume.Volume) []string {
	return namesOf(v.Members, func(m volume.Member) bool {
		c := w.Copy(m.Node, v.ID)
		return m.Disk && c != nil && (c.HasData || c.IsGood)
	})
}

// WhyKept says why an administrator may not remove a volume that has no PersistentVolume, or returns "". Without a Secret,
// nothing would remember a node that is not cleaned now.
func (w World) WhyKept(id string, hasSecret bool) string {
	for _, node := range w.Holders(id) {
		c := w.Copy(node, id)
		if c.IsPrimary {
			return "It is still staged on " + node + ". End its pods"
		}
		for host, peer := range c.Peers {
			if peer.IsPrimary {
				return "It is still staged on " + host + ". End its pods"
			}
		}
		if c.Record != nil && !hasSecret {
			if silent := namesOf(c.Record.Members, w.isSilent); len(silent) > 0 {
				return "It would stay on " + prose.List(silent, "and") + ", where no agent answers. Bring each such node back, or delete its Node"
			}
		}
	}
	return ""
}

// Rescue returns the node whose disk a volume goes on from, and the volume's next record if members have to be
// replaced. chosen is the node that the administrator has named, or "".
func Rescue(v *volume.Volume, w World, all []*volume.Volume, wishes Wishes, chosen string) (node string, next *volume.Volume, _ error) {
	isUnheard := func(m volume.Member) bool {
		return !w.isLost(v, m) && (!w.Serves(m.Node) || !w.Copy(m.Node, v.ID).IsUp)
	}
	isLost := func(m volume.Member) bool { return w.isLost(v, m) }
	survivors, unheard := w.survivors(v), namesOf(v.Members, isUnheard)
	switch dispute := w.Dispute(v); {
	case v.Phase != volume.Ready:
		return "", nil, errors.New("it is being created or deleted. Wait for that")
	case dispute != "":
		return "", nil, errors.New(dispute)
	case len(unheard) > 0:
		return "", nil, fmt.Errorf("%s may still run, or have newer data. Bring back what you can, and delete the Node of each machine that is gone for good", prose.List(unheard, "and"))
	case len(survivors) == 0:
		return "", nil, errors.New("no node has a whole copy of it. Make a failed disk work again, or restore a backup into a new claim")
	case chosen != "" && !slices.Contains(survivors, chosen):
		return "", nil, fmt.Errorf("%q has no whole copy of it. Name %s", chosen, prose.List(survivors, "or"))
	case chosen == "" && len(survivors) > 1 && !w.HasSource(v):
		return "", nil, fmt.Errorf("%s have copies. Let them reach each other, or name the one that counts with --node", prose.List(survivors, "and"))
	case !w.HasSource(v) && !slices.ContainsFunc(v.Members, isLost) && len(survivors) == disksOf(v):
		return "", nil, errors.New("it has lost no node and no disk. Let its nodes reach each other")
	}
	if node = chosen; node == "" {
		node = survivors[0]
	}
	return node, (&placement{v: v, w: w, all: all, wishes: wishes}).withoutDeleted(), nil
}

// resume rebuilds a volume that was rescued before any other node had room. Only a rescue gives a volume quorum after the
// loss of two votes, so no data are given up here.
func (p *placement) resume(overdue Overdue) Step {
	v, w := p.v, p.w
	if !slices.ContainsFunc(overdue.Members, func(node string) bool { return w[node] == nil }) || !w.HasSource(v) {
		return Step{}
	}
	lost := namesOf(v.Members, func(m volume.Member) bool { return w.isLost(v, m) && w.IsAway(v, m) })
	if len(lost)+int(count(w.hasLostWitness(v))) < 2 {
		return Step{}
	}
	if next := p.withoutDeleted(); next != nil {
		return Step{Action: Replace, Volume: next, Why: "It has lost " + prose.List(lost, "and") + ", and is rebuilt from its last disk."}
	}
	return Step{}
}

// hasLostWitness reports whether a volume has a witness that no member is known to reach.
func (w World) hasLostWitness(v *volume.Volume) bool {
	return v.HasWitness() && !slices.ContainsFunc(v.Members, func(m volume.Member) bool {
		c := w.Copy(m.Node, v.ID)
		return c != nil && reachesWitness(c)
	})
}

// withoutDeleted returns the volume's next record, in which other nodes replace the members whose Nodes are deleted. It
// returns nil if there are no such members, or if no second node has room.
func (p *placement) withoutDeleted() *volume.Volume {
	v, w, next := p.v, p.w, p.v.Next()
	p.chosen = slices.Clone(v.Members)
	if w.hasLostWitness(v) { // A lost witness cannot admit a new node. changeWitness restores the third vote later.
		next.Witness = &volume.Witness{}
	}
	for _, m := range v.Members {
		if w[m.Node] != nil {
			continue
		}
		next.Members, next.Former, next.Changing = without(next.Members, m.Node), append(next.Former, m), true
		if spare, isFound := p.best(m.Disk); isFound {
			next.Members, next.Former, p.chosen = append(next.Members, spare), without(next.Former, spare.Node), append(p.chosen, spare)
		}
	}
	for i, m := range next.Members { // apply wants two disks.
		if disksOf(next) < 2 && !m.Disk && p.objectionToDisk(w[m.Node]) == "" {
			next.Members[i].Disk = true
		}
	}
	if disksOf(next) < 2 || slices.Equal(next.Members, v.Members) {
		return nil
	}
	return next
}
