// Package decide has the controller's decisions. They are functions of what the Secrets want and the agents report,
// with no I/O and no clock of their own.
//
//	world.go      the nodes, and which of them are away
//	records.go    which record counts
//	place.go      the number and the members of a new volume
//	pods.go       which nodes may run a pod, and how a volume follows its pod
//	failover.go   which nodes have lost their volume
//	drain.go      which nodes must stay, and how one is emptied
//	rescue.go     how a volume goes on from its last disk
//	repair.go     what is rebuilt, cleaned and forgotten
//	archives.go   which node stores a backup, and when
//	condition.go  the health that people are shown
//
// A wrong decision rarely endangers data, because a majority elects the Primary, and "urbdadm apply" refuses to remove
// the last good copy. Only the deletion of a copy has no such safeguard. It is decided only after DeleteVolume, or for a
// volume that is whole without that copy.
package decide

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

// This file has the controller's picture of the cluster, and the questions that the other files ask of it. Each volume
// has a record (volume.Volume): its definition, which is stored in a Secret of Kubernetes and on each of its members. A
// member is a node of the volume, with or without a disk. Kubernetes and the World know a member by its Node, and the
// daemons know it by its Host.

// A Node is a Kubernetes Node, together with the last report of its agent.
type Node struct {
	Name        string
	Topology    string // The value of volume.NodeLabel. It is empty if no agent has ever run there.
	Address     netip.Addr
	Network     netip.Prefix // The network for replication. If it is invalid, the node replicates over Address.
	Zone        string
	IsCordoned  bool     // Somebody is about to drain it, or has done so.
	IsDown      bool     // Kubernetes does not call it Ready.
	IsEvacuated bool     // An administrator wants it to have no volumes.
	IsClosed    bool     // A pod without tolerations and selectors cannot start there.
	LacksGuard  bool     // The node has no running guard, the pod that blocks a drain.
	Labels      []string // The ids of the volumes whose label it has.

	Report *volume.Report // It is nil if the agent does not answer.
	// The problems that "urbdadm health" finds there. It is nil if the agent has not been asked, or does not answer.
	Findings *volume.Findings
	// Refuses says that the machine refuses the TCP connection: it is up, but no agent listens, as while the agent's
	// pod is replaced.
	Refuses   bool
	Silence   string        // The error of the last request, if Report is nil.
	Declines  bool          // The agent has answered with an error, which is in Silence.
	SilentFor time.Duration // How long Report has been nil.
}

// Peering returns the address over which a node replicates, which is invalid if the node has none in Network. The node
// must have a Report.
func (n *Node) Peering() netip.Addr {
	if !n.Network.IsValid() {
		return n.Address
	}
	if i := slices.IndexFunc(n.Report.Addresses, n.Network.Contains); i >= 0 {
		return n.Report.Addresses[i]
	}
	return netip.Addr{}
}

// World has the nodes by their names.
type World map[string]*Node

// Sorted returns the nodes in the order of their names.
func (w World) Sorted() (all []*Node) {
	for _, name := range slices.Sorted(maps.Keys(w)) {
		all = append(all, w[name])
	}
	return all
}

// Answers reports whether the agent of a node answers.
func (w World) Answers(node string) bool { return w[node] != nil && w[node].Report != nil }

// Serves reports whether both the agent and the daemon of a node answer.
func (w World) Serves(node string) bool {
	return w.Answers(node) && w[node].Report.Daemon == volume.Running
}

// Copy returns what a node is known to have of a volume, or nil.
func (w World) Copy(node, id string) *volume.Copy {
	if !w.Answers(node) {
		return nil
	}
	return w[node].Report.Copies[id]
}

// Holders returns the nodes that have something of a volume.
func (w World) Holders(id string) (names []string) {
	for _, n := range w.Sorted() {
		if w.Copy(n.Name, id) != nil {
			names = append(names, n.Name)
		}
	}
	return names
}

// Unowned returns the ids of the volumes that a node has and that are not among those with a Secret.
func (w World) Unowned(known []*volume.Volume) []string {
	ids := map[string]bool{}
	for _, n := range w {
		if n.Report != nil {
			for id := range n.Report.Copies {
				ids[id] = true
			}
		}
	}
	for _, v := range known {
		delete(ids, v.ID)
	}
	return slices.Sorted(maps.Keys(ids))
}

// Primary returns a node that is known to have a volume staged, or "".
func (w World) Primary(v *volume.Volume) string {
	for _, m := range v.Members {
		for _, other := range v.Members {
			c := w.Copy(other.Node, v.ID)
			if c != nil && (other == m && c.IsPrimary || c.Peers[m.Host].IsPrimary) {
				return m.Node
			}
		}
	}
	return ""
}

// User returns the node that serves a volume to its pods, or "". Unlike Primary, it ignores a Primary that has been cut
// off.
func (w World) User(v *volume.Volume) string {
	for _, m := range v.Members {
		for _, other := range v.Members {
			c := w.Copy(other.Node, v.ID)
			if c.IsQuorate() && (other == m && c.IsPrimary || c.Peers[m.Host].IsPrimary && c.Peers[m.Host].IsConnected) {
				return m.Node
			}
		}
	}
	return ""
}

// HasSource reports whether a member has the current data, and quorum.
func (w World) HasSource(v *volume.Volume) bool {
	return slices.ContainsFunc(v.Members, func(m volume.Member) bool { return w.isSource(v, m) })
}

// isSource reports whether a member has an UpToDate disk, and quorum.
func (w World) isSource(v *volume.Volume, m volume.Member) bool {
	c := w.Copy(m.Node, v.ID)
	return m.Disk && c.IsQuorate() && c.IsGood
}

// isPresent reports whether a member can take part in a change.
func (w World) isPresent(v *volume.Volume, m volume.Member) bool {
	return w.Serves(m.Node) && !w.IsAway(v, m)
}

// IsAway reports whether the other members have quorum, and none of them reaches this one. A silent agent alone does not
// make a member away.
func (w World) IsAway(v *volume.Volume, m volume.Member) (isAway bool) {
	for _, other := range v.Members {
		if c := w.Copy(other.Node, v.ID); c.IsQuorate() {
			if other.Node == m.Node || c.Peers[m.Host].IsConnected {
				return false
			}
			isAway = true
		}
	}
	return isAway
}

// HasMoved reports whether the agent of a member answers at another address of the same family.
func (w World) HasMoved(m volume.Member) bool {
	if !w.Answers(m.Node) {
		return false
	}
	now := w[m.Node].Peering()
	return now.IsValid() && now != m.Address && now.Is4() == m.Address.Is4()
}

// IsUnused reports whether it is certain that no pod has used a volume, so that its creation may start over.
//
// CreateVolume succeeds only after a majority of the members has stored the record as ready. So if a majority answers
// and no node has such a record, CreateVolume has not succeeded. That proof needs the right members, and a Secret from
// a restored etcd may name former ones. So one of the members must still have files of the volume, or else all other
// nodes must answer too.
func (w World) IsUnused(v *volume.Volume) bool {
	answers, isKnown, othersAnswer := 0, false, true
	for _, n := range w {
		c := w.Copy(n.Name, v.ID)
		switch {
		case c != nil && (c.Record == nil || c.IsReady()):
			return false
		case v.Member(n.Name) == nil:
			othersAnswer = othersAnswer && (n.Report != nil || n.Topology == "")
		case n.Report != nil:
			answers, isKnown = answers+1, isKnown || c != nil
		}
	}
	return v.Phase == volume.Creating && (len(v.Members) == 0 || answers >= v.Majority() && (isKnown || othersAnswer))
}
