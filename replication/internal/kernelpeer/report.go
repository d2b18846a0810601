package kernelpeer

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/standing"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
)

// This file puts a kernel's standing together, and has the rules for resyncs that take the place of those which
// compare stamps.

// Said is what a peer has said of a volume in packets other than a standing.
type Said struct {
	Node     uint8
	Role     state.Role
	Disk     state.Disk
	HasGen   bool   // The peer has announced the generations of a disk.
	Gen      uint64 // The current UUID in that announcement, or 0.
	Shown    uint64 // The last generation of which we know that the peer's applications saw it.
	Writers  nodes.Set
	Dagtag   uint64      // How far the peer's own writes have got.
	Size     unit.Sector // The size of our volume. A kernel keeps the same.
	Serial   uint32      // The serial number of our own standing.
	IsSource bool        // We are the target of a resync from the peer.
}

// Bare returns a standing that claims nothing but the disk and its generation. Its stamp is equal to no other,
// and it counts as having bits toward us.
func (s *Said) Bare() standing.Standing {
	return standing.Standing{Disk: s.Disk, Gen: s.Gen, Shown: s.Shown, Size: s.Size, Stamp: standing.Stamp{Line: ^uint64(s.Node)}, Flags: standing.Dirty}
}

// Standing returns the standing that the kernel would send. It has always answered our last one, and is always
// Firm, because a kernel stores its state before it tells it. A Primary's dagtag is the position of its stamp.
func (m *Mirror) Standing(said *Said) standing.Standing {
	s := said.Bare()
	if m.lostItsPrimary && (m.Resync == FromPeer || said.IsSource) {
		s.Disk = state.UpToDate // The kernel says so only after it has given us the writes that we lack.
	}
	if s.Disk == state.UpToDate && said.HasGen {
		s.Shown = s.Gen
	}
	s.Writers, s.Echo = said.Writers, said.Serial
	if said.Role == state.Primary {
		s.Stamp.Rank, s.Stamp.At, s.Writers = standing.Counted, said.Dagtag, nodes.Of(int(said.Node))
		s.Flags |= standing.Primary | standing.Leads | standing.Feeds
	}
	s.Flags |= standing.Firm | standing.Follows.If(s.Disk == state.UpToDate && s.Writers != 0)
	return s
}

// AwaitsOffer reports whether we have to offer the kernel a resync. kin is what our generation is to the kernel's.
func (m *Mirror) AwaitsOffer(ourDisk state.Disk, kin uuid9.Kin) bool {
	return m.Resync == ToPeer && ourDisk == state.UpToDate && kin != uuid9.Older
}

// Gives is standing.Gives with the kernel as the source. Between whole disks of one generation only the kernel's own
// decision shows that it has more.
func (m *Mirror) Gives(theirs, mine *standing.Standing, kin uuid9.Kin) bool {
	if kin == uuid9.Same && mine.Disk > state.Inconsistent {
		return m.WillSyncUs() && standing.Serves(theirs, mine)
	}
	return standing.Gives(theirs, mine, kin)
}

// Marks describes our bits toward the kernel.
type Marks struct {
	InSameGeneration bool   // Some stand for writes that the kernel missed while it had our generation.
	Last             uint64 // The position of our stamp when the last one was set.
	Pending          bool   // We have writes of a third node, and do not know yet whether the kernel has them.
}

// Forgets is standing.Forgets toward a kernel: it reports whether we may drop our bits. theirs has the state that
// we judge the kernel's disk to be in.
func (m *Mirror) Forgets(mine, theirs *standing.Standing, marks Marks) bool {
	sameData := min(mine.Disk, theirs.Disk) == state.UpToDate && uuid.Same(mine.Gen, theirs.Gen)
	accountedFor := !marks.Pending || mine.IsSureOf(marks.Last)
	hasOtherSource := mine.Is(standing.Follows|standing.Direct) && !theirs.Is(standing.Leads) // We would decline its offer.
	isResyncDue := m.Resync == ToPeer || m.WillSyncUs() && !hasOtherSource
	return sameData && !isResyncDue && !marks.InSameGeneration && accountedFor
}
