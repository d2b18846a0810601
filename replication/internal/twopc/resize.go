package twopc

import "github.com/urbd/urbd/replication/internal/nodes"

// This file has what a transaction needs to change the size of a volume.

// Resize describes a change of a volume's size, if Is is true. Every node reports how much room it has, and
// the initiator commits no more than the least of these. In such a transaction, Primaries contains only
// Primaries that have a disk.
type Resize struct {
	Is       bool
	UserSize uint64 // The size that was asked for, in sectors. 0 means as large as possible.
	Flags    uint16 // This package does not read them.
}

// narrow lowers the available room to what one more node has reported.
func (t *transaction) narrow(room uint64) {
	if t.Change.Resize.Is && room != 0 && (t.room == 0 || room < t.room) {
		t.room = room
	}
}

// Votes returns the combined votes on the running transaction so far, or the zero Message if none is running.
func (n *Node) Votes() Message {
	if n.running == nil {
		return Message{}
	}
	return n.running.vote()
}

// Offer is like Decide, but for a resize: it supplies our own vote and the room that we have. The initiator
// offers last, and its offer is the new size.
func (n *Node) Offer(v Vote, room uint64) {
	if t := n.running; t != nil && t.waits.Has(n.Self) {
		t.narrow(room)
		t.result.Primaries |= v.Primaries
		n.Decide(v.Kind)
	}
}

// IsRelayed reports whether another node's transaction is running, and has reached us only through third nodes.
func (n *Node) IsRelayed() bool {
	t := n.running
	return t != nil && t.Initiator != n.Self && !t.parents.Has(t.Initiator)
}

// Asked returns the nodes that we have asked to vote on the running transaction.
func (n *Node) Asked() nodes.Set {
	if n.running == nil {
		return 0
	}
	return n.running.asked
}
