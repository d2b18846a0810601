package witness

import (
	"math"

	"github.com/urbd/urbd/internal/witness/link"
)

// This file decides which servers belong to a resource at the witness. A key does not prove membership: a server that
// was replaced still has its key, and a configuration in which it is a member.
//
// Each connected server claims a set of members in its description of the resource. The record, which the nodes agree
// on by a majority, lists the voters. A server has left when the others have removed it from both. Neither is enough
// alone: a server names no peer while its connection is being recreated, and a server that has lost its vote is not a
// voter for a while.
//
// All sets have a bit for each node-id.

// voters returns the nodes that have a vote. Before the stored votes are read, that may be any node.
func (r *resource) voters() uint32 {
	if r.voter == nil {
		return math.MaxUint32
	}
	return r.voter.core.Voters()
}

// linkedClaims returns, for each server with a link, the set of servers that its description names.
func (r *resource) linkedClaims() map[uint8]uint32 {
	claims := map[uint8]uint32{}
	if r.voter != nil {
		for node, p := range r.voter.peers {
			if p.session != nil {
				claims[node] = p.session.desc.Servers
			}
		}
	}
	return claims
}

// namedIn returns the union of the claims. It ignores the claim of a server that is no voter, if one of the servers
// that it names does not name it in return.
func (r *resource) namedIn(claims map[uint8]uint32) (named uint32) {
	voters := r.voters()
	for node, names := range claims {
		isDisowned := false
		for other, theirs := range claims {
			isDisowned = isDisowned || names&(1<<other) != 0 && theirs&(1<<node) == 0
		}
		if !isDisowned || voters&(1<<node) != 0 {
			named |= names
		}
	}
	return named
}

// serversWith returns the servers that are named once a server has given its description. It refuses a server that has left,
// or that no member has named yet.
func (r *resource) serversWith(node uint8, desc *link.Resource) (named uint32, _ error) {
	claims := r.linkedClaims()
	_, isRegistered := r.stored.Servers[node]
	isKnown := isRegistered || len(r.stored.Servers) == 0 || r.namedIn(claims)&(1<<node) != 0
	claims[node] = desc.Servers
	if named = r.namedIn(claims); !isKnown || named&(1<<node) == 0 {
		return 0, link.ErrNoMember
	}
	return named, nil
}

// registered returns the servers of the next registration: those that are named, and those that still have a vote.
func (r *resource) registered(named uint32) map[uint8]server {
	next, kept := map[uint8]server{}, named|r.voters()
	for node := range uint8(32) {
		if s, has := r.stored.Servers[node]; named&(1<<node) != 0 || has && kept&(1<<node) != 0 {
			next[node] = s
		}
	}
	return next
}

// dropLeavers removes the servers that a change of the record has removed.
func (r *resource) dropLeavers() {
	claims := r.linkedClaims()
	named := r.namedIn(claims)
	if len(r.registered(named)) >= len(r.stored.Servers) {
		return
	}
	for node := range claims {
		if c := r.voter.sessionOf(node); named&(1<<node) != 0 {
			_ = r.follow(c, c.desc) // It has been followed before. After a failure of the disk, the next description tries again.
			return
		}
	}
}
