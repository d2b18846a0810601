// Package forecast lets a tool apply the core's quorum calculation to a planned configuration.
package forecast

import "github.com/urbd/urbd/replication/internal/quorum"

// Node says how a node of the cluster is counted.
type Node = quorum.Vote

// These are the ways in which a node can be counted.
const (
	Ignored      = quorum.None            // It has no vote.
	UpToDate     = quorum.UpToDate        // It is connected and has good data.
	Present      = quorum.Present         // It is connected and is meant to have a disk.
	Excluded     = quorum.Outdated        // It has left in order, and knows that its data are old.
	Lost         = quorum.Unknown         // It is away, and may go on without the others.
	Client       = quorum.Diskless        // It is connected and is meant to have no disk.
	AbsentClient = quorum.MissingDiskless // It is away and is meant to have no disk.
)

// Rule is the value of the option quorum or quorum-minimum-redundancy: a number of nodes, or one of
// the constants.
type Rule = quorum.Rule

// Rules that are no number.
const (
	Off      = quorum.Off
	Majority = quorum.Majority
	All      = quorum.All
)

// KeepsQuorum reports whether a Primary that has quorum now would have it among these nodes, which
// include the Primary itself.
func KeepsQuorum(nodes []Node, needed, redundancy Rule) bool {
	return quorum.Have(quorum.Conf{Quorum: needed, Redundancy: redundancy}, nodes, true)
}
