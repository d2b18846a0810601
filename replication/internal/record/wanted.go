package record

// IsWantedBy reports whether a peer has said in its last report that its options allow a record. No rule depends on it.
func (n *Node) IsWantedBy(peer int) bool { return n.peers.meshes[peer] != 0 }
