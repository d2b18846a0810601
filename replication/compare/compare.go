// Package compare describes the one operation that the core offers for checking and repairing replicas. A comparison
// reads one range of a volume on every good disk, at the same point in the order of writes.
//
// The comparing node locks the range against its own writes, and each disk reads the range after all earlier writes. So
// on the only Primary, and where there is no Primary, copies that differ in a comparison really differ on the disks.
//
// A comparison may carry a replacement, which makes it a compare-and-write. The Primary writes the replacement before
// it unlocks the range, but only if every disk still has what an earlier comparison has seen. No lock is held between
// two comparisons, so the caller may take any time to choose a replacement.
//
// A comparison is dropped when a role or the set of good disks changes, and when it keeps a write waiting for long.
package compare

import (
	"crypto/sha256"

	"github.com/urbd/urbd/replication/unit"
)

// Kind says what a comparison returns.
type Kind uint8

const (
	Digests Kind = iota // The digest of each copy.
	Holes               // Whether each copy is a hole. Nothing is read, and no write waits.
	Data                // The data of one copy.
	Forget              // The Backfillers forget their stored checksums of the range. Nothing is read.

	// A Question is sent as a comparison of one of these kinds. No Request has them.

	AskOpinion
	AskData
)

// MaxBytes returns the size of the largest range that a comparison of this kind takes.
func (k Kind) MaxBytes() uint32 {
	switch k {
	case Holes:
		return 1 << 30
	case AskOpinion, AskData:
		return QuestionBlocks * unit.BlockSize
	}
	return 1 << 20
}

// Reading says how the read of a comparison treats the checksums that the disk stores. A disk without checksums ignores
// it.
type Reading uint8

const (
	Checked     Reading = iota // The read fails with ErrnoMismatch if a block does not fit its checksum. Peers are asked about an unverified block.
	Examining                  // As Checked, but no peer is asked, and the engine reports a Check.
	Backfilling                // As Examining, but first each unverified block gets a checksum.
	AsIs                       // Nothing is checked.
	Forgetting                 // The checksums of the range become unknown, and nothing is read.
	Vouching                   // No block fails the read. The engine's digest is the disk's Opinion.
)

// ErrnoMismatch is EILSEQ. The engine ends a read with it if a block does not fit its stored checksum.
const ErrnoMismatch = 84

// Check is what the stored checksums of a disk say about its copy. The numbers are on the wire.
type Check uint8

const (
	Unchecked Check = iota // The disk stores no checksums, or the comparison has not asked.
	Lacks                  // A block is unverified. All others fit.
	Fits                   // Each whole block matches its stored checksum, trusted or not, or is zero and has none.
	Fails                  // A block does not fit its checksum. Such a copy also counts as unreadable.
)

// Algorithm is the name by which the core asks the engine for the digest of a comparison. The digest is SHA-256, which
// the engine computes outside its thread. The simulator's digests depend on this text.
const Algorithm = "sha256 of a look"

// Digest is the SHA-256 of a copy.
type Digest [sha256.Size]byte

// Tag is the tag of the write of a replacement. No block device has that many tags.
const Tag = 0xffff

// Request asks for a comparison. The range is whole logical blocks of the volume.
type Request struct {
	Kind   Kind
	Sector unit.Sector
	Bytes  uint32

	// From is the node whose copy is read for the kind Data.
	From uint8
	// Keeps makes all disks exempt the range from the resync after a crash if the copies differ, because that resync
	// might overwrite the good copy.
	Keeps bool
	// Finds, together with Keeps, makes each disk store the difference like a finding of a verify.
	Finds bool
	// Tested has a bit for each node whose disk is detached if it cannot read the range, unless it is the last good
	// one.
	Tested uint32
	// MustRead makes every disk read the range. Otherwise a disk that was slow to fail a read within the range says at
	// once that it cannot read it, although an application may have written there since.
	MustRead bool
	// AsIs makes the disks read without verifying their stored checksums.
	AsIs bool
	// Backfillers has a bit for each node whose disk computes the missing checksums of the range, for the kind Digests.
	// Each disk does so before the copies are compared, so after a difference the caller has to send a request of the
	// kind Forget.
	Backfillers uint32
	// Expected makes this a comparison with a replacement. It has the Copies of an earlier comparison of the Digests of
	// the same range.
	Expected []Copy
}

// Copy is what one disk has in the range.
type Copy struct {
	Node         uint8
	IsUnreadable bool
	Check        Check
	IsHole       bool   // Only for Holes.
	Digest       Digest // Only for Digests.
}

// Outcome says how a comparison has ended.
type Outcome uint8

const (
	Seen        Outcome = iota // Every good disk has answered.
	Replaced                   // The replacement is being written. Its write ends with a completion of Tag.
	Changed                    // The disks no longer have what was expected, so nothing is written.
	Dropped                    // The comparison was dropped, or could not begin. A later one may succeed.
	NoGoodDisk                 // No good disk is in reach.
	Unsupported                // The node of a good disk runs a program that cannot compare.
	NotPrimary                 // Only a node that is the only Primary writes a replacement.
	OutOfRange                 // The volume does not have such a range.
)

// Result is what a comparison has found. Only Outcome is valid unless that is Seen.
type Result struct {
	Outcome Outcome
	Copies  []Copy // One for each good disk, in the order of the node-ids.
	Disks   int    // How many disks the volume is configured to have.
	Block   uint32 // The logical block size of the volume, in bytes.

	IsOnlyPrimary   bool // This node can write a replacement.
	HasOtherPrimary bool // Another node may be writing, so copies may differ for a moment.

	// Buf names the engine's buffer with the data for the kind Data, or is 0. The engine has to free it.
	Buf uint32
}

// Span is a range of sectors.
type Span struct{ From, End unit.Sector }
