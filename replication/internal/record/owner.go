package record

import "github.com/urbd/urbd/replication/internal/nodes"

// This file has the proposer of Paxos. A term is a ballot, and its owner is the only node that may propose records in
// it. A node claims a term in order to become Primary, or as a Secondary in order to bring the list of voters up to
// date. When a majority of the voters have promised the term, the owner proposes one record after the other, each with
// one change. A record counts, or is committed, when a majority have stored it.
//
// Node.Step drives all this through followWish and own. The functions from Elected on tell the core what a Primary may
// do under the records that count.

// owner is the state of a node that asks for a term, or owns one.
type owner struct {
	claim    Term
	serves   bool // We are Primary or about to be, and voters that follow us promise nobody else a term.
	proposes bool // We have proposed a record in this term. The last one is Node.newest.

	isPromoting bool // Our records name us as Primary, and our promotion has not ended yet.
	former      former

	promised nodes.Set // These peers have our term on stable storage.
	accepted nodes.Set // These have our last record on stable storage.
	loyal    nodes.Set // These follow us: while connected to us, they promise no other node a term.

	counted      counted
	backoffUntil int64 // A Secondary that has lost its term asks for no other before this time.
}

// former has the Primaries that the record named before it named us.
type former struct {
	primary, second uint8
	pairing         Pairing
}

// counted has the relevant fields of the last record of our term that we know to be committed. is says that there is
// such a record, and primary that it names us as Primary. A second Primary maintains counted too, as well as
// owner.loyal.
type counted struct {
	is        bool
	number    uint32
	primary   bool
	gen, next uint64
}

// backoffAfterLoss, in nanoseconds, keeps two Secondaries from taking the term from each other for ever. The backoff
// grows with the node-id, so that they do not ask again at the same time.
const backoffAfterLoss = 50e6

// loseTerm gives up a term because there is a higher one (rule PreVote).
func (n *Node) loseTerm(now int64) {
	n.dropClaim()
	if !n.owner.serves {
		n.owner.backoffUntil = now + backoffAfterLoss*int64(1+n.self)
	}
}

// dropClaim gives up the term. A Primary still serves, and asks for a new one.
func (n *Node) dropClaim() {
	o := &n.owner
	n.withdraw()
	*o = owner{serves: o.serves, backoffUntil: o.backoffUntil}
	n.dropLease()
}

// nameSelf makes r a record that names this node as Primary.
func (n *Node) nameSelf(r *Record, wish Wish) {
	o := &n.owner
	o.isPromoting, o.former, o.serves = wish == BecomePrimary, former{r.Primary, r.Second, r.Pairing}, true
	n.keepPartner(r, wish)
	r.Primary, n.pair.restarted, n.pair.yieldsUntil = uint8(n.self), false, 0
}

// withdraw takes back a promotion that has not come about, so that the former Primary may go on (rule Withdrawal). It
// publishes a record that names the former Primary again. That record is true even if it is never committed, so no
// majority is awaited.
func (n *Node) withdraw() {
	if o := &n.owner; o.isPromoting && n.newest.Term == o.claim {
		r := n.newest
		r.Number++
		r.Primary, r.Second, r.Pairing, o.serves = o.former.primary, o.former.second, o.former.pairing, false
		n.setNewest(&r)
	}
}

// resign gives up the term, so that the voters may promise other nodes one.
func (n *Node) resign() {
	n.owner.serves = false
	n.dropClaim()
}

// followWish decides whether the node serves, and whether it needs a term.
func (n *Node) followWish(f *Facts) {
	o := &n.owner
	if f.Now >= o.backoffUntil {
		o.backoffUntil = 0
	}
	o.isPromoting = o.isPromoting && f.Wish != StayPrimary
	if o.claim != 0 && n.highest > o.claim && n.obeys(ruleTermPromise) {
		n.loseTerm(f.Now)
	}
	n.followPartner(f.Now)
	switch {
	case n.workBeside(f):
	case f.Wish == StayPrimary && n.yields(f):
		if o.serves || !n.mayTakeOver() {
			n.resign()
		}
	case f.Wish == StayPrimary && !n.Replaced():
		o.serves = true
		if !n.InForce() && !n.mayFound(f) {
			n.dropClaim()
		}
	case f.Wish == BecomePrimary && n.InForce() && n.hosts() == 0:
		o.serves = o.proposes && o.serves
	case f.Wish == Maintain && !o.serves && n.mayMaintain(f):
	default:
		n.resign()
	}
}

