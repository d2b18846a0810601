// Package checksum keeps a sum for each block of a disk, and checks each block that leaves the disk against it.
//
//	| data | index, 64 pages, index, 64 pages, ..., label | bitmap | activity log | superblock |
//
// A page has the sums of 4 MiB. A region is 256 MiB, and its index has a hash of each of its pages. The label lists the
// regions that are open for changes.
//
// A sum is sure, or only a hint. A block that does not fit a sure sum is corrupt. A block that does not fit a hint is
// unverified, and so is one that has data and no sum. For an unverified block the Guard asks another copy, and raises no alarm of its own.
//
// A Guard stands between the operations on data and the disk. To its caller a mismatch is a failed read, and a wait for
// sums or for a peer is a slow disk. The package is pure: its Host does the I/O and tells the time. So the engine and the
// simulator run the same rules:
//
//  1. A sum comes from a whole block that the disk has written or zeroed, or from a read on which another copy agrees. A
//     block lacks its sum after a failed write, or two changes that overlap in time.
//  2. The caller leaves the memory of a write alone until the write has ended.
//  3. A region changes only while the stable label says that it is open. It is closed by writing its pages and its index,
//     a flush, and writing the label.
//  4. A page is sure only if it fits the hash in its index. An index counts only if it fits its own hash, which covers its
//     place and the disk's epoch. All other pages are hints, and so are those of a region that was open at a crash or at a
//     failed flush. A block that fits a hint was once written, so it is served.
//  5. The caller has the epoch in the stable superblock before it writes, and takes it out before it writes past the Guard.
//  6. A read is checked in whole blocks. A hole is believed only where no block is known to have data.
//  7. A mismatch counts only when a second read into other memory finds it too. Changes of those blocks wait meanwhile.
//  8. An unverified block is not served or learnt before each disk whose copy counts has been asked. An equal copy ends the
//     doubt. A different one wins if it fits the sum of its own disk, or our hint.
//  9. A write of a part of a block gives it a sum if the old block is seen to fit its own. A block that is known to be corrupt
//     stays so until each of its sectors is written. Any other block lacks its sum afterwards.
//
// docs/internals/checksums.md has the format, and the parts of other packages.
package checksum
