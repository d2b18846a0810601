// Package unit holds the units that every layer counts in, and the
// conversions between them.
//
//	Sector 512 B ──► Bit 4 KiB (BM_BLOCK_SHIFT 12) ──► Extent 4 MiB (AL_EXTENT_SHIFT 22)
package unit

// Sector is an address or a length in units of 512 bytes, whatever the logical
// block size of a device.
type Sector uint64

// Bit is an index into a bitmap: one bit stands for 4096 bytes.
type Bit uint64

// Extent is an activity-log extent: 4 MiB (AL_EXTENT_SHIFT 22).
type Extent uint32

const (
	SectorShift = 9  // bytes to sectors
	BitShift    = 12 // bytes to bits, BM_BLOCK_SHIFT
	ExtentShift = 22 // bytes to activity-log extents, AL_EXTENT_SHIFT

	SectorSize = 1 << SectorShift
	BlockSize  = 1 << BitShift
	ExtentSize = 1 << ExtentShift

	SectorsPerBit    = 1 << (BitShift - SectorShift)
	SectorsPerExtent = 1 << (ExtentShift - SectorShift)
	BitsPerExtent    = 1 << (ExtentShift - BitShift)
)

// Bytes returns the length in bytes.
func (s Sector) Bytes() uint64 { return uint64(s) << SectorShift }

// SectorsOf returns the number of whole sectors in n bytes.
func SectorsOf(n uint64) Sector { return Sector(n >> SectorShift) }

// BitOf returns the bit that holds s (BM_SECT_TO_BIT).
func BitOf(s Sector) Bit { return Bit(s >> (BitShift - SectorShift)) }

// Sector returns the first sector of b (BM_BIT_TO_SECT).
func (b Bit) Sector() Sector { return Sector(b) << (BitShift - SectorShift) }

// BitsFor returns how many bits a device of n sectors has; the last one may
// cover less than 4 KiB.
func BitsFor(n Sector) Bit { return Bit((n + SectorsPerBit - 1) / SectorsPerBit) }

// ExtentOf returns the activity-log extent that holds s.
func ExtentOf(s Sector) Extent { return Extent(s >> (ExtentShift - SectorShift)) }

// Sector returns the first sector of e.
func (e Extent) Sector() Sector { return Sector(e) << (ExtentShift - SectorShift) }

// Outward returns the half-open range of the bits that the sectors [from, from+n) touch. These are the bits to mark
// out of sync for a write to those sectors.
func Outward(from, n Sector) (first, end Bit) {
	return BitOf(from), BitsFor(from + n)
}

// Inward returns the half-open range of the bits that the sectors [from, from+n) cover completely. The range is
// empty if first >= end. These bits may be marked in sync once the sectors are equal on both disks. capacity is the
// size of the device. The last bit counts as covered when the sectors reach the end of the device.
func Inward(from, n, capacity Sector) (first, end Bit) {
	first, end = BitsFor(from), BitOf(from+n)
	if from+n >= capacity {
		end = BitsFor(capacity)
	}
	return first, end
}
