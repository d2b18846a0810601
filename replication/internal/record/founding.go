package record

import "github.com/urbd/urbd/replication/internal/nodes"

// This file says what a node knows from its peers' reports while the volume has no record yet. To found a record is to
// make the first one. No safety rule depends on these functions.

// IsBeingFounded reports whether we have promised a term to a peer that still asks for it, in order to make a first record.
func (n *Node) IsBeingFounded() bool {
	owner := n.vote.Promised.Owner()
	return !n.InForce() && n.vote.Promised != 0 && owner != n.self && n.peers.claims[owner] == n.vote.Promised
}

// KnownToPeers returns the nodes that the connected peers have reported as configured.
func (n *Node) KnownToPeers() (set nodes.Set) {
	n.peers.heard.Each(func(peer int) { set |= nodes.Set(n.peers.meshes[peer]) })
	return set
}
