package md

// ChecksumEpoch says whether a disk keeps checksums of its blocks, and which stored checksums are valid. It lies in
// reserved fields of version 9, which kernel DRBD and urbd 0.4 fill with zeroes when they attach the disk. So an epoch
// survives only if neither has written data without updating the checksums.
//
// Each value but the constants is a random number. The stored checksums are valid if the label of their area has the
// same number.
type ChecksumEpoch uint64

const (
	NoChecksumEpoch ChecksumEpoch = 0 // The disk has no checksums, or another program has attached it since.
	ChecksumsWanted ChecksumEpoch = 1 // The disk has no checksums now, and gets them as soon as it has the room.

	// ChecksumsDeclined says that an administrator wants no checksums on the disk. It is stored as an epoch of 0, which
	// urbd 0.5 reads as NoChecksumEpoch.
	ChecksumsDeclined ChecksumEpoch = 2
)

// NewChecksumEpoch makes an epoch from a random number.
func NewChecksumEpoch(random uint64) ChecksumEpoch { return ChecksumEpoch(random | 1<<63) }

// IsActive reports whether s is a random epoch, and so can validate stored checksums.
func (s ChecksumEpoch) IsActive() bool { return s > ChecksumsDeclined }

// WantsChecksums reports whether the disk has checksums, or gets them as soon as it has the room.
func (s ChecksumEpoch) WantsChecksums() bool { return s == ChecksumsWanted || s.IsActive() }

// Next returns the epoch for checksums that have moved. s must be active.
func (s ChecksumEpoch) Next() ChecksumEpoch { return NewChecksumEpoch(uint64(s) + 1) }
