// Package record decides who may be the Primary of a volume, and in which data generation it may answer writes. The
// nodes agree on that in a record, by the rules of Paxos. docs/internals/protocol.md explains the rules, and the code
// cites them by name.
//
// A term is a Paxos ballot, and its owner is the proposer. A vote is an acceptor's stored state: the term that it has
// promised, and the record that it has accepted. A record counts when it is committed, which means that a majority of
// its voters have stored it.
//
// The package is pure. A Node is a comparable value, and is changed only by its methods. The caller carries reports
// between the nodes, stores votes, and supplies the time.
//
// A record names a generation, and not a set of disks. A disk already stores its generation, so it needs no second mark
// of being current, and the meta data stay DRBD's. A generation is agreed on before any disk takes it, so no data ever
// have to be discarded.
//
// A record ends only by an administrator's act. No node can tell a disk that is gone from one that is unreachable, so
// the lack of a current disk or of votes leads to a refusal, and not to a repair.
package record

import (
	"cmp"
	"fmt"
	"math/bits"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// maxNodes is how many node-ids there are.
const maxNodes = 32

// Nobody is the Primary of a record that was made without one.
const Nobody = maxNodes

// Identity names a node's vote. A node that loses its vote takes a new identity (rule VoterIdentity). It is never 0.
type Identity uint32

// Term is a period in which one node, its owner, may propose records. It consists of a count, 24 bits of
// the owner's identity, and the owner's node-id, so no two owners ever use the same term.
type Term uint64

const (
	nodeBits  = 5
	countFrom = nodeBits + 24
)

// after returns the term that a node takes when t is the highest one it knows.
func (t Term) after(node int, id Identity) Term {
	return (t>>countFrom+1)<<countFrom | Term(id)<<nodeBits&(1<<countFrom-1) | Term(node)
}

// Owner returns the node-id of the term's owner.
func (t Term) Owner() int { return int(t % maxNodes) }

func (t Term) String() string { return fmt.Sprintf("%d.%d", t>>countFrom, t.Owner()) }

// Position orders records: by term, and then by their number within the term (rule MajorityCommit).
type Position struct {
	Term   Term
	Number uint32
}

func (p Position) before(o Position) bool {
	return cmp.Or(cmp.Compare(p.Term, o.Term), cmp.Compare(p.Number, o.Number)) < 0
}

// Record is what the nodes of a volume agree on. The zero Record stands for none.
type Record struct {
	Incarnation uint64 // A random ID that the first record gets, and all its successors keep.
	Position
	Primary uint8  // The node that was promoted last, or Nobody.
	Gen     uint64 // A disk of this generation has every answered write.
	Next    uint64 // The generation that may be begun after Gen, or 0. No write is answered in it yet.

	Voters     nodes.Set
	Identities [maxNodes]Identity // They are 0 for nodes that are no voters.
	StandIn    StandIn

	Pairing Pairing
	Second  uint8 // The second Primary. It is 0 if Pairing is Alone.
}

// Exists reports whether r is a record, and not the zero value.
func (r *Record) Exists() bool { return r.Incarnation != 0 }

// Names reports whether gen is one of the record's two generations.
func (r *Record) Names(gen uint64) bool { return gen != 0 && (gen == r.Gen || gen == r.Next) }

func (r *Record) String() string {
	if !r.Exists() {
		return "no record"
	}
	text := fmt.Sprintf("record %v/%d primary %d gen %04X next %04X voters %b", r.Term, r.Number, r.Primary, r.Gen>>48, r.Next>>48, r.Voters)
	if s := &r.StandIn; s.exists() {
		text += fmt.Sprintf(" %d for %d", s.Node, s.For)
	}
	switch r.Pairing {
	case Together:
		text += fmt.Sprintf(" beside %d", r.Second)
	case Apart:
		text += fmt.Sprintf(" without %d", r.Second)
	}
	return text
}

// Vote is what a node keeps on stable storage.
type Vote struct {
	Identity Identity
	Promised Term   // The node accepts no record of a lower term.
	Ended    uint64 // The last incarnation of the record that the node knows to have ended.
	Record   Record // The last record that it has accepted.
	Disk     Disk   // What the node remembers of its disk in this incarnation of the record.
}

func count(set nodes.Set) int { return bits.OnesCount64(uint64(set)) }

func lowest(set nodes.Set) int { return bits.TrailingZeros64(uint64(set)) }

// IsMajority reports whether set has more than half of the nodes of another set.
func IsMajority(set, of nodes.Set) bool { return 2*count(set&of) > count(of) }

// with returns set with or without the given node.
func with(set nodes.Set, node int, in bool) nodes.Set {
	if in {
		return set | nodes.Of(node)
	}
	return set &^ nodes.Of(node)
}

// mix spreads the bits of x (the finaliser of splitmix64).
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
