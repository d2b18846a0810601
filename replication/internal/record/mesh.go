package record

import "github.com/urbd/urbd/replication/internal/nodes"

// This file compares the configurations that the peers have reported. A node's mesh is the set of nodes in its
// configuration, itself included. The first record of a volume needs all nodes to be connected, and to have the same
// mesh (rule FirstRecord).

// ConfiguredOn returns the nodes that one of the given peers has in its configuration. A peer that has not
// reported its configuration may have any node in it.
func (n *Node) ConfiguredOn(peers nodes.Set) (set nodes.Set) {
	for rest := peers; rest != 0; rest &= rest - 1 {
		mesh := nodes.Set(n.peers.meshes[lowest(rest)])
		if mesh == 0 || !n.peers.heard.Has(lowest(rest)) {
			return ^nodes.Set(0)
		}
		set |= mesh
	}
	return set
}

// Blockers are the nodes that keep a first record from being made (rule FirstRecord). A node is in the first set that
// applies to it.
type Blockers struct {
	Absent   nodes.Set // They are not connected.
	Unfit    nodes.Set // Their options, or one of their other peers, allow no record.
	Unlike   nodes.Set // They have other nodes in their configuration than we have.
	Unstored nodes.Set // They fail to store their vote. This node may be among them.
}

// Blockers returns the nodes that prevent a first record. members are the connected peers, and mesh is all configured
// nodes.
func (n *Node) Blockers(mesh, members nodes.Set) Blockers {
	h := Blockers{Absent: mesh &^ members &^ nodes.Of(n.self), Unstored: with(0, n.self, n.store.broken)}
	members.Each(func(peer int) {
		switch theirs := nodes.Set(n.peers.meshes[peer]); {
		case theirs == 0:
			h.Unfit |= nodes.Of(peer)
		case theirs != mesh:
			h.Unlike |= nodes.Of(peer)
		case n.peers.broken.Has(peer):
			h.Unstored |= nodes.Of(peer)
		}
	})
	return h
}
