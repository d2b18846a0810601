package record

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// This file has the only message of the Paxos agreement on a volume's record. A Report carries the sender's whole
// state, and so serves as prepare, promise, accept and accepted at once. The core sends what ReportTo returns as the
// packet P_VOTE, and passes what it receives to Hear. A Report is unrelated to the status report of package peerreport,
// which describes a disk.

// Report is the only message. A node sends it to a peer whenever some of it has changed. Each report
// replaces the one before it, so a receiver may skip reports.
type Report struct {
	Identity      Identity
	Promised      Term     // The sender's promise, which may not be stable yet.
	StoredPromise Term     // The promise that is on its stable storage.
	StoredRecord  Position // The record that is on its stable storage.
	Ended         uint64
	Newest        Record

	Claims Term // The term that the sender owns, asks for or works in, or 0.
	Serves bool // The sender is Primary, or about to be.
	Loyal  bool // The sender has promised the receiver's term, and promises no other node one (rule Loyalty).
	Free   bool // The sender would promise the receiver a new term.
	Broken bool // The sender cannot store its vote.

	StartsOver bool // The sender's disk was rolled back, and all disks that it remembers are attached in its generation.

	Ask   uint32 // The number of the lease that the sender asks for, or 0.
	Grant uint32 // The number of the receiver's lease that the sender has granted, or 0.

	Mesh nodes.Set // The nodes in the sender's configuration, or 0 if its options allow no record.

	// The remaining fields are about two Primaries.
	Stays    bool // The sender is Primary, or was so until its daemon was replaced, and has not been replaced.
	Joins    bool // It wants to work in the receiver's term.
	IsSecond bool // It works in the term of another node.
	Counts   bool // It has proposed Newest, and that record is committed.
	Consent  Consent

	// These are about votes that were rolled back (rule VoteCounter).
	VoteCounts Counts  // The stored counts of the sender's vote.
	Seen       Counter // The highest counter that the sender has heard from the receiver.
	Ticks      uint32  // It changes while the sender's volume is written. The caller sets it, and no rule reads it.
}

func (r Report) String() string {
	return fmt.Sprintf("promised %v kept %v has %v/%d claims %v serves %v loyal %v free %v ask %d grant %d ended %04X %v",
		r.Promised, r.StoredPromise, r.StoredRecord.Term, r.StoredRecord.Number, r.Claims, r.Serves, r.Loyal, r.Free, r.Ask, r.Grant, r.Ended>>48, &r.Newest)
}

// ReportTo returns what a peer is to know.
func (n *Node) ReportTo(peer int) Report {
	r := Report{Identity: n.vote.Identity, Promised: n.vote.Promised, StoredPromise: n.store.stable.promised, StoredRecord: n.store.stable.position,
		Ended: n.vote.Ended, Newest: n.newest, Claims: n.term(), Serves: n.serves(), Loyal: n.isLoyalTo(peer),
		Free: n.mayPromise(peer), Broken: n.store.broken, StartsOver: n.disk.startsOver, Ask: n.lease.ask,
		Stays: n.stays(), Joins: n.joins(peer), IsSecond: n.pair.beside != 0,
		VoteCounts: n.countsOf(n.vote.Identity), Seen: n.counters.Seen[peer]}
	if g := n.grantOf(peer); r.Loyal && g != nil {
		r.Grant = g.number
	}
	if o := &n.owner; n.partner().Has(peer) {
		r.Counts, r.Consent = o.claim == n.newest.Term && o.counted.is && o.counted.number == n.newest.Number, n.pair.ours
	}
	if n.allowsRecord {
		r.Mesh = n.mesh
	}
	return r
}

