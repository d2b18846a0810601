package peerreport

import (
	"cmp"
	"math/bits"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
)

// This file defines the status report that the nodes of a cluster send each other about a volume, and the rules that
// compare two reports: whether the disks are equal, and which one may resync the other. A generation is a DRBD current
// UUID. A stamp is the version of a disk's data within their generation. A Primary leads when it has announced which
// data its applications see, and a disk follows when it has those data and gets the Primary's writes. A single pass is
// a resync from a disk whose Primary the target cannot reach, so the target stays Inconsistent.

// Rank says which of two disks of one generation is trusted more.
type Rank uint8

// Ranks.
const (
	Attached Rank = iota // The disk was attached, and may have lost its cache before.
	Crashed              // The disk may have lost its cache, but its node was Primary, so it has every flushed write.
	Counted              // The disk's node has seen every write to it.
	Foremost             // The disk's node was Primary, and applications saw data that other disks may lack.
)

// Stamp identifies the data of a disk within their generation, like a position in a log of writes. Disks with equal
// stamps have equal data.
type Stamp struct {
	Rank Rank
	Line uint64 // A random ID of the sequence of writes. A new one is chosen when the disk's exact content is unknown.
	At   uint64 // The position in that sequence.
}

// Less reports whether a disk with the stamp s is the target of a resync with a disk that has the stamp o.
func (s Stamp) Less(o Stamp) bool {
	return cmp.Or(cmp.Compare(s.Rank, o.Rank), cmp.Compare(s.At, o.At), cmp.Compare(s.Line, o.Line)) < 0
}

// Same reports whether both stamps name the same data.
func (s Stamp) Same(o Stamp) bool { return s.Line == o.Line && s.At == o.At }

// Flags are the boolean fields of a Report.
type Flags uint16

// Each flag describes the sender of a Report, or the sender's disk.
const (
	Primary           Flags = 1 << iota
	Leads                   // The sender is a Primary that has data. Shown and Stamp name those data.
	Follows                 // The disk has the data of a Primary, and gets its writes.
	Direct                  // One of the Writers has UpToDate data on its own disk.
	KnownCurrent            // No node can have written without this disk and without the sender's knowledge.
	Durable                 // The generation and the state of the disk are on stable storage.
	Feeds                   // The receiver gets the sender's writes.
	Dirty                   // The sender has dirty bits toward the receiver.
	Declines                // The sender wants no resync from the receiver.
	BeginsGeneration        // The sender is a Primary that is about to begin a generation.
	HasOnePeer              // The sender knows no node but the receiver.
	AllowsWithholding       // The receiver may withhold its writes from the sender while much of a resync from the receiver is left.
	Returns                 // The sender is a Primary whose engine ends as planned. Its applications wait for the next engine.
	// The sender can use P_FLUSH_REQUESTS with each of its Primaries, to learn when the receiver has reported
	// all their writes.
	Flushes
	Settled // The generation that the sender shows or holds is stable on all disks that followed its Primary.
	Relays  // Some peers of the sender are yet to hear that its generation is settled.
)

// If returns f if on is true, and no flags otherwise.
func (f Flags) If(on bool) Flags {
	if on {
		return f
	}
	return 0
}

// ResyncFlags are the boolean fields of a Report that the first releases did not have. Those releases send none of
// them, and ignore the ones that they receive.
type ResyncFlags uint8

// Each flag describes how the sender stands toward a resync with the receiver.
const (
	KnowsFlags ResyncFlags = 1 << iota // The sender acts on the other flags of this type. A kernel does not.
	// The sender has no source that can make its disk UpToDate. It takes a single pass from the receiver, or
	// the receiver's Outdated data.
	AcceptsUnstableSource
	SinglePass // The resync that the sender offers or gives copies the marked blocks once, and is told of no later write.
	Waits      // The sender's disk is Inconsistent, and needs data that the receiver has.
	// The sender was demoted without quorum. It wants a resync even from a disk that seems equal to its own.
	Rechecks
	// The sender does not know yet which other nodes have some writes that came before its stamp. TrackedUpTo cannot
	// express that, because the positions of the stamp may begin after those writes.
	HasUntrackedWrites
	Hangs // A disk of the sender, of any volume, has work, and has completed nothing for some seconds.
)

