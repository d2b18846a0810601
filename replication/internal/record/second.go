package record

import "github.com/urbd/urbd/replication/internal/nodes"

// This file lets two nodes be Primary at the same time, as in a live migration ("Two Primaries" in
// docs/internals/protocol.md). One of them, the owner, holds the term (the Paxos ballot) and proposes all records. The
// other, the second Primary, works in that term for as long as the two are connected. Each is the other's partner. If
// they lose each other, both stop, and the one that goes on needs a new term, so at most one does (rule Separation).
//
// In this file, pair means the two Primaries, and not a resource of two nodes. A host is a Primary beside which this
// node wants to work.

// Pairing says whether a record has a second Primary.
type Pairing uint8

// Pairings.
const (
	Alone    Pairing = iota // The record has one Primary, or none.
	Together                // Record.Second is Primary too.
	Apart                   // Record.Second was Primary too, and Record.Primary has gone on without it.
)

// Consent is what a second Primary tells the owner about the generations and voters of the newest record (rule
// Consent).
type Consent struct {
	Stable bool   // Next is stable on all disks that get the sender's writes.
	NoData bool   // The sender's applications see no data at present.
	Fresh  uint64 // The sender wants to begin this generation after Gen, or it is 0.
	Misses uint32 // The set of nodes with which the sender does not replicate.
}

// pair is what a node keeps for the case of two Primaries.
type pair struct {
	wish    Wish // Facts.Wish of the last step.
	mayJoin bool // Facts.MayJoin of the last step.

	unmet nodes.Set // The peers that had reported in the last step, but did not replicate with us.

	beside Term    // We are the second Primary, and work in this term.
	left   Term    // The last term that we have left as the second Primary.
	ours   Consent // What we tell the owner.

	// restarted is true from the start of the daemon until the node is Primary. Such a node may have been
	// left behind only because its daemon was replaced, so its partner may admit it again.
	restarted   bool
	yieldsUntil int64 // Before this time it leaves a new term to a partner that is still running.

	stay, join nodes.Set // The peers that report Stays, and those that report Joins.
	agree      nodes.Set // The peers whose last report has our newest record.
	count      nodes.Set // The peers that report Counts.
	second     nodes.Set // The peers that report IsSecond.
	theirs     Consent   // What the second Primary has told us.
}

// yieldAfterRestart is how long a restarted Primary leaves the term to its partner, in nanoseconds. The
// partner has to wait for one lease at most.
const yieldAfterRestart = 3 * Lease

// Primaries returns the nodes that the record names, also one that has been left behind.
func (r *Record) Primaries() (set nodes.Set) {
	if r.Exists() && r.Primary != Nobody {
		set = nodes.Of(int(r.Primary))
	}
	if r.Pairing != Alone {
		set |= nodes.Of(int(r.Second))
	}
	return set
}

// partner returns the other node if the newest record has this node and another working together, or else
// the empty set.
func (n *Node) partner() nodes.Set {
	if r := &n.newest; r.Pairing == Together && r.Primaries().Has(n.self) {
		return r.Primaries() &^ nodes.Of(n.self)
	}
	return 0
}

func (n *Node) startPair(now int64) {
	r := &n.vote.Record
	n.pair.restarted = r.Pairing != Apart || int(r.Second) != n.self
	n.pair.yieldsUntil = now + yieldAfterRestart // We may have a partner whose record has counted without our own vote.
}

// yieldEnds returns the time at which a restarted Primary ceases to leave the term to its partner, or 0.
func (n *Node) yieldEnds() int64 {
	if n.partner() == 0 {
		return 0
	}
	return n.pair.yieldsUntil
}

// isStillSecond reports whether the newest record lets this node be the second Primary, now or when it is admitted
// again (rule Separation).
func (n *Node) isStillSecond() bool {
	r := &n.newest
	return int(r.Second) == n.self && (r.Pairing == Together || r.Pairing == Apart && n.pair.restarted)
}

// lacksPartner reports whether the other Primary has reported, but gets none of our writes yet, because its connection
// is still in the handshake. Neither of the two may act until they replicate or separate (rule SecondPrimary).
func (n *Node) lacksPartner() bool { return n.partner()&n.pair.unmet != 0 }

// stays reports whether this node is Primary, or was so until its daemon was replaced, and may go on.
func (n *Node) stays() bool { return n.pair.wish == StayPrimary && n.InForce() && !n.Replaced() }

