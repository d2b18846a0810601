package standing

import (
	"cmp"
	"math/bits"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
)

// Rank says which of two disks of one generation is trusted more.
type Rank uint8

// Ranks.
const (
	Attached Rank = iota // it may have lost its cache
	Crashed              // so it may, but it was Primary: it has all that was flushed
	Counted              // its node saw each write to it
	Foremost             // it was Primary, and applications saw more of it than others may have
)

// Stamp names the data of a disk within their generation: equal stamps, equal data.
type Stamp struct {
	Rank Rank
	Line uint64 // drawn when nobody knew what the disk holds
	At   uint64 // how far the writes have got since
}

// Less tells whether s gives way to o.
func (s Stamp) Less(o Stamp) bool {
	return cmp.Or(cmp.Compare(s.Rank, o.Rank), cmp.Compare(s.At, o.At), cmp.Compare(s.Line, o.Line)) < 0
}

// Same tells whether both name the same data.
func (s Stamp) Same(o Stamp) bool { return s.Line == o.Line && s.At == o.At }

// Flags of a Standing.
type Flags uint16

// Flags.
const (
	Primary  Flags = 1 << iota
	Leads          // a Primary that has data: Shown and Stamp name them
	Follows        // the disk has the data of a Primary, and gets its writes
	Direct         // one of the Writers has good data on its own disk
	Vouched        // nobody may have gone on without the disk unnoticed
	Firm           // generation and state of the disk are on stable storage
	Feeds          // the receiver gets the sender's writes
	Dirty          // the sender has bits toward the receiver
	Declines       // it wants no resync from the receiver
	Turns          // a Primary that is about to begin a generation
	Lone           // the sender knows no node but the receiver
	Patient        // it does without the receiver's writes while much of a resync from that is left
	Returns        // a Primary whose engine ends as planned: its applications wait for the next one
	Flushes        // it can ask each of its Primaries when the receiver has told of all that those wrote
	Settled        // The generation that the sender shows or holds is stable on all disks that followed its Primary.
	Relays         // Some peers of the sender are yet to hear that its generation is settled.
)

// If is f where on holds.
func (f Flags) If(on bool) Flags {
	if on {
		return f
	}
	return 0
}

// Standing is what a node says of a volume to one peer, whenever some of it has changed.
type Standing struct {
	Disk    state.Disk
	Flags   Flags
	Gen     uint64 // current UUID of the disk
	Shown   uint64 // the generation that applications see
	Size    unit.Sector
	Stamp   Stamp
	Sure    uint64    // up to here the sender knows who else has the writes
	Writers nodes.Set // Primaries that write to the sender, itself too
	Serial  uint32    // grows when what the receiver said so far no longer counts
	Echo    uint32    // the receiver's last Serial
	Next    uint64    // the generation that one of two Primaries is about to begin; of a Secondary: that a lost one was

	// Superseded is the receiver's generation if the sender knows that the cluster has gone on from it,
	// and 0 otherwise. Older versions send zeroes here and ignore what they receive.
	Superseded uint64
}

// Is tells whether all flags of f are set.
func (s *Standing) Is(f Flags) bool { return s.Flags&f == f }

// Whole tells whether the disk holds the data of one moment.
func (s *Standing) Whole() bool { return s.Disk >= state.Outdated && s.Disk != state.DUnknown }

// TwoWrite tells whether more than one Primary writes: each node then counts in an order of its own.
func (s *Standing) TwoWrite() bool { return bits.OnesCount64(uint64(s.Writers)) > 1 }

// clean tells whether the node knows of no block in which the other may differ.
func (s *Standing) clean() bool { return !s.Is(Dirty) && s.Sure == s.Stamp.At }

// peers tells whether a and b are whole disks of one generation and size.
func peers(a, b *Standing) bool {
	return a.Whole() && b.Whole() && a.Size == b.Size && uuid.Same(a.Gen, b.Gen)
}

// Alike tells whether two disks are equal: by their stamps, or since neither has a bit toward the
// other. Each block in which two disks differ has one on one of them.
func Alike(a, b *Standing) bool {
	return peers(a, b) && (a.Stamp.Same(b.Stamp) || a.clean() && b.clean())
}

// Forgets tells whether the bits of self toward peer say nothing any more. marked is how far the
// writes had got when the last of them was set.
func Forgets(self, peer *Standing, marked uint64) bool {
	if !peers(self, peer) || !peer.Is(Firm) || peer.Echo != self.Serial || self.Stamp.Line != peer.Stamp.Line {
		return false
	}
	if self.Writers == 0 && peer.Writers == 0 {
		return self.Stamp.At == peer.Stamp.At
	}
	return self.Writers == peer.Writers && self.Is(Follows) && peer.Is(Follows) && peer.Sure >= marked
}

// Gives tells whether source has data that target lacks, and may give them now. kin is what the
// target's generation is to the source's. One that is not firm could be the worse disk after a power cut.
func Gives(source, target *Standing, kin uuid9.Kin) bool {
	return lacks(source, target, kin) && Serves(source, target) && source.Is(Firm) && source.Size == target.Size && !target.Is(Declines)
}

func lacks(source, target *Standing, kin uuid9.Kin) bool {
	switch {
	case target.Disk < state.Inconsistent || target.Is(Follows):
		return false
	case kin != uuid9.Same:
		return kin == uuid9.Older
	case target.Disk == state.Inconsistent:
		return true
	case target.Disk == state.UpToDate || Alike(source, target) || source.Writers != target.Writers:
		return false
	}
	return source.Writers != 0 || target.Stamp.Less(source.Stamp)
}

// Serves tells whether a resync can end with equal disks: nobody writes to one of them alone. A
// Primary with good data is the only source of its peers.
func Serves(source, target *Standing) bool {
	switch {
	case source.Disk != state.UpToDate:
		return false
	case source.TwoWrite() && target.Is(Leads):
		return source.Is(Leads) && target.Writers&^source.Writers == 0
	case source.TwoWrite() && (!target.Is(Flushes) || source.Writers != target.Writers):
		return false // stamps can't tell when both have the writes of both
	case source.Is(Leads):
		return target.Writers&^source.Writers == 0
	case source.Writers != target.Writers:
		return false
	case source.Writers == 0:
		return !target.Is(Primary)
	}
	return source.Is(Follows) && !target.Is(Direct)
}
