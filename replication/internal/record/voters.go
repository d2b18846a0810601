package record

import "github.com/urbd/urbd/replication/internal/nodes"

// This file chooses the voters, whose majority a record needs. They are the nodes that are meant to have a disk, and
// one diskless tie-breaker if the number of those is even. The owner of the term calls changeVoters when it has no
// other change to propose. Any choice is safe, as long as one voter changes at a time, because the old and the new
// majorities then overlap (rule OneVoterChange).

// firstVoters returns the voters of a first record.
func firstVoters(f *Facts) nodes.Set {
	if count(f.Disks)%2 == 0 && f.TieBreakers != 0 {
		return f.Disks | nodes.Of(lowest(f.TieBreakers))
	}
	return f.Disks
}

// enrol makes connected nodes voters of a record, under their present identities.
func (n *Node) enrol(r *Record, set nodes.Set) {
	r.Voters |= set
	for rest := set; rest != 0; rest &= rest - 1 {
		r.Identities[lowest(rest)] = n.identity(lowest(rest))
	}
}

// voterToChange returns the node that is to become a voter next, or to cease to be one. It skips a change after which
// the connected voters would be no majority.
func (n *Node) voterToChange(f *Facts) (node int, due bool) {
	voters, here := n.newest.Voters, n.working(f.Members)
	present := n.votesIn(&n.newest, here)
	ties, candidates := voters&^f.Disks, f.TieBreakers&here&^f.Spare&^voters
	needsTie := count(voters&f.Disks)%2 == 0

	var replaceable, wanted nodes.Set
	switch {
	case !needsTie || count(ties) > 1:
		replaceable = ties
	case ties == 0:
		wanted = candidates
	case candidates != 0:
		replaceable = ties &^ present
	}
	if f.Wish == Maintain {
		// We do not drop ourselves. The next node to maintain the voters may have another configuration and add us
		// again, and the changes would never end.
		replaceable &^= nodes.Of(n.self)
	}
	if absent := replaceable &^ present; absent != 0 {
		replaceable = absent
	}
	for _, set := range [...]nodes.Set{
		f.Disks & here &^ f.Spare &^ voters, // A disk is new, or has come back.
		voters & here &^ present,            // A voter has lost its vote. It is added again afterwards.
		voters & f.Spare &^ present,
		voters & f.Spare,
		replaceable,
		wanted,
	} {
		for ; set != 0; set &= set - 1 {
			changed := nodes.Of(lowest(set))
			if !n.mayFollowStandIn(lowest(set)) && present != voters {
				continue
			}
			if after := voters ^ changed; IsMajority(present|changed&^voters, after) && !n.costsPartnerItsMajority(after, f.Members) {
				return lowest(set), true
			}
		}
	}
	return 0, false
}

// changeVoters adds one voter to r or removes one, and reports whether it has done so.
func (n *Node) changeVoters(r *Record, f *Facts) bool {
	node, due := n.voterToChange(f)
	switch {
	case !n.obeys(ruleOneVoterChange) && r.Voters&f.Spare != 0:
		r.Voters, r.StandIn = r.Voters&^f.Spare, StandIn{}
	case !due:
		return false
	case !n.mayFollowStandIn(node):
		r.StandIn = StandIn{}
	case r.Voters.Has(node):
		r.Voters, r.Identities[node], r.StandIn = r.Voters&^nodes.Of(node), 0, n.standInAfter(node, f)
	case node == n.self || n.owner.promised.Has(node): // Its identity is on stable storage.
		n.enrol(r, nodes.Of(node))
		r.StandIn = n.standInAfter(node, f)
	default:
		return false
	}
	return true
}
