package twopc

import "github.com/urbd/urbd/replication/internal/nodes"

// This file lets the initiator of a transaction vote last.

// LeftToUs reports whether we are the initiator and our own vote is the only one that is missing.
func (n *Node) LeftToUs() bool {
	return n.running != nil && n.running.Initiator == n.Self && n.running.waits == nodes.Of(n.Self)
}
