package record

import "github.com/urbd/urbd/replication/internal/nodes"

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
