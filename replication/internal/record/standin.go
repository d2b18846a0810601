package record

import "github.com/urbd/urbd/replication/internal/nodes"

// This file implements rule StandIn. The voters, whose majority a record needs, change by one node at a time. A change
// between three voters and one therefore passes through a record with two voters, whose majority needs both. If one of
// them failed at that moment, the volume would be worse off than before. So the third node stands in for one of the
// two: a majority then consists of the voter that will be, or was, the only one, and either of the other two nodes.

// StandIn is a node that is no voter, and counts in the place of one of two voters. The zero value names none.
type StandIn struct {
	Node, For uint8
	Identity  Identity
}

func (s *StandIn) exists() bool { return s.Identity != 0 }

// standsIn returns the voter of r for which one of the given nodes stands in, as a set.
func (n *Node) standsIn(r *Record, set nodes.Set) nodes.Set {
	s := &r.StandIn
	return nodes.Of(int(s.For)).If(s.exists() && set.Has(int(s.Node)) && n.identity(int(s.Node)) == s.Identity)
}

// mayFollowStandIn reports whether a node may be added to the voters of the newest record, or removed from them, without a
// record in between that only drops the stand-in. Each majority after the change has to share a node with both
// majorities before it.
func (n *Node) mayFollowStandIn(node int) bool {
	s := &n.newest.StandIn
	return !s.exists() || node == int(s.For) || n.standsIn(&n.newest, nodes.Of(node)) != 0 || !n.obeys(ruleStandIn)
}

// standInAfter returns the stand-in for a record that adds a node to the voters of the newest one, or removes it.
func (n *Node) standInAfter(node int, f *Facts) StandIn {
	before := &n.newest
	voters := before.Voters ^ nodes.Of(node)
	if count(voters) != 2 {
		return StandIn{}
	}
	if voters.Has(node) {
		others := (f.Disks | f.TieBreakers) &^ f.Spare &^ voters & n.working(f.Members) & (n.owner.promised | nodes.Of(n.self))
		if others == 0 {
			return StandIn{}
		}
		return StandIn{Node: uint8(lowest(others)), For: uint8(node), Identity: n.identity(lowest(others))}
	}
	stays := voters & f.Disks
	if stays.Has(n.self) {
		stays = nodes.Of(n.self)
	}
	if count(stays) != 1 || !f.Disks.Has(node) || n.Lost(f.Members).Has(node) {
		return StandIn{}
	}
	return StandIn{Node: uint8(node), For: uint8(lowest(voters &^ stays)), Identity: before.Identities[node]}
}

// A stand-in is stored and sent in the identities of the first five nodes that are no voters, together with the record's
// position. A vote that release 0.3 has stored may have those words in a later record, where the position
// shows that they no longer count.

// packedStandIn returns the five words of the record's stand-in.
func (r *Record) packedStandIn() [5]Identity {
	s := &r.StandIn
	return [...]Identity{s.Identity, Identity(s.Node)<<8 | Identity(s.For), Identity(r.Term >> 32), Identity(r.Term), Identity(r.Number)}
}

// codeIdentities encodes or decodes the identities of the voters, and the stand-in between them. The other fields must
// have been coded before.
func (r *Record) codeIdentities(c *coder) {
	var words [maxNodes]Identity
	if r.StandIn.exists() {
		packed := r.packedStandIn()
		copy(words[:], packed[:])
	}
	rest := words[:]
	for node := range r.Identities {
		word := &r.Identities[node]
		if !r.Voters.Has(node) {
			word, rest = &rest[0], rest[1:]
		}
		c.u32((*uint32)(word))
	}
	if !c.reads {
		return
	}
	r.StandIn = StandIn{Node: uint8(words[1] >> 8), For: uint8(words[1]), Identity: words[0]}
	if !r.StandIn.exists() || r.packedStandIn() != [5]Identity(words[:]) {
		r.StandIn = StandIn{}
	}
}
