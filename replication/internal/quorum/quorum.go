// Package quorum decides whether a node may go on without the nodes that it cannot reach. Of all partitions
// of a cluster, at most one may.
package quorum

// Rule says how many of the nodes with disks have to be present. A positive Rule is that number.
type Rule int

// The rules that are not a plain number.
const (
	Off      Rule = 0
	Majority Rule = -1
	All      Rule = -2
)

// at returns how many of n voters the rule requires.
func (r Rule) at(n int) int {
	switch r {
	case Majority:
		return n/2 + 1
	case All:
		return n
	}
	return int(r)
}

// Vote is how a node is counted.
type Vote uint8

// There is one vote for this node, and one for every other node that the meta data know.
const (
	None            Vote = iota
	UpToDate             // The node is present and has UpToDate data.
	Present              // The node is present, but its data are not UpToDate.
	Outdated             // The node is absent, and knows that its data are old.
	Quorumless           // The node is absent, and had lost quorum before we did.
	Unknown              // The node is absent, and may go on without us.
	Diskless             // The node is present, and is meant to have no disk.
	MissingDiskless      // The node is absent, and is meant to have no disk.
	Quorate              // The node is present and has quorum. This vote is for a counting node that has no disk of its own.
	votes
)

// Conf holds the options quorum and quorum-minimum-redundancy.
type Conf struct{ Quorum, Redundancy Rule }

// Have reports whether a node has quorum. had says whether the node had quorum until now. Only then can
// diskless nodes break a tie in its favour.
func Have(conf Conf, all []Vote, had bool) bool {
	if conf.Quorum == Off {
		return true
	}
	var n [votes]int
	for _, v := range all {
		n[v]++
	}
	here := n[UpToDate] + n[Present]
	away := n[Outdated] + n[Quorumless] + n[Unknown]
	if away >= conf.Quorum.at(away+here) { // The absent nodes might have quorum among themselves.
		n[Unknown] += n[Quorumless]
	}
	voters := here
	if n[Unknown] > 0 {
		voters += away
	}
	need := conf.Quorum.at(voters)
	switch {
	case n[Quorate] > 0:
		return true
	case here >= need:
		return n[UpToDate] >= conf.Redundancy.at(voters)
	}
	tie := voters > 0 && voters%2 == 0 && here == need-1
	return tie && had && n[Diskless] >= Majority.at(n[Diskless]+n[MissingDiskless])
}

// TieHasCopies reports whether half of the disks meet the minimum redundancy, so that a tie-breaker can give them a
// quorum that they did not have. The rule Majority counts as met, because the tie-breaker is there to make that half a
// majority.
func TieHasCopies(conf Conf, all []Vote) bool {
	if conf.Redundancy == Majority || conf.Redundancy == All {
		return conf.Redundancy == Majority
	}
	return Copies(all) >= int(conf.Redundancy)
}

// Copies returns how many UpToDate disks are present.
func Copies(all []Vote) (n int) {
	for _, v := range all {
		if v == UpToDate {
			n++
		}
	}
	return n
}
