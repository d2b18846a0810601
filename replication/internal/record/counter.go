package record

// This file finds out a vote that was set back to an older copy, as by the snapshot of a machine (rule 42). Such a vote
// has forgotten promises and records that other nodes rely on, and still has the identity under which it made them.
//
// So a vote has a counter. A node tells the counter only when it is stored, and the peers store the highest one that
// they have heard. A node that shows less than a peer has seen has lost its vote (rule 10).

// Counter is how far a vote has been seen counted up. The zero Counter says nothing.
type Counter struct {
	Identity Identity
	Count    uint64
}

// Counts says which counts a vote has had. The first count after a start leaps ahead, so that a vote which is counted up
// after it was set back does not reach its lost counts again.
type Counts struct {
	Latest           uint64
	LeapFrom, LeapTo uint64 // The last leap has left out the counts between these two.
}

// leastLeap is more ticks than a daemon lives to see.
const leastLeap = 1 << 32

// lack reports whether a count that somebody has seen is none that the vote has had.
func (c Counts) lack(seen uint64) bool {
	return seen > c.Latest || c.LeapFrom < seen && seen < c.LeapTo
}

// Counters is what a node keeps on stable storage for rule 42. It is stored apart from the vote, so no record waits
// for it.
type Counters struct {
	Own OwnCounter

	Seen [maxNodes]Counter // The highest counter that each peer has told.
}

// OwnCounter is the counter of the node's own vote, with what that vote had on stable storage when it was counted up.
type OwnCounter struct {
	Identity Identity
	Counts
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
		next := n.countsOf(stable.identity)
		if n.hasCounted {
			next.Latest++
		} else {
			to := next.Latest + leastLeap + mix(n.seed)%leastLeap
			next = Counts{Latest: to, LeapFrom: next.Latest, LeapTo: to}
		}
		c.Own = OwnCounter{stable.identity, next, stable.promised, stable.position}
	}
	return c
}

// CounterStored takes the news that the result of Counters is on stable storage.
func (n *Node) CounterStored(own OwnCounter) {
	n.hasCounted = n.hasCounted || own != n.counters.Own
	n.counters.Own = own
}

// HasUncountedVote reports whether the stored vote has changed since it was last counted up.
func (n *Node) HasUncountedVote() bool {
	own, stable := &n.counters.Own, &n.store.stable
	return n.InForce() && (own.Identity != stable.identity || own.Kept != stable.promised || own.Has != stable.position)
}

// Seen returns the highest counter that a peer has told.
func (n *Node) Seen(peer int) Counter { return n.counters.Seen[peer] }

// countsOf returns the stored counts of our vote with the given identity.
func (n *Node) countsOf(id Identity) Counts {
	if n.counters.Own.Identity != id {
		return Counts{}
	}
	return n.counters.Own.Counts
}

// compareCounters holds the counters in a report against ours. It reports whether the peer's vote was set back.
func (n *Node) compareCounters(peer int, r *Report) (isSetBack bool) {
	if r.Seen.Identity == n.vote.Identity && n.countsOf(n.vote.Identity).lack(r.Seen.Count) && n.obeys(ruleVoteCounter) {
		n.giveUpVote()
	}
	theirs, seen := Counter{r.Identity, r.VoteCounts.Latest}, &n.counters.Seen[peer]
	switch {
	case theirs.Identity == seen.Identity && r.VoteCounts.lack(seen.Count):
		return n.obeys(ruleVoteCounter)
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
