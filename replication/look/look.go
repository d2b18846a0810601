// Package look describes the one operation that the core offers for checking and mending copies: a look at one range of
// a volume on every good disk, at one moment of the volume's history.
//
// The node that looks holds the range against its own writes, and each disk reads it after all earlier writes. So on the
// only Primary, and where there is no Primary, copies that differ in a look differ on the disks.
//
// A look may carry a replacement. The Primary then writes the replacement before it lets go of the range, but only if
// every disk still has what an earlier look has seen. Nothing is held between two looks, so whoever decides about a
// replacement may take any time.
//
// A look is dropped when a role or the set of good disks changes, and when it keeps a write waiting for long.
package look

import (
	"crypto/sha256"

	"github.com/urbd/urbd/replication/unit"
)

// Kind says what a look wants to know.
type Kind uint8

const (
	Sums  Kind = iota // The digest of each copy.
	Holes             // Whether each copy is a hole. Nothing is read, and no write waits.
	Data              // The data of one copy.
)

// MostBytes returns the size of the largest range that a look of this kind takes.
func (k Kind) MostBytes() uint32 {
	if k == Holes {
		return 1 << 30
	}
	return 1 << 20
}

// Algorithm names the digest of a look to the shell. It is SHA-256, which the shell computes beside its thread.
const Algorithm = "sha256 of a look"

// Sum is such a digest.
type Sum [sha256.Size]byte

// Tag is the tag of the write of a replacement. No block device has that many tags.
const Tag = 0xffff

// Request asks for a look. The range is whole logical blocks of the volume.
type Request struct {
	Kind   Kind
	Sector unit.Sector
	Bytes  uint32

	// From is the node whose copy a look for Data reads.
	From uint8
	// Keeps has all disks keep the range out of the resync after a crash, if the copies differ.
	Keeps bool
	// Tested has a bit for a node whose disk is given up if it cannot read the range, unless it is the last good one.
	Tested uint32
	// MustRead has every disk read the range. Otherwise a disk that was slow to fail a read within the range says at once
	// that it cannot read it, although an application may have written there since.
	MustRead bool
	// Expected makes this a look with a replacement. It has the Copies of an earlier look at the Sums of the same range.
	Expected []Copy
}

// Copy is what one disk has in the range.
type Copy struct {
	Node         uint8
	IsUnreadable bool
	IsHole       bool // Only for Holes.
	Sum          Sum  // Only for Sums.
}

// Outcome says how a look has ended.
type Outcome uint8

const (
	Seen        Outcome = iota // Every good disk has answered.
	Replaced                   // The replacement is being written. Its write ends with a completion of Tag.
	Changed                    // The disks no longer have what was expected, so nothing is written.
	Dropped                    // The look was dropped, or could not begin. A later one may succeed.
	NoGoodDisk                 // No good disk is in reach.
	Unsupported                // The node of a good disk runs a program that knows no looks.
	NotPrimary                 // Only a node that is the only Primary writes a replacement.
	OutOfRange                 // The volume does not have such a range.
)

// Result is what a look has found. Only Outcome is valid unless that is Seen.
type Result struct {
	Outcome Outcome
	Copies  []Copy // One for each good disk, in the order of the node-ids.
	Disks   int    // How many disks the volume is configured to have.
	Block   uint32 // The logical block size of the volume, in bytes.

	IsOnlyPrimary   bool // This node can write a replacement.
	HasOtherPrimary bool // Another node may be writing, so copies may differ for a moment.

	// Buf names the shell's buffer with the data of a look for Data, or is 0. The shell has to free it.
	Buf uint32
}

// Span is a range of sectors.
type Span struct{ From, End unit.Sector }
