package record

// This file detects a vote, a node's stored Paxos state, that was rolled back to an older copy, as by the snapshot of a
// machine (rule VoteCounter). Such a vote has forgotten promises and records that other nodes rely on, but still has
// the identity under which it made them. Each vote therefore has a counter. A node reports the counter only after it
// has stored it, and the peers store the highest value that they have heard. A node that reports less than a peer has
// seen treats its vote as lost, and takes a new identity.

// Counter is the highest count that has been seen of a vote. The zero Counter means that none has.
type Counter struct {
	Identity Identity
	Count    uint64
}

// Counts says which counts a vote has had. The first count after a start leaps ahead, so that a vote which goes on
// counting after a rollback does not reach its lost counts again.
type Counts struct {
	Latest           uint64
	LeapFrom, LeapTo uint64 // The last leap has left out the counts between these two.
}

// minLeap exceeds the number of ticks in any daemon's lifetime.
const minLeap = 1 << 32

// lack reports whether the vote has never had a count that a peer has seen.
func (c Counts) lack(seen uint64) bool {
	return seen > c.Latest || c.LeapFrom < seen && seen < c.LeapTo
}

// Counters is what a node keeps on stable storage for rule VoteCounter. It is stored apart from the vote, so no record
// waits for it.
type Counters struct {
	Own OwnCounter

	Seen [maxNodes]Counter // The highest counter that each peer has reported.
}

// OwnCounter is the counter of the node's own vote, with what that vote had on stable storage at the last increment.
type OwnCounter struct {
	Identity Identity
	Counts
	StoredPromise Term
	StoredRecord  Position
}

// LoadCounters gives a node that has just been started its stored counters. A vote that is older than the counters say
// was rolled back without them, and counts as lost.
func (n *Node) LoadCounters(stored *Counters) {
	n.counters = *stored
	own, vote := &stored.Own, &n.vote
	if own.Identity == vote.Identity && (vote.Promised < own.StoredPromise || vote.Record.Exists() && vote.Record.before(own.StoredRecord)) {
		n.giveUpVote()
	}
}

// Counters returns the counters as they are to be stored. If countsUp is true and the volume has a record, the counter
// of our own vote is incremented. Peers get the new value only after CounterStored.
func (n *Node) Counters(countsUp bool) Counters {
	c, stable := n.counters, &n.store.stable
	if countsUp && n.InForce() {
		next := n.countsOf(stable.identity)
		if n.hasCounted {
			next.Latest++
		} else {
			to := next.Latest + minLeap + mix(n.seed)%minLeap
			next = Counts{Latest: to, LeapFrom: next.Latest, LeapTo: to}
		}
		c.Own = OwnCounter{stable.identity, next, stable.promised, stable.position}
	}
	return c
}

// CounterStored notes that the result of Counters is on stable storage.
func (n *Node) CounterStored(own OwnCounter) {
	n.hasCounted = n.hasCounted || own != n.counters.Own
	n.counters.Own = own
}

// HasUncountedVote reports whether the stored vote has changed since its counter was last incremented.
func (n *Node) HasUncountedVote() bool {
	own, stable := &n.counters.Own, &n.store.stable
	return n.InForce() && (own.Identity != stable.identity || own.StoredPromise != stable.promised || own.StoredRecord != stable.position)
}

// Seen returns the highest counter that a peer has reported.
func (n *Node) Seen(peer int) Counter { return n.counters.Seen[peer] }

// countsOf returns the stored counts of our vote with the given identity.
func (n *Node) countsOf(id Identity) Counts {
	if n.counters.Own.Identity != id {
		return Counts{}
	}
	return n.counters.Own.Counts
}

// compareCounters compares the counters in a report with ours. It reports whether the peer's vote was rolled back.
func (n *Node) compareCounters(peer int, r *Report) (isRolledBack bool) {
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

// lists reports whether the record names the vote with the given identity, as a voter or as a stand-in (standin.go).
func (r *Record) lists(node int, id Identity) bool {
	return id != 0 && (r.Identities[node] == id || r.StandIn.Identity == id)
}

// giveUpVote makes our vote count as lost, because it was rolled back. The node keeps what it knows of the record. It
// gives up its term, because it may have proposed records in that term which it has forgotten.
func (n *Node) giveUpVote() {
	n.takeNewIdentity()
	n.stopBeside()
}
