package record

// This file has the acceptor of Paxos, which every node is. It promises terms (ballots), accepts records, and keeps
// both in its Vote, which the caller writes to stable storage (ToStore, Stored). Unlike in plain Paxos, a node refuses
// a new term while it is loyal to a Primary, which means connected to the Primary whose term it has promised, and while
// a lease that it has granted is running (lease.go).

// summary has the fields of a Vote that show whether it has changed.
type summary struct {
	identity Identity
	promised Term
	ended    uint64
	position Position
	disk     Disk
}

func (v *Vote) summary() summary {
	return summary{v.Identity, v.Promised, v.Ended, v.Record.Position, v.Disk}
}

// store is the state of the node's stable storage. One write is under way at a time.
type store struct {
	stable  summary
	writing summary
	busy    bool
	broken  bool  // The last write has failed.
	retryAt int64 // When the next one may begin after a failure.
}

// retryAfter is how long a node waits before it tries again to store its vote, in nanoseconds.
const retryAfter = 1e9

// ToStore returns a vote that the caller must put on stable storage. The caller then calls Stored.
func (n *Node) ToStore(now int64) (vote *Vote, due bool) {
	s := &n.store
	if now >= s.retryAt {
		s.retryAt = 0
	}
	if s.busy || s.retryAt != 0 || n.vote.summary() == s.stable {
		return nil, false
	}
	s.busy, s.writing = true, n.vote.summary()
	return &n.vote, true
}

// Stored takes the result of the write that ToStore has asked for.
func (n *Node) Stored(ok bool, now int64) {
	s := &n.store
	if ok {
		s.stable = s.writing
	} else {
		s.retryAt = now + retryAfter
	}
	s.busy, s.writing, s.broken = false, summary{}, !ok
}

// Storing reports whether a write of the vote is under way.
func (n *Node) Storing() bool { return n.store.busy }

// Broken reports whether the last attempt to store the vote has failed.
func (n *Node) Broken() bool { return n.store.broken }

// answerClaims accepts the newest record and promises the highest term, as far as the rules allow.
func (n *Node) answerClaims() {
	isNews := n.vote.Record.before(n.newest.Position)
	if isNews && n.mayAccept(n.newest.Term) {
		n.promise(n.newest.Term)
		n.vote.Record = n.newest
	}
	for rest := n.peers.heard; rest != 0; rest &= rest - 1 {
		if peer := lowest(rest); n.mayPromise(peer) && !n.pair.second.Has(peer) {
			n.promise(n.peers.claims[peer])
		}
	}
}

// mayAccept reports whether we may accept a record of the term t (rule TermPromise). A lease does not prevent that,
// because the record's owner has won its election already.
func (n *Node) mayAccept(t Term) bool {
	if t > n.vote.Promised && n.isBoundToSecond() {
		return false
	}
	return (t >= n.vote.Promised || !n.obeys(ruleTermPromise)) && !n.isBoundAgainst(t.Owner())
}

func (n *Node) promise(t Term) {
	if t <= n.vote.Promised {
		return
	}
	if t.Owner() != n.vote.Promised.Owner() {
		n.lease.toOwner.until = 0
	}
	n.vote.Promised, n.highest = t, max(n.highest, t)
	n.lease.toOwner.number, n.lease.toSecond = 0, grant{}
}

// mayPromise reports whether the given node could have a new term from us (rules Loyalty, ReadLease, SecondLoyalty,
// SecondLease and OldVote).
func (n *Node) mayPromise(node int) bool {
	if n.abstains() || n.isBoundToSecond() || n.lease.toSecond.until != 0 && n.obeys(ruleSecondLease) {
		return false
	}
	leased := n.lease.toOwner.until != 0 && n.vote.Promised.Owner() != node
	return !n.isBoundAgainst(node) && !(leased && n.obeys(ruleReadLease))
}

// isBoundAgainst reports whether we follow a Primary other than the given node (rule Loyalty).
func (n *Node) isBoundAgainst(node int) bool {
	if n.owner.serves {
		return node != n.self
	}
	owner := n.loyalOwner()
	return owner != Nobody && owner != node && n.obeys(ruleLoyalty)
}

// loyalOwner returns the owner of the term that we have promised, if that node is connected and Primary. Otherwise it
// returns Nobody. It also returns Nobody if the owner has become the second Primary, because that node has given up its
// term and needs us to follow its partner (rule Loyalty).
func (n *Node) loyalOwner() int {
	if owner := n.vote.Promised.Owner(); n.vote.Promised != 0 && (n.peers.serve &^ n.pair.second).Has(owner) {
		return owner
	}
	return Nobody
}

// Follows reports whether the peer is a Primary that keeps us from promising another node a term (rules Loyalty and
// SecondLoyalty).
func (n *Node) Follows(peer int) bool {
	return n.loyalOwner() == peer || n.loyalSecond() == peer
}

// isLoyalTo reports whether the peer is a Primary that works in the term which we have promised.
func (n *Node) isLoyalTo(peer int) bool {
	return n.peers.serve.Has(peer) && n.vote.Promised != 0 && n.peers.claims[peer] == n.vote.Promised
}