// hosts returns the connected Primaries beside which this node is being promoted, or is Primary already.
func (n *Node) hosts() nodes.Set {
	others := n.newest.Primaries() &^ nodes.Of(n.self)
	switch p := &n.pair; {
	case n.stays():
		return others
	case p.wish == BecomePrimary && p.mayJoin:
		return n.Hosts()
	}
	return 0
}

// joins reports whether this node wants to work in the peer's term. It never joins one term twice, because the voters'
// reports would not show whether they refer to the first time or the second.
func (n *Node) joins(peer int) bool {
	return n.hosts().Has(peer) && (n.pair.left == 0 || n.peers.claims[peer] != n.pair.left)
}

// workBeside begins and ends the work of a second Primary, and reports whether this node is one (rule SecondPrimary).
func (n *Node) workBeside(f *Facts) bool {
	p, r, term := &n.pair, &n.newest, n.vote.Promised
	owner := term.Owner()
	isNamed := r.Term == term && r.Pairing == Together && int(r.Second) == n.self
	works := isNamed && n.highest == term && n.isLoyalTo(owner) && n.joins(owner)
	if p.beside != 0 && (!works || p.beside != term) {
		n.stopBeside()
	}
	if isNamed && n.highest > term {
		p.left = term // The owner may never hear of the higher term. It asks for a new one when we have left this one.
	}
	if !works {
		return false
	}
	if p.beside == 0 {
		n.resign()
		p.beside = term
	}
	if (p.count & p.agree).Has(owner) || !n.obeys(ruleSecondPrimary) {
		n.owner.counted = counted{true, r.Number, true, r.Gen, r.Next}
		p.restarted, p.yieldsUntil = false, 0
	}
	p.ours = Consent{Stable: r.Next != 0 && f.Shown == r.Next, NoData: f.NoData, Misses: ^uint32(f.Members | nodes.Of(n.self))}
	if f.Shown == r.Gen {
		p.ours.Fresh = f.Fresh
	}
	return true
}

func (n *Node) stopBeside() {
	p := &n.pair
	p.left, p.beside, p.ours = p.beside, 0, Consent{}
	n.resign()
}

// separate ends the work in a term that two Primaries have shared (rule Separation).
func (n *Node) separate() {
	o := &n.owner
	switch {
	case n.pair.beside != 0:
		n.stopBeside()
	case !o.proposes || !o.serves:
	case n.obeys(ruleSeparation):
		n.dropClaim()
	case o.claim == n.newest.Term:
		r := n.newest
		r.Number++
		r.Pairing = Apart
		n.propose(r)
	}
}

// followPartner makes the owner give up its term if the second Primary has gone, or no longer works in that term.
func (n *Node) followPartner(now int64) {
	p, r := &n.pair, &n.newest
	if now >= p.yieldsUntil {
		p.yieldsUntil = 0
	}
	if gone := ^n.peers.heard | p.agree&^p.join; p.beside == 0 && n.partner()&gone != 0 {
		n.separate()
	}
	if r.Pairing == Apart && int(r.Second) == n.self && (p.agree &^ p.stay).Has(int(r.Primary)) {
		p.restarted = false // The Primary that could admit us has been demoted.
	}
}

// yields reports whether this Primary is one of two, and leaves the next term to the other if that one wants
// it. The owner goes first, unless it has been restarted or lacks a majority.
func (n *Node) yields(f *Facts) bool {
	if r := &n.newest; r.Pairing != Alone && int(r.Second) == n.self {
		return true
	}
	return n.partner() != 0 && (n.pair.restarted || !n.HasMajority(f.Members))
}

// mayTakeOver reports whether a Primary that yields may ask for a term all the same, because its partner does not serve
// as Primary. After a restart it first waits for yieldAfterRestart, unless the partner has been demoted.
func (n *Node) mayTakeOver() bool {
	partner := n.partner()
	isDemoted := partner&n.peers.heard&^n.pair.stay != 0
	rests := n.pair.yieldsUntil != 0 && !isDemoted
	return n.stays() && partner != 0 && partner&n.peers.serve == 0 && !rests
}

// awaitsPartner reports whether the first record of a term has to wait until the other Primary has said
// whether it goes on.
func (n *Node) awaitsPartner() bool { return n.partner()&n.peers.heard&^n.pair.agree != 0 }

// keepPartner records in r, which is about to name this node as Primary, whether the other Primary stays.
func (n *Node) keepPartner(r *Record, wish Wish) {
	p, partner := &n.pair, n.partner()
	switch {
	case wish == StayPrimary && partner == 0 && int(r.Primary) == n.self:
	case wish == BecomePrimary || partner == 0 || partner&p.agree&^(p.stay|p.join) != 0:
		r.Second, r.Pairing = 0, Alone
	case partner&n.peers.heard != 0:
		r.Second = uint8(lowest(partner))
	default:
		r.Second, r.Pairing = uint8(lowest(partner)), Apart
	}
}

