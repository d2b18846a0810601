package decide

import (
	"reflect"
	"slices"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

// This file decides whether a volume's Secret or its nodes are right when they disagree. A record (volume.Volume) is
// the volume's definition. It is stored in the Secret and on each member, and its generation rises with each change.
//
// The nodes' records stand in for a Secret that is lost or old, as after a restore of etcd. But root on a node can
// forge a record. So a record counts only if two of its members have the very same one, which only the controller
// brings about. If just one node still has a record, that record counts if it endangers no other node's data.

// farthestGeneration bounds how far a node's record can push the Secret's generation, which must never wrap.
const farthestGeneration = 1 << 32

func (w World) record(node, id string) *volume.Volume {
	if c := w.Copy(node, id); c != nil {
		return c.Record
	}
	return nil
}

// nodesWithRecord returns those of some members that have this very record.
func (w World) nodesWithRecord(r *volume.Volume, members []volume.Member) (nodes []string) {
	for _, m := range members {
		if reflect.DeepEqual(w.record(m.Node, r.ID), r) && !slices.Contains(nodes, m.Node) {
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}

// isSilent reports whether a member's Node exists and its agent does not answer, so that its files are unknown.
func (w World) isSilent(m volume.Member) bool { return w[m.Node] != nil && !w.Answers(m.Node) }

// hasSilentAgent reports whether the agent of any node does not answer.
func (w World) hasSilentAgent() bool {
	return slices.ContainsFunc(w.Sorted(), func(n *Node) bool { return n.Topology != "" && n.Report == nil })
}

// Recorded returns the newest record of a volume that counts, or nil.
func (w World) Recorded(id string) (newest *volume.Volume) {
	holders := slices.DeleteFunc(w.Holders(id), func(node string) bool { return w.record(node, id) == nil })
	for _, node := range holders {
		r, needed := w.record(node, id), 2
		if len(holders) == 1 && w.sparesOthers(r, node) {
			needed = 1
		}
		isPossible := r.Phase != volume.Deleting // No agent stores that phase.
		if isPossible && (newest == nil || r.IsNewer(newest)) && len(w.nodesWithRecord(r, r.Members)) >= needed {
			newest = r
		}
	}
	return newest
}

// sparesOthers reports whether the record of one node keeps each disk that another node may have.
func (w World) sparesOthers(r *volume.Volume, node string) bool {
	losesDisk := func(other string) bool { return other != node && w.Copy(other, r.ID).DiskSize > 0 && !r.HasDisk(other) }
	return !w.hasSilentAgent() && !slices.ContainsFunc(w.Holders(r.ID), losesDisk)
}

// ahead returns the members whose records are newer than the Secret.
func (w World) ahead(v *volume.Volume) (nodes []string) {
	for _, m := range v.Members {
		if r := w.record(m.Node, v.ID); r != nil && r.IsNewer(v) && r.Generation-v.Generation < farthestGeneration {
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}

// Overtaken returns the record that has to replace the Secret v because the nodes have a newer one, or nil.
func (w World) Overtaken(v *volume.Volume) *volume.Volume {
	if v.Phase == volume.Deleting {
		return nil
	}
	if r := w.Recorded(v.ID); r != nil && r.Number == v.Number && r.IsNewer(v) {
		if !w.succeeds(r, v) { // r is unconfirmed, but v may be old, so v must not overwrite any record either.
			return nil
		}
		newer := *r
		newer.Version = v.Version
		return &newer
	}
	// A newer record that only one node has, although all nodes have answered, is forged, or reached only that node
	// before etcd was restored. The Secret gets a later generation, so that this node accepts requests again.
	ahead := w.ahead(v)
	if len(ahead) != 1 {
		return nil
	}
	lone := w.record(ahead[0], v.ID)
	if lone.Number != v.Number || slices.ContainsFunc(slices.Concat(v.Members, lone.Members), w.isSilent) {
		return nil
	}
	next := v.Next()
	next.Generation = lone.Generation + 1
	if lone.Phase == volume.Ready && slices.Equal(lone.Members, v.Members) { // The record may be true, so the volume must never be formatted again.
		next.Phase = volume.Ready
	}
	return next
}

// succeeds reports whether the newer record r is a credible successor of the Secret v: one of v's members has r, or all
// of them have left the volume. Any record succeeds a damaged Secret.
func (w World) succeeds(r, v *volume.Volume) bool {
	mayStay := func(m volume.Member) bool { return w.isSilent(m) || w.record(m.Node, v.ID) != nil }
	isConfirmed := len(w.nodesWithRecord(r, r.Members)) > 1
	haveLeft := isConfirmed && !slices.ContainsFunc(v.Members, mayStay)
	oneHasIt := len(w.nodesWithRecord(r, v.Members)) > 0 && (isConfirmed || !slices.ContainsFunc(v.Members, w.isSilent))
	return v.Check() != nil || haveLeft || oneHasIt
}

// Dispute describes a conflict between a Secret and the nodes that needs an administrator, or returns "".
func (w World) Dispute(v *volume.Volume) string {
	const remake = "Delete the Secret, which is then made anew from the nodes."
	if v.Check() != nil {
		return "Its Secret is damaged, and no two nodes have the same record of it. Bring its nodes back, or delete the Secret."
	}
	for _, m := range v.Members {
		if r := w.record(m.Node, v.ID); r != nil && r.Number != v.Number {
			return "Its Secret has another number than the record on " + m.Node + ", so nothing is changed. " + remake
		}
	}
	if v.Phase == volume.Deleting {
		return ""
	}
	if ahead := w.ahead(v); len(ahead) > 0 && w.Overtaken(v) == nil {
		return "The record on " + ahead[0] + " is later than its Secret, and no second node confirms it, so nothing is changed. Bring its nodes back, or remove " + volume.RecordOf(v.ID) + " there."
	}
	if slices.ContainsFunc(v.Members, func(m volume.Member) bool { return w.Copy(m.Node, v.ID).IsQuorate() }) {
		return ""
	}
	if r := w.Recorded(v.ID); r != nil && (r.IsNewer(v) || r.Number != v.Number) && len(w.nodesWithRecord(r, r.Members)) > 1 && w.Overtaken(v) == nil {
		return "Other nodes than those of its Secret have a later record, so nothing is changed. Was etcd restored? " + remake
	}
	return ""
}

// IsForeign reports whether a node that is no member has a record which the Secret does not explain.
func (w World) IsForeign(v *volume.Volume, node string) bool {
	r := w.record(node, v.ID)
	return r != nil && v.Member(node) == nil && (r.IsNewer(v) || r.Number != v.Number)
}