// If returns f if on is true, and no flags otherwise.
func (f ResyncFlags) If(on bool) ResyncFlags {
	if on {
		return f
	}
	return 0
}

// Report is the status report that a node sends to one peer about a volume, whenever a part of it has changed.
type Report struct {
	Disk        state.Disk
	Flags       Flags
	Gen         uint64 // The current UUID of the disk.
	Shown       uint64 // The generation that applications see.
	Size        unit.Sector
	Stamp       Stamp
	TrackedUpTo uint64    // Up to this position of Stamp, the sender knows which other nodes have the writes.
	Writers     nodes.Set // The Primaries that write to the sender, which may include the sender.
	Serial      uint32    // The sender raises it when the receiver's earlier answers no longer count.
	Echo        uint32    // The last Serial that the sender has got from the receiver.
	// Next is the generation that one of two Primaries is about to begin. In a Secondary's report it is the generation
	// that a lost Primary was about to begin.
	Next uint64

	// Superseded is the receiver's generation if the sender knows that the cluster has gone on from it,
	// and 0 otherwise.
	Superseded uint64

	// Queued is the receiver's generation if the sender is being synchronised with a newer one, and is going
	// to pass that on. Otherwise it is 0.
	Queued uint64
	Resync ResyncFlags

	Need       Need
	StoreFlags StoreFlags
}

// StoreFlags coordinate the storing of the newest generation among the nodes of a volume without a record. Releases
// before 0.6 neither send nor read them.
type StoreFlags uint8

// These are the bits of StoreFlags.
const (
	AsksToStore StoreFlags = 1 << iota // The sender's quorum has to store the newest generation, because some disk may lack it.
	WouldForget                        // The receiver asks for that, and the sender has not done it yet.
)

// Need says whether a Primary keeps its quorum if the receiver leaves it in order. The receiver cannot work that out,
// because the Primary may reach other nodes than the receiver does.
type Need uint8

// The values of Need.
const (
	NeedUnknown Need = iota // The sender is no Primary with quorum.
	Spared
	Needed
)

// Says reports whether all resync flags of f are set.
func (s *Report) Says(f ResyncFlags) bool { return s.Resync&f == f }

// Is reports whether all flags of f are set.
func (s *Report) Is(f Flags) bool { return s.Flags&f == f }

// IsConsistent reports whether the disk holds consistent data, which may be old.
func (s *Report) IsConsistent() bool { return s.Disk >= state.Outdated && s.Disk != state.DUnknown }

// HasTwoWriters reports whether more than one Primary writes. Each node then counts the writes in its own order.
func (s *Report) HasTwoWriters() bool { return bits.OnesCount64(uint64(s.Writers)) > 1 }

// HasTracked reports whether the sender knows which other nodes have the writes up to a position of its stamp.
func (s *Report) HasTracked(at uint64) bool {
	return s.TrackedUpTo >= at && !s.Says(HasUntrackedWrites)
}

// clean reports whether the sender knows of no block in which the receiver's disk may differ.
func (s *Report) clean() bool {
	return !s.Is(Dirty) && s.TrackedUpTo == s.Stamp.At && !s.Says(HasUntrackedWrites)
}

// areComparable reports whether a and b are consistent disks of the same generation and size.
func areComparable(a, b *Report) bool {
	return a.IsConsistent() && b.IsConsistent() && a.Size == b.Size && uuid.Same(a.Gen, b.Gen)
}

// HaveEqualData reports whether two disks have equal data. They do if their stamps are equal, or if neither has a bit
// toward the other, because each block in which two disks differ has a bit on one of them.
func HaveEqualData(a, b *Report) bool {
	return areComparable(a, b) && (a.Stamp.Same(b.Stamp) || a.clean() && b.clean())
}

