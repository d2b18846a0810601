package record

import "github.com/urbd/urbd/replication/internal/nodes"

// This file is the owner of a term: how it is elected, what it proposes, and what it may then do.

// owner is the state of a node that asks for a term, or owns one.
type owner struct {
	claim    Term
	serves   bool // We are Primary or about to be, and voters that follow us promise nobody else a term.
	proposes bool // We have proposed a record in this term. The last one is Node.newest.

	rises  bool  // Our records name us as Primary, and our promotion has not ended yet.
	former uint8 // The Primary that the record named before.

	promised nodes.Set // These peers have our term on stable storage.
	accepted nodes.Set // These have our last record on stable storage.
	loyal    nodes.Set // These follow us (rule 8).

	counted    counted
	restsUntil int64 // A Secondary that has lost its term asks for no other before this time.
}

// counted is our last record that counts, as far as it is needed.
type counted struct {
	is        bool
	number    uint32
	primary   bool
	gen, next uint64
}

// restAfterLoss keeps two Secondaries from taking the term from each other for ever, in nanoseconds. The
// rest grows with the node-id, so that they do not ask again at the same time.
const restAfterLoss = 50e6

// loseTerm gives up a term because there is a higher one (rule 16).
func (n *Node) loseTerm(now int64) {
	if n.dropClaim(); !n.owner.serves {
		n.owner.restsUntil = now + restAfterLoss*int64(1+n.self)
	}
}

// dropClaim gives up the term. A Primary still serves, and asks for a new one.
func (n *Node) dropClaim() {
	o := &n.owner
	n.withdraw()
	*o = owner{serves: o.serves, restsUntil: o.restsUntil}
	n.dropLease()
}

// nameSelf makes r a record that names this node as Primary.
func (n *Node) nameSelf(r *Record, wish Wish) {
	o := &n.owner
	o.rises, o.former, o.serves = wish == Rise, r.Primary, true
	r.Primary = uint8(n.self)
}

// withdraw takes back a promotion that has not come about, so that the former Primary may go on (rule 18).
// The record need not count: what it says is true, whoever hears of it.
func (n *Node) withdraw() {
	if o := &n.owner; o.rises && n.newest.Term == o.claim {
		n.newest.Number++
		n.newest.Primary, o.serves = o.former, false
	}
}

// resign gives up the term, and lets the voters go.
func (n *Node) resign() {
	n.owner.serves = false
	n.dropClaim()
}

// followWish decides whether the node serves, and whether it needs a term.
func (n *Node) followWish(f *Facts) {
	o := &n.owner
	if f.Now >= o.restsUntil {
		o.restsUntil = 0
	}
	o.rises = o.rises && f.Wish != Stay
	if o.claim != 0 && n.highest > o.claim && n.obeys(rulePromise) {
		n.loseTerm(f.Now)
	}
	switch {
	case f.Wish == Stay && !n.Replaced():
		if o.serves = true; !n.InForce() && !n.mayFound(f) {
			n.dropClaim()
		}
	case f.Wish == Rise && n.InForce():
		o.serves = o.proposes && o.serves
	case f.Wish == Tend && !o.serves && n.mayTend(f):
	default:
		n.resign()
	}
}

// Replaced reports whether another node than this one was promoted last. A Primary of which that is true
// never answers a request again (rule 13).
func (n *Node) Replaced() bool {
	last := int(n.newest.Primary)
	return n.InForce() && last != n.self && last != Nobody && n.obeys(ruleReplaced)
}

// mayFound reports whether all configured nodes are there, and could keep a first record (rule 14).
func (n *Node) mayFound(f *Facts) bool {
	all := nodes.Of(n.self)
	for rest := f.Members &^ n.peers.broken; rest != 0; rest &= rest - 1 {
		all = with(all, lowest(rest), n.peers.meshes[lowest(rest)] == uint32(f.Mesh))
	}
	return f.Fits && !n.store.broken && count(f.Mesh) > 1 && all == f.Mesh
}

// mayTend reports whether this Secondary is the one to make a first record, or to bring the voters up
// to date (rule 17).
func (n *Node) mayTend(f *Facts) bool {
	spareOthers := f.Spare &^ nodes.Of(n.self) // A node that is to be dropped may not know so.
	switch {
	case n.owner.restsUntil != 0 || n.peers.serve != 0:
		return false
	case !n.InForce():
		return f.Shown != 0 && lowest(f.Disks) == n.self && n.mayFound(f)
	case lowest(n.Present(f.Members)&^spareOthers) != n.self:
		return false
	}
	_, due := n.voterToChange(f)
	return due || n.owner.proposes && !n.lastCounts()
}

