package cluster

import (
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file keeps the data generations from forking when one of two Primaries is lost (rule DualPrimaryData). Proposal
// lets a node finish a change of generation that the lost Primary had announced. Survivor decides how the remaining
// Primary brings the disks back to one version of the data. A stamp names such a version within a generation.

// Proposal is the generation that one of two Primaries has last announced as its next one (rule DualPrimaryData).
//
// Such a Primary begins the generation only when all peers have answered. If it then loses a node that gets its writes,
// it proposes another generation, or begins another one before it answers a write. It tells each node that it has begun
// the generation before it sends any write of that generation. So a node that got the Primary's writes and the
// proposal, but was not told of the beginning, knows that the proposed generation contains no answered write. That node
// may move to the generation as soon as any node reports that it was begun.
type Proposal struct {
	Next, After uint64 // The proposed generation, and the one that it follows.

	wasFed   bool // We were getting the Primary's writes when it made the proposal.
	wasBegun bool // The Primary has told us that it has begun the generation.
}

// Hear notes from a peer's new status report whether the peer makes, keeps or withdraws a proposal.
func (p *Proposal) Hear(is *peerreport.Report) {
	switch {
	case is.Is(peerreport.Primary) && is.Next != 0:
		*p = Proposal{Next: is.Next, After: is.Shown, wasFed: is.Is(peerreport.Feeds)}
	case is.Is(peerreport.Leads) && uuid.Same(is.Shown, p.Next):
		p.wasBegun = true
	default:
		*p = Proposal{}
	}
}

// IsOpen reports whether we may move from the generation gen to the proposed one without lacking a write.
func (p *Proposal) IsOpen(gen uint64, disk state.Disk) bool {
	missedNothing := p.wasFed || disk != state.UpToDate
	return p.Next != 0 && !p.wasBegun && uuid.Same(p.After, gen) && missedNothing
}

// Led reports whether the proposal leads from the generation from to the generation to.
func (p *Proposal) Led(from, to uint64) bool {
	return p.Next != 0 && uuid.Same(p.Next, to) && uuid.Same(p.After, from)
}

// Survivor describes a Primary with data whose peers have all answered. After the loss of a second Primary, each disk
// may have got a different part of that Primary's last writes, and has a stamp of its own. A server is a peer whose
// disk the survivor uses.
type Survivor struct {
	HasGoodDisk  bool
	Waiting      bool // It is waiting for its servers to lose the other Primary too.
	TimeIsUp     bool // The end of that wait has come.
	ServersTaken bool // A server still takes the writes of a Primary that the survivor cannot reach.
	HasStray     bool // A peer follows the survivor alone, but has a stamp of its own. It is called a stray.
}

// Recovery is what a survivor does next.
type Recovery uint8

// These are the results of Survivor.Next. Requests wait during AwaitServers and all that follow it.
const (
	Proceed      Recovery = iota
	Restamp               // Its own disk gets a new stamp, and so becomes the source of all others.
	GiveWay               // It leaves its servers to the other Primary, and has no data.
	AwaitServers          // It begins to wait. Writes may be on their way to the stray follower, so its stamp is not final.
	KeepWaiting
	AdoptStray // It announces the data of the stray follower.
)

// Next returns what the survivor does (rule DualPrimaryData).
func (s Survivor) Next() Recovery {
	switch {
	case s.HasGoodDisk && (s.Waiting || s.HasStray):
		return Restamp
	case s.HasGoodDisk:
		return Proceed
	case !s.Waiting && s.HasStray:
		return AwaitServers
	case s.Waiting && s.ServersTaken && s.TimeIsUp:
		return GiveWay
	case s.Waiting && s.ServersTaken:
		return KeepWaiting
	case s.HasStray:
		return AdoptStray
	}
	return Proceed
}