// MayClearBits reports whether self may drop its bits toward peer because the disks are known to be equal. marked
// is the stamp's position at which the last of those bits was set.
func MayClearBits(self, peer *Report, marked uint64) bool {
	if !areComparable(self, peer) || !peer.Is(Durable) || peer.Echo != self.Serial || self.Stamp.Line != peer.Stamp.Line {
		return false
	}
	if self.Writers == 0 && peer.Writers == 0 {
		return self.Stamp.At == peer.Stamp.At
	}
	return self.Writers == peer.Writers && self.Is(Follows) && peer.Is(Follows) && peer.HasTracked(marked)
}

// ShouldResync reports whether source has data that target lacks, and may send them now. relation is how the target's
// generation relates to the source's. The source must be Durable, or it could turn out to be the worse disk after a
// power cut.
func ShouldResync(source, target *Report, relation uuid9.Relation) bool {
	helps := CanMakeEqual(source, target) || target.Says(AcceptsUnstableSource) && Improves(source, target, relation)
	return MayTake(target, relation) && Lacks(source, target, relation) && helps && source.Is(Durable)
}

// MayTake is the part of ShouldResync that does not depend on the source's report. It is false for most peers most of
// the time, so a source checks it before it builds its own report.
func MayTake(target *Report, relation uuid9.Relation) bool {
	mayBeBehind := relation == uuid9.Older || relation == uuid9.Same && target.Disk != state.UpToDate
	return mayBeBehind && !target.Is(Declines)
}

// Improves reports whether source has better data than target, although a resync cannot make the target
// UpToDate. That is so if a Primary writes to the source alone, or if the source is Outdated.
func Improves(source, target *Report, relation uuid9.Relation) bool {
	isWorse := relation == uuid9.Older && target.Disk == state.Outdated || target.Disk == state.Inconsistent && (relation == uuid9.Older || relation == uuid9.Same)
	if !isWorse || !source.Says(KnowsFlags) || target.Writers != 0 || target.Is(Primary) || source.Is(Primary) {
		return false
	}
	return WrittenAlone(source, target) || source.Disk == state.Outdated && source.Writers == 0
}

// WrittenAlone reports whether source follows a Primary that does not write to target.
func WrittenAlone(source, target *Report) bool {
	return source.Is(Follows) && source.Writers != 0 && target.Writers == 0
}

// Confirms reports whether target wants a resync from source only as a confirmation that their disks are equal. If both
// want one, neither gets it.
func Confirms(source, target *Report) bool {
	return target.Says(Rechecks) && source.Says(KnowsFlags) && !source.Says(Rechecks) && HaveEqualData(source, target) && CanMakeEqual(source, target)
}

// Lacks reports whether target needs data that source has.
func Lacks(source, target *Report, relation uuid9.Relation) bool {
	switch {
	case target.Disk < state.Inconsistent || target.Is(Follows) || source.Size != target.Size:
		return false
	case relation != uuid9.Same:
		return relation == uuid9.Older
	case target.Disk == state.Inconsistent:
		return true
	case target.Disk == state.UpToDate || source.Writers != target.Writers:
		return false
	case HaveEqualData(source, target):
		return Confirms(source, target)
	}
	return source.Writers != 0 || target.Stamp.Less(source.Stamp)
}

// CanMakeEqual reports whether a resync from source to target can end with equal disks, which requires that no node
// writes to only one of them. A Primary with an UpToDate disk is the only source for its peers.
func CanMakeEqual(source, target *Report) bool {
	switch {
	case source.Disk != state.UpToDate:
		return false
	case source.HasTwoWriters() && target.Is(Leads):
		return source.Is(Leads) && target.Writers&^source.Writers == 0
	case source.HasTwoWriters() && (!target.Is(Flushes) || source.Writers != target.Writers):
		return false // Stamps cannot show when both disks have the writes of both Primaries.
	case source.Is(Leads):
		return target.Writers&^source.Writers == 0
	case source.Writers != target.Writers:
		return false
	case source.Writers == 0:
		return !target.Is(Primary)
	}
	return source.Is(Follows) && !target.Is(Direct)
}
