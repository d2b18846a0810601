package witness

import (
	"math"

	"github.com/urbd/urbd/internal/witness/link"
)

// This file decides which servers a resource has. A key does not prove that: a server that was replaced still has its key,
// and a configuration in which it is a member.
//
// A server has left when the other servers have taken it out of their configuration and out of the record. Either alone is
// too little. A server names no peer while its connection is made anew, and one that has lost its vote is no voter for a while.
//
// All sets have a bit for each node-id.

// voters returns the nodes that have a vote. Before the stored votes are read, that may be any node.
func (r *resource) voters() uint32 {
	if r.voter == nil {
		return math.MaxUint32
	}
	return r.voter.core.Voters()
}

// linkedClaims returns the servers that each server with a link names.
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

// namedIn returns the servers that some claims name. The claim of a server does not count if it has no vote, and a server
// that it names itself does not name it.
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

// dropLeavers takes out the servers that have left with a change of the record.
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
