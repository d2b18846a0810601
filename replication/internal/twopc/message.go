package twopc

import "github.com/urbd/urbd/replication/internal/nodes"

// This file defines the messages of a transaction.

// DefaultTimeout is how long a transaction may take by default, in ns (twopc-timeout).
const DefaultTimeout = int64(30e9)

// NoNode stands in the place of a node-id where no particular node is meant.
const NoNode = -1

// Kind is the type of a message.
type Kind uint8

// The kinds correspond to the packets P_TWOPC_PREPARE, P_TWOPC_COMMIT and so on.
const (
	Prepare Kind = iota
	Commit
	Abort
	Yes
	No
	Retry
	Later // Not a packet: the node's own vote is not known yet, and Decide will bring it.
)

var kindNames = [...]string{"prepare", "commit", "abort", "yes", "no", "retry", "later"}

func (k Kind) String() string { return kindNames[k] }

// ID names a transaction.
type ID struct {
	Initiator int
	TID       uint32 // A random number other than 0.
}

// Link says what a change does to the connection between initiator and target.
type Link uint8

// Changes of a connection.
const (
	Keeps Link = iota
	Connects
	Disconnects
)

// Change is what the nodes are to agree on. Mask and Value are state words from the initiator's point of
// view; Request decodes them.
type Change struct {
	Volume      uint16
	Target      int // NoNode if the change is about all nodes.
	Mask, Value uint32
	Link        Link
	Resize      Resize
}

// Message is what nodes send each other.
type Message struct {
	Kind
	ID
	Change Change    // Set in a prepare. A commit or an abort need not repeat it.
	Reach  nodes.Set // In a prepare, a commit or an abort: the nodes that have not got the message yet.

	Reachable nodes.Set // In a vote or a commit: the nodes that can be reached.
	Primaries nodes.Set
	Weak      nodes.Set // The nodes that do not get what a Primary writes.
	Size      uint64    // For a resize, in sectors: the available room in a vote, and the new size in a commit.
}

// Vote is a node's answer to a change that it has checked.
type Vote struct {
	Kind      // Yes, No, Retry or Later.
	Primaries nodes.Set
	Weak      nodes.Set
}