// Replaced reports whether another node than this one was promoted last, or has gone on without it. A Primary of which
// that is true never answers a request again (rules ReplacedPrimary and Separation).
func (n *Node) Replaced() bool {
	last := int(n.newest.Primary)
	return n.InForce() && last != n.self && last != Nobody && !n.isStillSecond() && n.obeys(ruleReplacedPrimary)
}

// mayFound reports whether a first record could be made: all configured nodes are connected, have the same nodes
// configured, allow a record and can store their votes (rule FirstRecord).
func (n *Node) mayFound(f *Facts) bool {
	all := nodes.Of(n.self)
	for rest := f.Members &^ n.peers.broken; rest != 0; rest &= rest - 1 {
		all = with(all, lowest(rest), n.peers.meshes[lowest(rest)] == uint32(f.Mesh))
	}
	return f.AllowsRecord && !n.store.broken && count(f.Mesh) > 1 && all == f.Mesh
}

// mayMaintain reports whether this Secondary is the one to make a first record, or to bring the voters up to date (rule
// Maintenance).
func (n *Node) mayMaintain(f *Facts) bool {
	spareOthers := f.Spare &^ nodes.Of(n.self) // A node that is to be dropped may not know so.
	switch {
	case n.owner.backoffUntil != 0 || n.PeerServes():
		return false
	case !n.InForce():
		return f.Shown != 0 && lowest(f.Disks) == n.self && n.mayFound(f)
	case lowest(n.Present(f.Members)&^spareOthers) != n.self:
		return false
	}
	_, due := n.voterToChange(f)
	return due || n.owner.proposes && !n.lastCounts()
}

// own takes the owner's next step: it claims a term, or proposes a record.
func (n *Node) own(f *Facts) {
	o := &n.owner
	if o.claim == 0 && n.wantsTerm(f) && n.couldWin(f) {
		o.claim = n.highest.after(n.self, n.vote.Identity)
		n.promise(o.claim)
	}
	switch {
	case o.claim == 0:
	case !o.proposes:
		n.proposeFirst(f)
	case n.lastCounts():
		r := &n.newest
		o.counted = counted{true, r.Number, int(r.Primary) == n.self, r.Gen, r.Next}
		n.proposeNext(f)
	case o.counted.is && !n.obeys(ruleOneAtATime):
		n.proposeNext(f)
	}
}

// wantsTerm reports whether the node has a reason to claim a term.
func (n *Node) wantsTerm(f *Facts) bool {
	switch o := &n.owner; {
	case o.serves:
		return n.InForce() || n.mayFound(f)
	case o.backoffUntil != 0:
		return false
	case f.Wish == BecomePrimary:
		return n.InForce() && n.hosts() == 0
	case f.Wish == Maintain:
		return n.mayMaintain(f)
	}
	return n.mayTakeOver() && n.HasMajority(f.Members) // Without a majority the node would give the term up as soon as it has won it.
}

// couldWin is the pre-vote. It keeps a node from disturbing the others with a term that they would refuse (rule
// PreVote).
func (n *Node) couldWin(f *Facts) bool {
	willing := n.peers.free | nodes.Of(n.self)
	if !n.InForce() {
		return n.mayPromise(n.self) && willing&f.Mesh == f.Mesh
	}
	return n.mayPromise(n.self) && n.formMajority(&n.newest, willing)
}

// proposeFirst proposes the first record of a term when the election is won. That record repeats the highest one that
// the voters have reported (rule Election), or begins a new incarnation (rule FirstRecord).
func (n *Node) proposeFirst(f *Facts) {
	o, r := &n.owner, n.newest
	if n.store.stable.promised != o.claim {
		return // After a crash we could use the term again, for other records.
	}
	promised := o.promised | nodes.Of(n.self)
	switch {
	case f.Wish == StayPrimary && n.awaitsPartner():
		return
	case r.Exists() && (n.formMajority(&r, promised) || !n.obeys(ruleElection)):
	case !r.Exists() && promised&f.Mesh == f.Mesh && f.Shown != 0:
		r = Record{Incarnation: mix(n.seed^uint64(o.claim)) | 1, Primary: Nobody, Gen: f.Shown}
		n.enrol(&r, firstVoters(f))
	default:
		return
	}
	if f.Wish != Maintain {
		n.nameSelf(&r, f.Wish)
	}
	r.Position = Position{Term: o.claim}
	n.propose(r)
}

