package record

import "github.com/urbd/urbd/replication/internal/nodes"

// This file has the state of one node in the Paxos agreement on a volume's record, the value that names the Primary,
// the voters and the current data generation. The core passes the peers' reports to Hear and its own situation to Step.
// It then sends what ReportTo returns, and stores what ToStore returns. Every node is an acceptor (voter.go), and a
// node that owns a term, which is a Paxos ballot, is also the proposer (owner.go). The package comment in record.go
// explains the terms.

// Node is one node's part in the agreement about one volume.
type Node struct {
	self int
	seed uint64 // New identities and incarnations are derived from it.

	vote    Vote
	store   store
	newest  Record // The highest record of our incarnation that we have seen, accepted or not.
	highest Term   // The highest term that we have seen.

	peers peers
	owner owner
	lease lease
	pair  pair
	disk  ownDisk

	counters   Counters
	hasCounted bool // The vote's counter has been incremented since the start.

	allowsRecord bool      // Facts.AllowsRecord of the last step.
	mesh         nodes.Set // Facts.Mesh of the last step.

	without rule // Only the explorer sets this, to show that each safety rule is needed.
}

// peers is what the connected nodes have last reported.
type peers struct {
	heard        nodes.Set // They have reported on their present connection.
	serve        nodes.Set // They are Primary, or about to be.
	free         nodes.Set // They would promise us a term.
	broken       nodes.Set // They cannot store their vote.
	startOver    nodes.Set // Their disk was rolled back to the same generation as all other disks.
	incarnations [maxNodes]uint64
	identities   [maxNodes]Identity
	claims       [maxNodes]Term
	asks         [maxNodes]uint32
	meshes       [maxNodes]uint32
}

// Wish is the role that a node wants to have.
type Wish uint8

// Wishes.
const (
	Follow        Wish = iota // It is Secondary, and another node may be Primary.
	Maintain                  // It is Secondary, and knows of no Primary: it may bring the voters up to date.
	BecomePrimary             // It is being promoted.
	StayPrimary               // It is Primary, or was so until its daemon was replaced.
)

// Facts are what the rules need to know about the rest of the node.
type Facts struct {
	Now          int64 // Nanoseconds on a clock that never goes back.
	Wish         Wish
	AllowsRecord bool      // The options allow records.
	Mesh         nodes.Set // All configured nodes, this one included.

	// Shown is the generation that applications see. It is 0 unless that generation has every answered write (rule
	// CurrentData), and is stable on all disks that get the writes. On a Secondary it is the generation that all disks
	// have, or 0 if they differ.
	Shown uint64
	Fresh uint64 // A generation to begin after Shown, or 0.

	NoData  bool // The applications see no data at present.
	MayJoin bool // The options allow this node to be promoted beside another Primary.

	Members     nodes.Set // The peers that replicate with us.
	Disks       nodes.Set // The nodes that are meant to have a disk.
	TieBreakers nodes.Set // The other nodes that may vote.
	Spare       nodes.Set // The nodes that are not to be voters any more.

	Disk DiskFacts
}

// rule identifies a safety rule of docs/internals/protocol.md. The stories in replication/sim/testdata/stories store
// these numbers.
type rule uint8

const (
	ruleMajorityCommit  rule = 1
	ruleTermPromise     rule = 2
	ruleElection        rule = 3
	ruleOneAtATime      rule = 4
	ruleAgreeFirst      rule = 5
	ruleConfirmedWrites rule = 6
	ruleCurrentData     rule = 7
	ruleLoyalty         rule = 8
	ruleOneVoterChange  rule = 9
	ruleVoterIdentity   rule = 10
	ruleReadLease       rule = 11
	ruleRestartDelay    rule = 12
	ruleReplacedPrimary rule = 13

	ruleSecondPrimary rule = 29
	ruleSeparation    rule = 30
	ruleSecondLoyalty rule = 31
	ruleSecondLease   rule = 32
	ruleConsent       rule = 33

	ruleOldVote     rule = 37
	ruleStandIn     rule = 39
	ruleVoteCounter rule = 42
)

func (n *Node) obeys(r rule) bool { return n.without != r }

// Start returns a node that has just been started. stored is its vote, or the zero Vote if it has none.
// seed must be different at every start.
func Start(self int, stored Vote, seed uint64, now int64) Node {
	n := Node{self: self, seed: seed, vote: stored, newest: stored.Record, highest: stored.Promised}
	if stored.Identity == 0 {
		n.takeNewIdentity()
	}
	n.store.stable = n.vote.summary()
	n.awaitFormerLease(now)
	n.startPair(now)
	return n
}