// Hear takes a peer's report.
func (n *Node) Hear(peer int, r *Report) {
	p, o := &n.peers, &n.owner
	p.heard |= nodes.Of(peer)
	p.identities[peer], p.claims[peer], p.asks[peer], p.meshes[peer] = r.Identity, r.Claims, r.Ask, uint32(r.Mesh)
	p.serve, p.free, p.broken = with(p.serve, peer, r.Serves), with(p.free, peer, r.Free), with(p.broken, peer, r.Broken)
	p.startOver, p.incarnations[peer] = with(p.startOver, peer, r.StartsOver), r.Newest.Incarnation
	n.highest = max(n.highest, r.Promised, r.Newest.Term)
	n.adoptNewer(r)
	n.hearPair(peer, r)
	if n.compareCounters(peer, r) {
		// The peer takes a new identity when it hears our report. Until then it neither counts nor becomes a voter.
		p.identities[peer], p.broken = 0, p.broken|nodes.Of(peer)
	}

	promised := n.term() != 0 && r.Promised == n.term()
	o.promised = with(o.promised, peer, promised && r.StoredPromise == o.claim)
	o.accepted = with(o.accepted, peer, o.proposes && r.StoredRecord == n.newest.Position)
	o.loyal = with(o.loyal, peer, promised && r.Loyal)
	n.lease.grants = with(n.lease.grants, peer, promised && r.Grant != 0 && r.Grant == n.lease.ask)
	if g := n.grantOf(peer); !r.Serves && g != nil {
		g.until = 0 // The peer has given the lease back (rule ReadLease).
	}
}

// IsNews reports whether a report has anything that we do not know: a later record or term, the end of our record, or a
// count that our vote has lost.
func (n *Node) IsNews(r *Report) bool {
	theirs := &r.Newest
	if !n.InForce() {
		return theirs.Exists() && theirs.Incarnation != n.vote.Ended
	}
	isLater := theirs.Incarnation == n.newest.Incarnation && n.newest.before(theirs.Position) || max(r.Promised, theirs.Term) > n.highest
	isOurCount := r.Seen.Identity == n.vote.Identity
	return isLater || r.Ended == n.newest.Incarnation || isOurCount && n.countsOf(n.vote.Identity).lack(r.Seen.Count)
}

// adoptNewer adopts a higher record from a report, or the end of our record's incarnation (rules MajorityCommit and
// EndOfRecord).
func (n *Node) adoptNewer(r *Report) {
	theirs := &r.Newest
	switch {
	case n.InForce() && r.Ended == n.newest.Incarnation:
		n.End()
	case n.InForce() && theirs.Exists() && theirs.Incarnation != n.newest.Incarnation && theirs.Incarnation != n.vote.Ended:
		if r.Serves && r.Stays && !n.serves() { // A mere candidate may have the left-over vote itself.
			n.DropLeftOverVote()
		}
	}
	isOurs := !n.InForce() || theirs.Incarnation == n.newest.Incarnation
	if theirs.Exists() && theirs.Incarnation != n.vote.Ended && isOurs && n.newest.before(theirs.Position) {
		n.setNewest(theirs)
		n.pair.ours = Consent{} // Our consent referred to the previous record.
	}
}

// DropLeftOverVote forgets a vote that is left over from an earlier resource of this name. It counts as lost.
func (n *Node) DropLeftOverVote() {
	n.dropIncarnation()
	n.takeNewIdentity()
}

// Lose forgets what a peer has reported, because the connection to it has ended.
func (n *Node) Lose(peer int) {
	p, o, others := &n.peers, &n.owner, ^nodes.Of(peer)
	for _, set := range [...]*nodes.Set{&p.heard, &p.serve, &p.free, &p.broken, &p.startOver, &o.promised, &o.accepted, &o.loyal, &n.lease.grants} {
		*set &= others
	}
	p.identities[peer], p.claims[peer], p.asks[peer], p.meshes[peer], p.incarnations[peer] = 0, 0, 0, 0, 0
	n.losePair(peer)
}

// Heard returns the peers that have reported on their present connection.
func (n *Node) Heard() nodes.Set { return n.peers.heard }
