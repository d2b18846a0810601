package kernelpeer

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
)

// This file builds a status report on behalf of a peer that runs kernel DRBD, which sends none. The cluster's rules
// work on status reports (package peerreport), so they can then treat that peer like any other. A kernel has no stamp,
// the version by which urbd nodes compare disks within one generation. This file therefore also has the resync rules
// that replace those which compare stamps.

// Observed is what a peer has said about a volume in DRBD's own packets.
type Observed struct {
	Node     uint8
	Role     state.Role
	Disk     state.Disk
	HasGen   bool   // The peer has announced the generations of a disk.
	Gen      uint64 // The current UUID in that announcement, or 0.
	Shown    uint64 // The last generation of which we know that the peer's applications saw it.
	Writers  nodes.Set
	Dagtag   uint64      // How far the peer's own writes have got.
	Size     unit.Sector // The size of our volume. A kernel keeps the same.
	Serial   uint32      // The serial number of our own status report.
	IsSource bool        // We are the target of a resync from the peer.
}

// BareReport returns a status report that claims nothing but the disk state and the generation. Its stamp equals no
// other, and it counts as having bits toward us.
func (s *Observed) BareReport() peerreport.Report {
	return peerreport.Report{Disk: s.Disk, Gen: s.Gen, Shown: s.Shown, Size: s.Size, Stamp: peerreport.Stamp{Line: ^uint64(s.Node)}, Flags: peerreport.Dirty}
}

// Report returns the status report that the kernel would send. It always echoes our last report, and is always Durable,
// because a kernel stores its state before it announces it. A Primary's dagtag is the position of its stamp.
func (m *Mirror) Report(observed *Observed) peerreport.Report {
	s := observed.BareReport()
	if m.lostItsPrimary && (m.Resync == FromPeer || observed.IsSource) {
		s.Disk = state.UpToDate // The kernel says so only after it has given us the writes that we lack.
	}
	if s.Disk == state.UpToDate && observed.HasGen {
		s.Shown = s.Gen
	}
	s.Writers, s.Echo = observed.Writers, observed.Serial
	if observed.Role == state.Primary {
		s.Stamp.Rank, s.Stamp.At, s.Writers = peerreport.Counted, observed.Dagtag, nodes.Of(int(observed.Node))
		s.Flags |= peerreport.Primary | peerreport.Leads | peerreport.Feeds
	}
	s.Flags |= peerreport.Durable | peerreport.Follows.If(s.Disk == state.UpToDate && s.Writers != 0)
	return s
}

// AwaitsOffer reports whether we have to offer the kernel a resync. relation is how our generation relates to the
// kernel's.
func (m *Mirror) AwaitsOffer(ourDisk state.Disk, relation uuid9.Relation) bool {
	return m.Resync == ToPeer && ourDisk == state.UpToDate && relation != uuid9.Older
}

// ShouldResync is peerreport.ShouldResync with the kernel as the source. Between consistent disks of one generation,
// only the kernel's own decision shows that it has more writes.
func (m *Mirror) ShouldResync(theirs, mine *peerreport.Report, relation uuid9.Relation) bool {
	if relation == uuid9.Same && mine.Disk > state.Inconsistent {
		return m.WillSyncUs() && peerreport.CanMakeEqual(theirs, mine)
	}
	return peerreport.ShouldResync(theirs, mine, relation)
}

// Marks describes our bits toward the kernel.
type Marks struct {
	InSameGeneration bool   // Some stand for writes that the kernel missed while it had our generation.
	Last             uint64 // The position of our stamp when the last one was set.
	Pending          bool   // We have writes of a third node, and do not know yet whether the kernel has them.
}

// MayClearBits is peerreport.MayClearBits toward a kernel. theirs has the state that we have given to the kernel's
// disk.
func (m *Mirror) MayClearBits(mine, theirs *peerreport.Report, marks Marks) bool {
	sameData := min(mine.Disk, theirs.Disk) == state.UpToDate && uuid.Same(mine.Gen, theirs.Gen)
	accountedFor := !marks.Pending || mine.HasTracked(marks.Last)
	hasOtherSource := mine.Is(peerreport.Follows|peerreport.Direct) && !theirs.Is(peerreport.Leads) // We would decline its offer.
	isResyncDue := m.Resync == ToPeer || m.WillSyncUs() && !hasOtherSource
	return sameData && !isResyncDue && !marks.InSameGeneration && accountedFor
}