// takeNewIdentity gives the vote a new identity, under which no record lists it yet (rule VoterIdentity).
func (n *Node) takeNewIdentity() {
	n.seed = mix(n.seed + 1)
	n.vote.Identity = Identity(n.seed) | 1
}

// Step applies the rules. It must be called after anything has changed that the rules read.
func (n *Node) Step(f *Facts) {
	n.allowsRecord, n.mesh = f.AllowsRecord, f.Mesh
	n.pair.wish, n.pair.mayJoin, n.pair.unmet = f.Wish, f.MayJoin, n.peers.heard&^f.Members
	n.endLease(f.Now)
	n.followDisk(f)
	n.followWish(f)
	n.answerClaims()
	n.followWish(f) // We may have promised a higher term than our own.
	n.own(f)
	n.grantLease(f.Now)
	n.collectLease()
}

// NextTimer returns the time at which Step has something to do, or 0.
func (n *Node) NextTimer() (at int64) {
	for _, t := range [...]int64{n.lease.toOwner.until, n.lease.toSecond.until, n.store.retryAt, n.owner.backoffUntil, n.yieldEnds()} {
		if t != 0 && (at == 0 || t < at) {
			at = t
		}
	}
	return at
}

// Newest returns the highest record that the node knows. The caller must not change it.
func (n *Node) Newest() *Record { return &n.newest }

// InForce reports whether the volume has a record.
func (n *Node) InForce() bool { return n.newest.Exists() }

// HasNews reports whether the node has anything to report that a peer must know even without quorum.
func (n *Node) HasNews() bool { return n.InForce() || n.vote.Ended != 0 }

// End gives up the record, and has all other nodes do so when they hear of it (rule EndOfRecord).
func (n *Node) End() {
	if n.InForce() {
		n.vote.Ended = n.newest.Incarnation
		n.dropIncarnation()
	}
}

func (n *Node) dropIncarnation() {
	n.vote.Record, n.vote.Disk = Record{}, Disk{}
	n.setNewest(&Record{})
	n.stopBeside()
}

// setNewest makes r the highest record that the node knows.
func (n *Node) setNewest(r *Record) {
	if r.Voters != n.newest.Voters || r.StandIn != n.newest.StandIn {
		n.dropLease() // A lease must come from the voters of the newest record (rule ReadLease).
	}
	n.newest, n.pair.agree, n.pair.theirs = *r, 0, Consent{}
}

// identity returns the identity of a node that is connected, or of this one.
func (n *Node) identity(node int) Identity {
	if node == n.self {
		return n.vote.Identity
	}
	return n.peers.identities[node]
}

// votesIn returns those of the given nodes that vote in a record under their present identity (rule VoterIdentity).
func (n *Node) votesIn(r *Record, set nodes.Set) (votes nodes.Set) {
	for rest := set & r.Voters; rest != 0; rest &= rest - 1 {
		node := lowest(rest)
		votes = with(votes, node, r.Identities[node] == n.identity(node) || !n.obeys(ruleVoterIdentity))
	}
	return votes
}

// formMajority reports whether the given nodes are a majority of a record's voters.
func (n *Node) formMajority(r *Record, set nodes.Set) bool {
	return IsMajority(n.votesIn(r, set)|n.standsIn(r, set), r.Voters)
}

// working returns this node and the given peers, without those that have not reported, cannot store their vote, or
// abstain.
func (n *Node) working(members nodes.Set) nodes.Set {
	return with(members&n.peers.heard&^n.peers.broken, n.self, !n.store.broken && !n.abstains())
}

// HasMajority reports whether this node and the given peers are a majority of the newest record's voters.
func (n *Node) HasMajority(members nodes.Set) bool {
	return n.formMajority(&n.newest, n.working(members))
}

// Present returns the voters that count among this node and the given peers.
func (n *Node) Present(members nodes.Set) nodes.Set { return n.votesIn(&n.newest, n.working(members)) }

// Unstored returns the voters among this node and the given peers that fail to store their vote. Such a vote is not
// lost: its node finds the last stored one after a restart.
func (n *Node) Unstored(members nodes.Set) nodes.Set {
	return n.votesIn(&n.newest, with(members&n.peers.broken, n.self, n.store.broken))
}

// Lost returns the voters among this node and the given peers that have lost their vote. The newest record knows them
// under another identity than they have now (rule VoterIdentity).
func (n *Node) Lost(members nodes.Set) nodes.Set {
	here := with(members&n.peers.heard, n.self, true)
	return here & n.newest.Voters &^ n.votesIn(&n.newest, here)
}

// PeerServes reports whether a connected node is Primary, or about to be.
func (n *Node) PeerServes() bool { return n.peers.serve|n.pair.stay != 0 }