// own does the next thing that an owner has to do.
func (n *Node) own(f *Facts) {
	o := &n.owner
	wantsTerm := o.serves && (n.InForce() || n.mayFound(f)) || f.Wish == Rise && n.InForce() && o.restsUntil == 0 || f.Wish == Tend && n.mayTend(f)
	if o.claim == 0 && wantsTerm && n.couldWin(f) {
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

// couldWin keeps a node from disturbing the others with a term that they would refuse (rule 16).
func (n *Node) couldWin(f *Facts) bool {
	willing := n.peers.free | nodes.Of(n.self)
	if !n.InForce() {
		return n.mayPromise(n.self) && willing&f.Mesh == f.Mesh
	}
	return n.mayPromise(n.self) && n.carry(&n.newest, willing)
}

// proposeFirst proposes the first record of a term when the election is won. That record repeats the
// highest one that the voters have reported (rule 3), or founds a lineage (rule 14).
func (n *Node) proposeFirst(f *Facts) {
	o, r := &n.owner, n.newest
	if n.store.stable.promised != o.claim {
		return // After a crash we could use the term again, for other records.
	}
	promised := o.promised | nodes.Of(n.self)
	switch {
	case r.Exists() && (n.carry(&r, promised) || !n.obeys(ruleElection)):
	case !r.Exists() && promised&f.Mesh == f.Mesh && f.Shown != 0:
		r = Record{Lineage: mix(n.seed^uint64(o.claim)) | 1, Primary: Nobody, Gen: f.Shown}
		n.enrol(&r, firstVoters(f))
	default:
		return
	}
	if f.Wish != Tend {
		n.nameSelf(&r, f.Wish)
	}
	r.Position = Position{Term: o.claim}
	n.propose(r)
}

func (n *Node) propose(r Record) {
	if r.Voters != n.newest.Voters {
		n.dropLease() // A lease must come from the voters of the newest record (rule 11).
	}
	n.vote.Record, n.newest = r, r
	n.owner.proposes, n.owner.accepted = true, 0
}

// lastCounts reports whether a majority of its own voters have stored our last record (rule 1).
func (n *Node) lastCounts() bool {
	o, r := &n.owner, &n.newest
	if o.counted.is && o.counted.number == r.Number {
		return true
	}
	accepted := with(o.accepted, n.self, n.store.stable.position == r.Position)
	return n.carry(r, accepted) || accepted != 0 && !n.obeys(ruleCounts)
}

// proposeNext proposes one change, if any is due. The record before it counts (rule 4).
func (n *Node) proposeNext(f *Facts) {
	r := n.newest
	switch {
	case f.Wish >= Rise && int(r.Primary) != n.self: // We have tended the voters, and are promoted now.
		n.nameSelf(&r, f.Wish)
	case f.Wish == Stay && f.Shown != 0 && f.Shown != r.Gen:
		r.Gen, r.Next = f.Shown, 0
	case f.Wish == Stay && f.Shown != 0 && f.Fresh != 0 && (r.Next == 0 || r.Next != f.Fresh && !n.obeys(ruleAgreeFirst)):
		r.Next = f.Fresh
	case !n.changeVoters(&r, f):
		n.owner.serves = n.owner.serves || f.Wish == Rise
		return
	}
	r.Number++
	n.propose(r)
}

// Elected reports whether a record counts that names this node as Primary, in a term that it still owns.
func (n *Node) Elected() bool { return n.owner.serves && n.owner.counted.primary }

// IsCurrent reports whether a disk of the generation gen has every answered write (rule 7). descends says
// whether that generation is known to descend from the record's.
func (n *Node) IsCurrent(gen uint64, descends bool) bool {
	return !n.InForce() || n.newest.Names(gen) || descends || !n.obeys(ruleCurrent)
}

// Successor returns the generation that the Primary may begin after gen, or 0 if there is none yet (rule 5).
func (n *Node) Successor(gen uint64) uint64 {
	if c := &n.owner.counted; n.Elected() && c.gen == gen && n.newest.Gen == gen && n.newest.Next == c.next {
		return c.next
	}
	return 0
}

// Confirms reports whether a record counts that names gen as its generation, and no successor (rule 6).
func (n *Node) Confirms(gen uint64) bool {
	c := &n.owner.counted
	return n.Elected() && (c.gen == gen && c.next == 0 || !n.obeys(ruleWrite))
}

// MayWrite reports whether the Primary may begin a write in a generation, which it sends to the given
// peers (rules 6 and 8).
func (n *Node) MayWrite(gen uint64, members nodes.Set) bool {
	return n.Confirms(gen) && n.Leads(members)
}

// Leads reports whether the node is elected, and the given peers follow it (rule 8).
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

// Settled reports whether the node has nothing to propose, and its last record counts.
func (n *Node) Settled(f *Facts) bool {
	_, due := n.voterToChange(f)
	if f.Wish < Rise {
		return f.Wish != Tend || !due && (n.owner.claim == 0 || n.owner.proposes && n.lastCounts())
	}
	return n.Elected() && n.owner.counted.number == n.newest.Number && !due
}
