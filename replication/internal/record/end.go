package record

import "github.com/urbd/urbd/replication/internal/nodes"

// This file decides when a node ends a record without being told to (rule 15). The commands that end a record, and
// the peers that report its end, lead to Node.End directly.

// Reason says why a record ends.
type Reason uint8

// Reasons.
const (
	NoReason        Reason = iota // The record stays.
	Obstacle                      // The options or a peer allow no record.
	OlderPeer                     // The record has two Primaries, and a peer does not know what that means.
	PromotedWithout               // This node was promoted while it knew of no record, and the record names another Primary.
	Fencing                       // The Primary goes on with a minority of the voters, because a peer is fenced.
	VotesLost                     // The record could never count again, because too many voters have lost their vote.
	NoCurrentDisk                 // The record could never allow a promotion again, because no disk has its data.
)

// Surroundings are what rule 15 needs to know about the rest of the node.
type Surroundings struct {
	HasObstacle    bool // The options or a connected peer allow no record.
	CountsMajority bool // The resource goes by the rules of a cluster, and has quorum majority.

	InUse     bool // This node is Primary, or was so until its daemon was replaced.
	Candidate bool // This node is being promoted.
	Replaced  bool // This node is in use, and another node was promoted later (rule 13).
	Fenced    bool // This node is in use, a peer counts as fenced, and DRBD's count gives quorum.

	Members nodes.Set // The peers that replicate with us.
	Mesh    nodes.Set // All configured nodes, this one included.

	AllDisks        bool // All disks that any connected node knows of are connected.
	CurrentDisk     bool // One of the connected disks is current, even if it is Outdated.
	AnotherMayWrite bool // Another node is Primary, or may still be.
}

// Ending is the state that a node keeps for rule 15. It is kept in memory only.
type Ending struct {
	unrecorded bool // We were promoted while we knew of no record.

	doubts  bool     // The record seems to need a repair, and we have asked the peers for their standings.
	doubted Position // The record about which we have asked them.
}

// NotePromotion notes a promotion of this node. unrecorded says that no record has allowed that promotion.
func (e *Ending) NotePromotion(unrecorded bool) { e.unrecorded = unrecorded }

// Unrecorded reports whether this node was promoted without the record. It then does not count as replaced.
func (e *Ending) Unrecorded() bool { return e.unrecorded }

// IsRepair reports whether the reason rests on the standings of the peers. Those may be older than the record, because
// reports overtake standings, and a connection may have broken unnoticed. The caller therefore ends the record for
// such a reason only if all peers have answered its last question.
func (r Reason) IsRepair() bool { return r == VotesLost || r == NoCurrentDisk }

// Judge returns the reason for which the record of n has to end. If ask is true, the caller must first ask all peers
// for a new standing. That happens once for each record that seems to need a repair.
func (e *Ending) Judge(n *Node, s *Surroundings) (why Reason, ask bool) {
	isActive := s.Members != 0 || s.InUse || s.Candidate // A node that is alone may be in the middle of being configured.
	switch {
	case !n.InForce():
		return NoReason, false
	case s.HasObstacle && isActive:
		return Obstacle, false
	case !s.CountsMajority:
		return NoReason, false
	case n.meetsOlderPeer():
		return OlderPeer, false
	}
	e.unrecorded = e.unrecorded && s.InUse && n.Replaced()
	switch {
	case e.unrecorded:
		return PromotedWithout, false
	case s.Fenced && !s.Replaced && !n.reachesMostVoters(s.Members):
		return Fencing, false
	}
	why = n.needForRepair(s)
	wasAsked := e.doubts && e.doubted == n.newest.Position
	e.doubts, e.doubted = why != NoReason, n.newest.Position
	return why, e.doubts && !wasAsked
}

// needForRepair says why the record seems to be of no more use. A vote that cannot be stored is no reason. Its node
// could not store the end either, and would have the record back after a restart.
func (n *Node) needForRepair(s *Surroundings) Reason {
	switch {
	case s.Replaced: // Without the record we would go on as Primary (rule 13).
	case !s.AllDisks || !n.reachesMostVoters(s.Members) || s.AnotherMayWrite:
	case n.majorityIsLost(s) && n.Unstored(s.Members) == 0:
		return VotesLost
	case !s.CurrentDisk:
		return NoCurrentDisk
	}
	return NoReason
}

// reachesMostVoters reports whether a majority of the record's voters are connected, whether or not they still have
// their votes. A minority cannot tell that it knows all disks: a node with new meta data knows only those in its
// configuration, and del-peer takes them out of that.
func (n *Node) reachesMostVoters(members nodes.Set) bool {
	return IsMajority(members|nodes.Of(n.self), n.newest.Voters)
}

// majorityIsLost reports whether the record would lack a majority even if all configured nodes were connected. A voter
// that is merely away may still have its vote.
func (n *Node) majorityIsLost(s *Surroundings) bool {
	lost := n.Lost(s.Members)
	return lost != 0 && !IsMajority(s.Mesh&^lost, n.newest.Voters)
}

// meetsOlderPeer reports whether the record has two Primaries, and a peer does not know what that means.
func (n *Node) meetsOlderPeer() bool { return n.newest.Pairing == Together && n.pair.older != 0 }
