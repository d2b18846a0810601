package md

// Seal says whether a disk keeps checksums of its blocks. It lies in reserved fields of version 9, which kernel DRBD
// and urbd 0.4 fill with zeroes when they attach the disk. So a seal is still there only if neither has written data.
//
// Each value but the constants is a random number. The checksums count if the label of their area has it too.
type Seal uint64

const (
	NoSeal     Seal = 0 // The disk has no checksums, or another program has attached it since.
	SealWanted Seal = 1 // The disk has no checksums now, and gets them as soon as it has the room.

	// SealDeclined says that an administrator wants no checksums on the disk. It is stored as a seal of 0, which urbd 0.5
	// reads as NoSeal.
	SealDeclined Seal = 2
)

// DrawSeal makes a seal of a random number.
func DrawSeal(random uint64) Seal { return Seal(random | 1<<63) }

// IsDrawn reports whether s may vouch for checksums.
func (s Seal) IsDrawn() bool { return s > SealDeclined }

// WantsSums reports whether the disk has checksums, or gets them as soon as it has the room.
func (s Seal) WantsSums() bool { return s == SealWanted || s.IsDrawn() }

// Next returns the seal for checksums that have moved. It is as random as s, which is drawn.
func (s Seal) Next() Seal { return DrawSeal(uint64(s) + 1) }