// propose makes r the newest record and accepts it in our own vote. The next reports carry it to the peers.
func (n *Node) propose(r Record) {
	n.setNewest(&r)
	n.vote.Record = r
	n.owner.proposes, n.owner.accepted = true, 0
}

// lastCounts reports whether a majority of its own voters have stored our last record (rule MajorityCommit).
func (n *Node) lastCounts() bool {
	o, r := &n.owner, &n.newest
	if o.counted.is && o.counted.number == r.Number {
		return true
	}
	accepted := with(o.accepted, n.self, n.store.stable.position == r.Position)
	return n.formMajority(r, accepted) || accepted != 0 && !n.obeys(ruleMajorityCommit)
}

// proposeNext proposes one change, if any is due. The caller has checked that the previous record is committed (rule
// OneAtATime).
func (n *Node) proposeNext(f *Facts) {
	r := n.newest
	stable, fresh := n.generations(f)
	switch {
	case f.Wish >= BecomePrimary && int(r.Primary) != n.self: // We own the term for the maintenance of the voters, and are being promoted now.
		n.nameSelf(&r, f.Wish)
	case f.Wish == StayPrimary && stable != 0 && stable != r.Gen:
		r.Gen, r.Next = stable, 0
	case f.Wish == StayPrimary && stable != 0 && fresh != 0 && (r.Next == 0 || r.Next != fresh && !n.obeys(ruleAgreeFirst)):
		r.Next = fresh
	case f.Wish == StayPrimary && n.changeSecond(&r):
	case !n.partnerAgrees() || !n.changeVoters(&r, f):
		n.owner.serves = n.owner.serves || f.Wish == BecomePrimary
		return
	}
	r.Number++
	n.propose(r)
}

// Elected reports whether a committed record names this node as Primary, in a term that the node still owns, or in
// which it works as the second Primary.
func (n *Node) Elected() bool { return n.serves() && n.owner.counted.primary && !n.lacksPartner() }

func (n *Node) serves() bool { return n.owner.serves || n.pair.beside != 0 }

// term returns the term that the node asks for, owns or works in, or 0.
func (n *Node) term() Term { return max(n.owner.claim, n.pair.beside) }

// IsCurrent reports whether a disk of the generation gen has every answered write (rule CurrentData). descends says
// whether that generation is known to descend from the record's.
func (n *Node) IsCurrent(gen uint64, descends bool) bool {
	return !n.InForce() || n.newest.Names(gen) || descends || !n.obeys(ruleCurrentData)
}

// Successor returns the generation that the Primary may begin after gen, or 0 if no committed record names one yet
// (rule AgreeFirst).
func (n *Node) Successor(gen uint64) uint64 {
	if c := &n.owner.counted; n.Elected() && c.gen == gen && n.newest.Gen == gen && n.newest.Next == c.next {
		return c.next
	}
	return 0
}

// Confirms reports whether writes may be answered in the generation gen. That needs a committed record which names gen,
// and no successor (rule ConfirmedWrites).
func (n *Node) Confirms(gen uint64) bool {
	c := &n.owner.counted
	return n.Elected() && (c.gen == gen && c.next == 0 || !n.obeys(ruleConfirmedWrites))
}

// MayWrite reports whether the Primary may begin a write in a generation, which it sends to the given peers (rules
// ConfirmedWrites and Loyalty).
func (n *Node) MayWrite(gen uint64, members nodes.Set) bool {
	return n.Confirms(gen) && n.Leads(members)
}

// Leads reports whether the node is elected, and the given peers follow it (rule Loyalty).
func (n *Node) Leads(members nodes.Set) bool {
	return n.Elected() && (members&^n.owner.loyal == 0 || !n.obeys(ruleLoyalty))
}

// Awaited returns the connected peers that are yet to store what the owner has last asked for.
func (n *Node) Awaited() nodes.Set {
	switch o := &n.owner; {
	case o.claim == 0:
		return 0
	case !o.proposes:
		return n.peers.heard &^ o.promised
	case n.lastCounts():
		return 0
	default:
		return n.peers.heard &^ o.accepted
	}
}

// Settled reports whether the node has nothing to propose, and its last record is committed.
func (n *Node) Settled(f *Facts) bool {
	_, due := n.voterToChange(f)
	if f.Wish < BecomePrimary {
		return f.Wish != Maintain || !due && (n.owner.claim == 0 || n.owner.proposes && n.lastCounts())
	}
	return n.Elected() && n.owner.counted.number == n.newest.Number && (!due || n.pair.beside != 0)
}
