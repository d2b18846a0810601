package volume

import (
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

const (
	// Grain divides every size. It is the least growth that apply notices.
	Grain = 4 << 20
	// MaxSize is the largest volume.
	MaxSize = 64 << 40

	// A disk has sectors of one of these sizes.
	SmallSector, LargeSector = 512, 4096

	// slots is how many bitmap slots init gives to the disks of three nodes.
	slots = 4
)

// MinSize returns the smallest volume with a file system, or for "" without one. It is 0 for an unknown file system.
func MinSize(fs string) int64 {
	return map[string]int64{"": Grain, "ext4": 16 << 20, "xfs": 300 << 20}[fs]
}

// DiskSize returns the bytes of a disk that has room for exactly size bytes beside its meta data and its checksums.
func DiskSize(size int64) int64 {
	disk, err := mdfile.CapacityForChecksums(md.DefaultShape(md.Internal, uint64(size), slots), unit.SectorsOf(uint64(size)))
	if err != nil {
		panic(err) // There is a layout for all sizes from Grain to MaxSize.
	}
	return int64(disk)
}
