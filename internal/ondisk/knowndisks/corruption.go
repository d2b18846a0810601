package knowndisks

import (
	"bytes"
	"slices"

	"github.com/urbd/urbd/replication/checksum"
)

// This file tells one corrupt block from the writes of a direct mount. An attach has found that some samples, the
// checksums of a few blocks from the last detach, no longer match. The disk's own stored checksums then show which
// blocks have changed. A single one that is no superblock counts as corruption, and those checksums keep it from being
// served after the attach.

// extent is the range of a sample, in bytes.
type extent struct{ from, end uint64 }

// superblocks are the offsets, from the start of a file system, of the blocks that may be the only one which a mount
// changes: the superblock of most file systems, of JFS, and of Btrfs.
var superblocks = []uint64{0, 32 << 10, 64 << 10}

// isOneCorruptBlock reports whether all changed samples are explained by one block that no mount would have written.
// The disk must have checksums.
func (j *checker) isOneCorruptBlock(changed []extent) bool {
	sums := j.MetaData.StoredChecksums()
	var all []uint64
	for _, e := range changed {
		mismatches, ok := j.mismatchesIn(sums, e)
		if !ok || len(mismatches) != 1 {
			return false
		}
		all = append(all, mismatches...)
	}
	return len(slices.Compact(all)) == 1 && !j.mayBeSuperblock(all[0])
}

// mismatchesIn returns the blocks of a range that have no matching checksum. A sample lies within one page of
// checksums.
func (j *checker) mismatchesIn(sums *checksum.Plan, e extent) (mismatches []uint64, ok bool) {
	page := sums.StoredPage(e.from, func(block []byte, at uint64) bool {
		_, err := j.Disk.ReadAt(block, int64(at))
		return err == nil
	})
	block := make([]byte, checksum.BlockBytes)
	for at := e.from; at < e.end; at += checksum.BlockBytes {
		if _, err := j.Disk.ReadAt(block, int64(at)); err != nil || page == nil {
			return nil, false
		}
		sum := checksum.At(page, int(at%checksum.PageBytes/checksum.BlockBytes))
		isEmpty := sum == checksum.Unknown && bytes.Count(block, []byte{0}) == len(block)
		if !isEmpty && sum != checksum.Of(block) {
			mismatches = append(mismatches, at)
		}
	}
	return mismatches, true
}

func (j *checker) mayBeSuperblock(at uint64) bool {
	i := slices.IndexFunc(heads, func(head uint64) bool { return slices.Contains(superblocks, at-head) })
	return i == 0 || i > 0 && j.mayBeContainer()
}

// mayBeContainer reports whether the disk begins with a partition table, LUKS or LVM, so that a file system may begin further in.
func (j *checker) mayBeContainer() bool {
	start := make([]byte, sampleBytes)
	if _, err := j.Disk.ReadAt(start, 0); err != nil {
		return true
	}
	return bytes.Equal(start[510:512], []byte{0x55, 0xaa}) || bytes.HasPrefix(start, []byte("LUKS")) || bytes.Contains(start[:2048], []byte("LABELONE"))
}
