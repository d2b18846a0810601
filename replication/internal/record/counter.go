package record

// This file finds out a vote that was set back to an older copy, as by the snapshot of a machine (rule 42). Such a vote
// has forgotten promises and records that other nodes rely on, and still has the identity under which it made them.
//
// So a vote has a counter. A node tells the counter only when it is stored, and the peers store the highest one that
// they have heard. A node that shows less than a peer has seen has lost its vote (rule 10).

// Counter is how often a vote has been counted up. The zero Counter says nothing.
type Counter struct {
	Identity Identity
	Count    uint32
}

// isBehind reports whether both counters are of the same vote, and c is the earlier one.
func (c Counter) isBehind(o Counter) bool { return c.Identity == o.Identity && c.Count < o.Count }

// Counters is what a node keeps on stable storage for rule 42. It is stored apart from the vote, so no record waits
// for it, and an older urbd leaves it as it is.
type Counters struct {
	Own OwnCounter

	Seen [maxNodes]Counter // The highest counter that each peer has told.
}

// OwnCounter is the counter of the node's own vote, with what that vote had on stable storage when it was counted up.
type OwnCounter struct {
	Counter
	Kept Term
	Has  Position
}

// Recall gives a node that has just been started its stored counters. A vote that is older than they say was set back
// without them, and is lost.
func (n *Node) Recall(stored *Counters) {
	n.counters = *stored
	own, vote := &stored.Own, &n.vote
	if own.Identity == vote.Identity && (vote.Promised < own.Kept || vote.Record.Exists() && vote.Record.before(own.Has)) {
		n.giveUpVote()
	}
}

// Counters returns the counters as they are to be stored. If countsUp is true and the volume has a record, they have the
// next counter of our own vote. That one is told only after CounterStored.
func (n *Node) Counters(countsUp bool) Counters {
	c, stable := n.counters, &n.store.stable
	if countsUp && n.InForce() {
		c.Own = OwnCounter{Counter{stable.identity, n.countOf(stable.identity) + 1}, stable.promised, stable.position}
	}
	return c
}

// CounterStored takes the news that the result of Counters is on stable storage.
func (n *Node) CounterStored(own OwnCounter) { n.counters.Own = own }

// HasUncountedVote reports whether the stored vote has changed since it was last counted up.
func (n *Node) HasUncountedVote() bool {
	own, stable := &n.counters.Own, &n.store.stable
	return n.InForce() && (own.Identity != stable.identity || own.Kept != stable.promised || own.Has != stable.position)
}

// Seen returns the highest counter that a peer has told.
func (n *Node) Seen(peer int) Counter { return n.counters.Seen[peer] }

// countOf returns the stored count of our vote with the given identity.
func (n *Node) countOf(id Identity) uint32 {
	if n.counters.Own.Identity != id {
		return 0
	}
	return n.counters.Own.Count
}

// compareCounters holds the counters in a report against ours. It reports whether the peer's vote was set back.
func (n *Node) compareCounters(peer int, r *Report) (isSetBack bool) {
	if !r.HasCounters {
		return false
	}
	if (Counter{n.vote.Identity, n.countOf(n.vote.Identity)}).isBehind(r.Seen) && n.obeys(ruleCounter) {
		n.giveUpVote()
	}
	theirs, seen := Counter{r.Identity, r.Count}, &n.counters.Seen[peer]
	switch {
	case theirs.isBehind(*seen):
		return n.obeys(ruleCounter)
	case theirs.Count == 0:
	case theirs.Identity == seen.Identity || !n.newest.lists(peer, seen.Identity):
		// An earlier vote is remembered while the record lists it, because the same copy may be restored again.
		*seen = theirs
	}
	return false
}

// lists reports whether the vote with the given identity counts in the record, as a voter or as a stand-in.
func (r *Record) lists(node int, id Identity) bool {
	return id != 0 && (r.Identities[node] == id || r.StandIn.Identity == id)
}

// giveUpVote has a vote that was set back count as lost. The node keeps what it knows of the record. It gives up its
// term, because it may have proposed records in that term which it has forgotten.
func (n *Node) giveUpVote() {
	n.takeNewIdentity()
	n.stopBeside()
}
