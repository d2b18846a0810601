package provision

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// This file decides which new disks get checksums. They never make a disk too small, so no refusal depends on them.

// maxChecksumSector is the size of the block that one checksum covers.
const maxChecksumSector = 4096

// ChecksumRequestFor returns the checksums to request for a disk whose volume needs so many bytes, or nil if it is to
// have none.
func (s *Spec) ChecksumRequestFor(data, meta *protocol.DiskFacts, needs uint64) *protocol.ChecksumRequest {
	if s.NoChecksums || data == nil || meta != nil || data.Sector > maxChecksumSector {
		return nil
	}
	return &protocol.ChecksumRequest{Needs: needs}
}

// DescribeChecksums is the line of a plan about the checksums of a new disk.
func (s *Spec) DescribeChecksums(disk string, w *protocol.ChecksumRequest, shape md.Shape) string {
	switch {
	case s.NoChecksums:
		return disk + " gets no checksums."
	case w == nil:
		return disk + " gets no checksums. They need the meta data on the same disk, and sectors of at most 4 KiB."
	case w.DataCapacity(shape) != 0:
		return disk + " gets checksums, by which it notices a block that has changed silently."
	}
	enough, err := mdfile.CapacityForChecksums(shape, unit.SectorsOf(w.Needs))
	if err != nil || enough == shape.Capacity {
		return disk + " is too small for checksums."
	}
	return fmt.Sprintf("%s gets no checksums, because the volume needs their room. With %d KiB more it would have them.", disk, (enough-shape.Capacity)>>10)
}

// MetaDiskSize returns the bytes that external meta data need for a disk of size bytes.
func MetaDiskSize(size uint64, slots uint32) uint64 {
	const superblockAndLog = 36 << 10
	return max(md.MinDevice, superblockAndLog+md.BitmapBytes(unit.SectorsOf(size), unit.BlockSize, slots))
}

// Stamp derives the device UUID of new meta data from a seed and a node's name. A repeated command derives the same value,
// and so recognises the meta data that an interrupted run has written.
func Stamp(seed, node string) uint64 {
	sum := sha256.Sum256([]byte("urbdadm init\x00" + seed + "\x00" + node))
	return binary.BigEndian.Uint64(sum[:]) | 1
}

// assumedSpeed is the bytes per second by which the plan estimates a disk that has to write its zeroes.
const assumedSpeed = 200e6

// SlowZeroesText is the line of a plan that estimates how long a disk takes to write its zeroes.
func SlowZeroesText(disk, node string, bytes uint64) string {
	takes := max(time.Duration(float64(bytes)/assumedSpeed)*time.Second, time.Second)
	return fmt.Sprintf("%s of %s may have to write each of its zeroes. That takes %v at %.0f MB/s.", disk, node, takes, assumedSpeed/1e6)
}
