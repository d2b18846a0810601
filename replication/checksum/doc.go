// Package checksum keeps a sum for each block of a disk, and checks each block that leaves the disk against it.
//
//	| data | index, 64 pages, index, 64 pages, ..., label | bitmap | activity log | superblock |
//
// A page has the sums of 4 MiB. A region is 256 MiB, and its index has a hash of each of its pages. A block whose sum is
// unknown is served unchecked. In doubt a sum is forgotten, because a false alarm is worse than a missing check.
//
// A Guard stands between the operations on data and the disk. To its caller a mismatch is a failed read, and a wait for
// sums is a slow disk. The package is pure: its Host does the I/O and tells the time. So the engine and the simulator run
// the same rules:
//
//  1. A sum comes from a whole block that the disk has written, or from a request to Learn. Every other change makes it
//     unknown, and so do two changes of one block that overlap in time.
//  2. The caller leaves the memory of a write alone until the write has ended.
//  3. A region changes only while it is open. It is opened by a durable write of a void index. It is closed by writing its
//     pages, a flush, and writing its index. So a crash loses the sums of the open regions, and needs no recovery. Only
//     a change that can give no sum skips the opening, where the index is void already, so that a thin disk stays thin.
//  4. A page counts only if it fits the hash in its index. An index counts only if it fits its own hash, which covers its
//     place and the disk's seal.
//  5. The caller has the seal in the stable superblock before it writes, and takes it out before it writes past the Guard.
//  6. A read is checked in whole blocks. A hole is believed only where no sum is known.
//  7. A mismatch counts only when a second read into other memory finds it too. Changes of those blocks wait meanwhile.
//  8. After a failed flush the sums of all open regions are unknown.
//
// docs/internals/checksums.md has the format, and the parts of other packages.
package checksum
