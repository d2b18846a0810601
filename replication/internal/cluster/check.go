package cluster

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/replication/internal/generation"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
)

// This file has the invariants of a cluster that one node can check by itself. The core describes a volume and its
// peers in a Volume, and the simulator calls Check after each step, when no rule has anything left to do. The messages
// name the rules of docs/internals/protocol.md. A Primary leads when it has announced which data its applications see,
// and a disk follows it when the disk has those data and gets its writes.

// Volume describes a volume on a node of a cluster.
type Volume struct {
	Primary bool
	Disk    state.Disk

	Leads       bool // The node is Primary, and has announced data.
	DiskIsShown bool // The disk has the generation that applications see.
	Announcing  bool // Requests wait until the peers have said whether they follow.
	Survives    bool // Requests wait until the peers with disks have lost a second Primary too.

	Stage         generation.Stage
	HoldsWrites   bool // No write is answered that some disk lacks.
	GenerationDue bool // The next write begins a generation.
	HasProposed   bool // The node has told a second Primary which generation it will begin.

	Follows           bool      // The disk has the data of a Primary, and gets its writes.
	Writers           nodes.Set // The Primaries whose writes reach the node, or are not yet stable and marked.
	PrimaryOutOfReach bool      // The cluster has a Primary that is not connected to the node.

	Quorate   bool
	Overtaken bool // A peer knows a newer generation than the one that applications see.
	Minority  bool // The node and its peers are no majority of the record's voters.

	Members []Member
}

// Member describes a peer that the volume replicates with.
type Member struct {
	Node      int
	Repl      state.Repl
	Claimed   state.Disk // The state that the peer gives its disk.
	Evaluated state.Disk // The state that we give it.

	Leads         bool // The peer is a Primary with data.
	DoesNotFollow bool // The peer has answered our latest status report, and does not follow us.
	IsShown       bool // Its disk has the generation that our applications see.
	Excluded      bool // The peer is excluded from DRBD's quorum count.
}

// Check returns an error if the volume breaks an invariant.
func Check(v *Volume) error {
	if broken := v.brokenInvariant(); broken != "" {
		return errors.New(broken)
	}
	for i := range v.Members {
		if broken := v.brokenToward(&v.Members[i]); broken != "" {
			return fmt.Errorf("toward node %d: %s", v.Members[i].Node, broken)
		}
	}
	return nil
}

func (v *Volume) brokenInvariant() string {
	good := v.Disk == state.UpToDate
	var sources int
	var hasLeader bool
	for i := range v.Members {
		if v.Members[i].Repl.IsTarget() {
			sources++
		}
		hasLeader = hasLeader || v.Members[i].Leads
	}
	isGoodSecondary := good && !v.Primary
	switch {
	case !v.Primary && (v.Leads || v.Announcing):
		return "a Secondary announces data (rule AnnounceData)"
	case v.Primary && good && !v.Leads:
		return "a Primary has a good disk, and has not announced its data (rule AnnounceData)"
	case v.Leads && good && !v.DiskIsShown:
		return "applications see another generation than that of the Primary's good disk (rule AnnounceData)"
	case v.Primary && (v.Disk == state.Consistent || v.Disk == state.Outdated):
		return "a Primary has not decided whether its own disk has its data (rule AnnounceData)"
	case v.Stage != generation.Idle && !v.HoldsWrites:
		return "writes are answered while a generation is being begun (rule NewGeneration)"
	case v.Stage == generation.Wanted:
		return "a generation is wanted, and the peers have not been asked (rule NewGeneration)"
	case v.Follows && !good:
		return "a disk follows a Primary, and is not UpToDate (rule OwnDiskState)"
	case v.Follows && !hasLeader:
		return "a disk follows a Primary that is not there (rule OwnDiskState)"
	case isGoodSecondary && v.PrimaryOutOfReach && !hasLeader:
		return "a disk is UpToDate while a Primary writes out of its reach (rule OwnDiskState)"
	case sources > 1:
		return "the node has accepted two offers of a resync (rule ResyncOffers)"
	case v.Quorate && v.Minority:
		return "the volume has quorum without a majority of the voters (rule SpareVoters)"
	case v.Quorate && v.Overtaken:
		return "a Primary has quorum although a current voter knows newer data (rule CurrentVoters)"
	case v.HasProposed && v.Stage != generation.Asking:
		return "a generation is proposed, and the peers are not being asked about it (rule DualPrimaryData)"
	case v.Survives && !v.Announcing:
		return "requests go on while the loss of a second Primary is not settled (rule DualPrimaryData)"
	}
	return ""
}

func (v *Volume) brokenToward(m *Member) string {
	answersWrites := v.Leads && !v.Announcing && v.Stage == generation.Idle && !v.GenerationDue
	isLeftOut := m.Evaluated == state.Consistent || m.Evaluated == state.Outdated
	switch {
	case answersWrites && isLeftOut && m.IsShown:
		return "a disk of the Primary's generation is left out, and no new generation is due (rule NewGeneration)"
	case m.Leads && !v.Writers.Has(m.Node):
		return "a connected Primary does not count as a writer (rule OwnDiskState)"
	case m.Evaluated == state.UpToDate && m.Claimed != state.UpToDate:
		return "a disk counts as UpToDate although its own node says otherwise (rule PeerDiskState)"
	case v.Leads && m.Evaluated == state.UpToDate && m.DoesNotFollow:
		return "a Primary takes a disk for UpToDate that does not follow it (rule PeerDiskState)"
	case m.Repl.IsTarget() && m.Repl.Syncing() && v.Disk != state.Inconsistent:
		return "the target of a resync is not Inconsistent (rule ResyncOffers)"
	case m.Repl.IsSource() && m.Evaluated == state.UpToDate:
		return "a disk counts as UpToDate while it is offered a resync or gets one (rule ResyncOffers)"
	case m.Excluded:
		return "a connected node is excluded from the count (rule QuorumCount)"
	}
	return ""
}
