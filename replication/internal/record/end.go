package record

import "github.com/urbd/urbd/replication/internal/nodes"

// This file decides when a node gives up a volume's record without a command (rule EndOfRecord in
// docs/internals/protocol.md). The record is the value, agreed by Paxos, that names the Primary and the data generation
// in which writes may be answered. It prevents a second Primary and the promotion of a stale disk, and without it the
// volume has only DRBD's guarantees. A record therefore ends only as the result of an administrator's act: a change of
// options, a fencing handler that was set up, or a rollback of all disks.
//
// A vote is one node's stored copy of the record, the voters are the nodes whose majority the record needs, and an
// incarnation is the random ID that a first record shares with all its successors. The core calls Ending.Evaluate when
// it applies the cluster's rules. The commands that end a record, and the peers that report its end, lead to Node.End
// directly.

// Reason says why a record ends.
type Reason uint8

// Reasons.
const (
	NoReason   Reason = iota // The record stays.
	Obstacle                 // The options, such as protocol A, or a peer, such as kernel DRBD, rule out a record.
	Fencing                  // The Primary goes on with a minority of the voters, because a handler has fenced a peer.
	RolledBack               // All disks were rolled back to the same generation, or have new meta data.
	LeftOver                 // The record is left over from an earlier resource of this name. Only this node drops it.
)

// Surroundings are what rule EndOfRecord needs to know about the rest of the node.
type Surroundings struct {
	HasObstacle    bool // The options or a connected peer allow no record.
	CountsMajority bool // The resource is a cluster and not a plain pair, and its option quorum is majority.

	InUse     bool // This node is Primary, or was so until its daemon was replaced.
	Candidate bool // This node is being promoted.
	Replaced  bool // InUse is true, but another node was promoted later, so this one must not go on.
	Fenced    bool // This node is in use, its fence-peer handler has succeeded, and DRBD's count gives quorum.

	Members nodes.Set // The connected peers with which the volume replicates.
	Disks   nodes.Set // The configured nodes that are meant to have a disk. This node may be among them.

	AllDisks        bool // All disks that any connected node knows of are connected.
	CurrentDisk     bool // A connected disk has every answered write by the record, even if it is Outdated.
	AnotherMayWrite bool // Another node is Primary, or may still be.
}

// Ending is the state that a node keeps for rule EndOfRecord. It is kept in memory only.
type Ending struct {
	hasAsked   bool     // The record seems to need a repair, and we have asked the peers for their status reports.
	askedAbout Position // The term and number of the record about which we have asked them.
}

// IsRepair reports whether the reason was derived from the peers' status reports, which describe their disks. A status
// report may be older than the record: the record travels in another packet that can overtake it, and a connection may
// have broken unnoticed. The caller therefore ends the record for such a reason only if all peers have answered its
// last request for a new status report.
func (r Reason) IsRepair() bool { return r == RolledBack || r == LeftOver }

// Evaluate returns the reason for which the record of n has to end. If ask is true, the caller must first ask all peers
// for a new status report. That happens once for each record that seems to need a repair.
func (e *Ending) Evaluate(n *Node, s *Surroundings) (why Reason, ask bool) {
	isActive := s.Members != 0 || s.InUse || s.Candidate // A node that is alone may be in the middle of being configured.
	switch {
	case !n.InForce():
		return NoReason, false
	case s.HasObstacle && isActive:
		return Obstacle, false
	case !s.CountsMajority:
		return NoReason, false
	case s.Fenced && !s.Replaced && !n.reachesMostVoters(s.Members):
		return Fencing, false
	}
	why = n.needForRepair(s)
	wasAsked := e.hasAsked && e.askedAbout == n.newest.Position
	e.hasAsked, e.askedAbout = why != NoReason, n.newest.Position
	return why, e.hasAsked && !wasAsked
}

// needForRepair says why the record has nothing left to protect. Lost votes are no reason, and neither is the lack of
// a current disk: the last writes may be on a disk that is merely out of sight.
func (n *Node) needForRepair(s *Surroundings) Reason {
	foreign, otherDisks := n.ofOtherIncarnations(s.Members), s.Disks&^nodes.Of(n.self)
	switch {
	case s.Replaced: // Without the record we would go on as Primary (rule ReplacedPrimary).
	case !s.InUse && IsMajority(foreign, n.newest.Voters):
		return LeftOver
	case !s.AllDisks || s.CurrentDisk || s.AnotherMayWrite:
	case !s.InUse && otherDisks != 0 && otherDisks&^foreign == 0:
		return LeftOver
	case n.reachesMostVoters(s.Members) && n.allStartOver(s.Disks):
		return RolledBack
	}
	return NoReason
}

// reachesMostVoters reports whether a majority of the record's voters are connected, whether or not they still have
// their votes. A minority cannot tell that it knows all disks: a node with new meta data knows only those in its
// configuration, and del-peer takes them out of that.
func (n *Node) reachesMostVoters(members nodes.Set) bool {
	return IsMajority(members|nodes.Of(n.self), n.newest.Voters)
}

// allStartOver reports whether each of the given nodes says that its disk was rolled back to the same generation as all
// other disks.
func (n *Node) allStartOver(disks nodes.Set) bool {
	return disks != 0 && disks&^with(n.peers.startOver, n.self, n.disk.startsOver) == 0
}

// ofOtherIncarnations returns those of the given peers whose record is neither of our incarnation nor known to have
// ended.
func (n *Node) ofOtherIncarnations(peers nodes.Set) (foreign nodes.Set) {
	peers.Each(func(peer int) {
		theirs := n.peers.incarnations[peer]
		foreign = with(foreign, peer, theirs != 0 && theirs != n.newest.Incarnation && theirs != n.vote.Ended)
	})
	return foreign
}

// CouldCount reports whether the record would have a majority if all of the given nodes were connected. members are the
// connected peers. A voter that is merely away may still have its vote.
func (n *Node) CouldCount(among, members nodes.Set) bool {
	return IsMajority(among&^n.Lost(members), n.newest.Voters)
}
