package cluster

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/quorum"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/state"
)

// This file decides how each node is counted for quorum. OwnVote, Voter and Departure feed DRBD's count, which package
// quorum carries out (rule QuorumCount). A volume with a record, the Paxos agreement on its Primary, also needs a
// majority of that record's voters. Electorate says which voters to drop, so that this majority does not stop a Primary
// that DRBD's count lets go on.

// OwnVote returns how our own node is counted (rule QuorumCount). client says that it is meant to have no disk. Such a
// node counts as a client as soon as it begins to detach, because its disk would otherwise raise the minimum redundancy
// for that moment.
func OwnVote(disk state.Disk, client bool) quorum.Vote {
	switch {
	case disk == state.UpToDate:
		return quorum.UpToDate
	case client && (disk == state.Diskless || disk == state.Detaching):
		return quorum.Diskless
	case disk != state.Diskless:
		return quorum.Present
	}
	return quorum.Unknown
}

// Voter describes a configured peer.
type Voter struct {
	Barred    bool // The options keep it out of the count.
	Client    bool // It is meant to have no disk.
	IsPresent bool
	Disk      state.Disk // It is valid only with IsPresent.

	// These fields count only for a node that is away.
	Newcomer   bool // It has never been met, and is no voter of the record.
	Excluded   bool // It has left with an Outdated disk.
	Quorumless bool // It had lost quorum before we did, or the record has dropped it.
}

// Vote returns how the peer is counted (rule QuorumCount). With a minimum redundancy, a node without quorum is still
// counted, because otherwise fewer copies would be enough.
func (v Voter) Vote(conf quorum.Conf) quorum.Vote {
	switch {
	case v.Barred:
		return quorum.None
	case v.Client && v.IsPresent:
		return quorum.Diskless
	case v.Client:
		return quorum.MissingDiskless
	case v.IsPresent && v.Disk == state.UpToDate:
		return quorum.UpToDate
	case v.IsPresent:
		return quorum.Present
	case v.Newcomer:
		return quorum.None
	case v.Excluded:
		return quorum.Outdated
	case v.Quorumless && conf.Redundancy == quorum.Off:
		return quorum.Quorumless
	}
	return quorum.Unknown
}

// Departure describes a peer whose connection has just ended.
type Departure struct {
	InOrder             bool       // The nodes had agreed on the disconnect.
	Disk                state.Disk // The peer's disk before it.
	MustPersistOutdated bool       // The resource has quorum, and the peer can store Outdated before it leaves.
	PersistedOutdated   bool       // The peer has stored that its disk is not UpToDate.
	LeftPrimary         bool       // We are Primary, and the peer was not.
}

// Excludes reports whether the peer is excluded from the quorum count (rule QuorumCount). If the peer need not store
// Outdated first, the states decide, as in DRBD.
func (d Departure) Excludes() bool {
	switch {
	case !d.InOrder || d.Disk < state.Inconsistent:
		return false
	case d.MustPersistOutdated:
		return d.PersistedOutdated
	}
	return d.Disk <= state.Outdated || d.LeftPrimary
}

// Electorate describes the voters of a record as a Primary sees them.
type Electorate struct {
	Voters  nodes.Set
	Present nodes.Set // The Primary and the peers that it replicates with.
	Disks   nodes.Set // The nodes that are meant to have a disk.
	Leaving nodes.Set // The nodes that are about to leave in order.
	LeftOut nodes.Set // The absent nodes that are excluded from DRBD's count.
}

// Staying returns the disks that remain when the leaving nodes have gone.
func (e Electorate) Staying() nodes.Set { return e.Present & e.Disks &^ e.Leaving }

// Spare returns the nodes that should not be voters, so that the Primary keeps its majority wherever DRBD's count gives
// it quorum (rule SpareVoters). quorate says whether that count gives quorum to the disks that stay.
//
// A node that is leaving is never made a voter. The only other nodes that are dropped are absent, and cannot be made
// voters either. So no record undoes the change of the previous one, and the changes come to an end.
func (e Electorate) Spare(quorate bool) nodes.Set {
	return e.Leaving&^e.Voters | e.dropped(quorate)
}

// dropped returns the nodes that the Primary has to do without. There are none as long as the disks that stay are a
// majority, because a fail-over may need all voters.
func (e Electorate) dropped(quorate bool) nodes.Set {
	switch {
	case !quorate || record.IsMajority(e.Staying(), e.Voters):
		return 0
	case e.Leaving != 0 && !record.IsMajority(e.Present&^e.Leaving, e.Voters):
		return e.Voters&^e.Present | e.Leaving
	}
	return e.LeftOut
}
