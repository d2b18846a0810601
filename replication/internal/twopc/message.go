package twopc

import "github.com/urbd/urbd/replication/internal/nodes"

// Patience is how long a transaction may take, in ns (twopc-timeout).
const Patience = int64(30e9)

// NoNode stands for no target.
const NoNode = -1

// Kind is what a message is.
type Kind uint8

// Kinds: P_TWOPC_PREPARE and so on.
const (
	Prepare Kind = iota
	Commit
	Abort
	Yes
	No
	Retry
	Later // a vote that Decide brings
)

var kindNames = [...]string{"prepare", "commit", "abort", "yes", "no", "retry", "later"}

func (k Kind) String() string { return kindNames[k] }

// ID names a transaction.
type ID struct {
	Initiator int
	TID       uint32 // random, not 0
}

// Link says what a change does to the connection between initiator and target.
type Link uint8

// Changes of a connection.
const (
	Keeps Link = iota
	Connects
	Disconnects
)

// Change is what is to be agreed on. Mask and Value are state words as the initiator sees
// them; this package doesn't read them.
type Change struct {
	Volume      uint16
	Target      int // NoNode: all
	Mask, Value uint32
	Link        Link
	Resize      Resize
}

// Message is what nodes send each other.
type Message struct {
	Kind
	ID
	Change Change    // of a request; a commit or an abort need not repeat it
	Reach  nodes.Set // of a request: who has not got it yet

	Reachable nodes.Set // of an answer, and of a commit
	Primaries nodes.Set
	Weak      nodes.Set // nodes that lack what a Primary writes
	Size      uint64    // of a resize, in sectors: what there is room for in an answer, the new size in a commit
}

// Vote is what a node says of a change that it tried.
type Vote struct {
	Kind      // Yes, No, Retry or Later
	Primaries nodes.Set
	Weak      nodes.Set
}
