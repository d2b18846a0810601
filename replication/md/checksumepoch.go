package md

// ChecksumEpoch says whether a disk keeps checksums of its blocks, and which stored checksums are valid. It lies in
// reserved fields of version 9, which kernel DRBD and urbd 0.4 fill with zeroes when they attach the disk. So an epoch
// survives only if neither has written data without updating the checksums.
//
// Each value but the constants is a random number. The stored checksums are valid if the label of their area has the
// same number.
type Seal uint64

const (
	NoSeal     Seal = 0 // The disk has no checksums, or another program has attached it since.
	SealWanted Seal = 1 // The disk has no checksums now, and gets them as soon as it has the room.

	// ChecksumsDeclined says that an administrator wants no checksums on the disk. It is stored as an epoch of 0, which
	// urbd 0.5 reads as NoChecksumEpoch.
	SealDeclined Seal = 2
)

// NewChecksumEpoch makes an epoch from a random number.
func DrawSeal(random uint64) Seal { return Seal(random | 1<<63) }

// IsActive reports whether s is a random epoch, and so can validate stored checksums.
func (s Seal) IsDrawn() bool { return s > SealDeclined }

// WantsSums reports whether the disk has checksums, or gets them as soon as it has the room.
func (s Seal) WantsSums() bool { return s == SealWanted || s.IsDrawn() }

// Next returns the epoch for checksums that have moved. s must be active.
func (s Seal) Next() Seal { return DrawSeal(uint64(s) + 1) }