// changeSecond admits a second Primary to r, or takes one out that was left behind and has been demoted. It
// reports whether it has done so.
func (n *Node) changeSecond(r *Record) bool {
	p := &n.pair
	switch asking := p.join & p.agree & n.owner.loyal; {
	case r.Pairing == Together:
		return false
	case asking != 0:
		r.Second, r.Pairing = uint8(lowest(asking)), Together
	case r.Pairing == Apart && (p.agree &^ p.stay &^ p.join).Has(int(r.Second)):
		r.Second, r.Pairing = 0, Alone
	default:
		return false
	}
	return true
}

// partnerAgrees reports whether there is no second Primary, or one that knows the newest record (rule Consent).
func (n *Node) partnerAgrees() bool { return n.partner()&^n.pair.agree == 0 || !n.obeys(ruleConsent) }

// costsPartnerItsMajority reports whether the second Primary reaches a majority of the voters now, and would reach no
// majority of the given ones (rule Consent). The two Primaries meet a node that comes back at different times.
func (n *Node) costsPartnerItsMajority(voters, members nodes.Set) bool {
	reached := ^(nodes.Set(n.pair.theirs.Misses) | n.Lost(members) | n.Unstored(members))
	return IsMajority(reached, n.newest.Voters) && !IsMajority(reached, voters)
}

// generations returns the generation that the record is to name, and one to begin after it. Either may be 0. With two
// Primaries, a generation has to be stable for each of them that has data (rule Consent).
func (n *Node) generations(f *Facts) (stable, fresh uint64) {
	r, theirs := &n.newest, &n.pair.theirs
	if n.partner() == 0 {
		return f.Shown, f.Fresh
	}
	ourConsent := f.Shown == r.Next || f.NoData && theirs.Stable
	theirConsent := theirs.Stable || theirs.NoData || !n.obeys(ruleConsent)
	switch {
	case !n.partnerAgrees():
		return 0, 0
	case r.Next != 0 && ourConsent && theirConsent:
		return r.Next, 0
	case f.Shown == r.Gen && f.Fresh != 0:
		return r.Gen, f.Fresh
	}
	return r.Gen, theirs.Fresh
}

// isBoundToSecond reports whether a connected node works as the second Primary in the term that we have promised. We
// then take part in no later term (rule SecondLoyalty).
func (n *Node) isBoundToSecond() bool {
	second := n.loyalSecond()
	return second != Nobody && n.obeys(ruleSecondLoyalty)
}

// loyalSecond returns the second Primary that we follow, or Nobody.
func (n *Node) loyalSecond() int {
	for rest := n.pair.second; rest != 0; rest &= rest - 1 {
		if n.isLoyalTo(lowest(rest)) {
			return lowest(rest)
		}
	}
	return Nobody
}

// hearPair takes what a report says about two Primaries. The caller has already adopted the report's record, if it is
// newer.
func (n *Node) hearPair(peer int, r *Report) {
	p := &n.pair
	p.stay, p.join, p.count = with(p.stay, peer, r.Stays), with(p.join, peer, r.Joins), with(p.count, peer, r.Counts)
	p.second = with(p.second, peer, r.IsSecond)
	p.agree = with(p.agree, peer, r.Newest.Position == n.newest.Position)
	if n.partner().Has(peer) {
		p.theirs = r.Consent
	}
}

// losePair forgets what a peer has reported about two Primaries, because the connection has ended.
func (n *Node) losePair(peer int) {
	p := &n.pair
	for _, set := range [...]*nodes.Set{&p.stay, &p.join, &p.count, &p.second, &p.agree} {
		*set &^= nodes.Of(peer)
	}
	if n.partner().Has(peer) {
		p.theirs = Consent{}
		n.separate()
	}
}

// Hosts returns the connected Primaries that the record names, and beside which this node could be promoted.
func (n *Node) Hosts() nodes.Set { return n.newest.Primaries() & n.pair.stay }

// MayBeSecond reports whether the record could name this node as the second Primary. It cannot while two other
// Primaries are connected.
func (n *Node) MayBeSecond() bool {
	isFull := n.newest.Pairing == Together && n.Hosts() == n.newest.Primaries()
	return n.InForce() && !isFull
}
