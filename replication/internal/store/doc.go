// Package store keeps the meta data of one attached disk, and orders their writes: the superblock, the bitmap, the
// activity log with its sequence number, and the findings of verifies.
//
// A Store begins at an attach (Open) and ends at the detach (Close). It is never used for the next disk, so a callback
// that holds a Store can check IsOpen to see whether its work still counts. A closed Store has no bitmap and no log. It
// still returns the last content of its superblock, from which a volume without a disk takes its size and the disks
// that it has met.
//
// The package is pure. The caller queues jobs, asks Next which one may start, and starts it. Each start and each
// completion returns a Todo: the I/O to issue, or the job that has ended.
//
// A Store guarantees this order on the disk:
//
//  1. One job runs at a time, in the order of the queue. A transaction of the activity log goes before all jobs, and
//     interrupts a write of the bitmap.
//  2. A transaction is written after the superblock that makes an attach read the log, and after the bitmap pages of
//     the extents that it evicts. Those pages, all other meta data and the writes to those extents are stable by then.
//     If they are known to be stable already, the transaction has no flush.
//  3. A bitmap page is written after a flush of the blocks that a resync has brought.
//  4. PRIMARY_IND is cleared only after a write of the bitmap during which nobody used the log.
//  5. A slot that gets all bits has a flag in the superblock until those bits are written.
//  6. After a failed flush no job writes anything but a superblock that says Inconsistent.
//  7. While the meta data move, no superblock declares an incomplete bitmap valid.
//  8. The continuation of each job runs exactly once. It gets false if the job has failed, or the disk has gone.
//
// The methods that report what is stored allow for a crash at this moment, after which an attach may find either the
// superblock that is being written or the one before it.
//
// These calls would break an invariant, and panic:
//
//   - starting other work than Next names, or reporting I/O that was not issued;
//   - closing a Store while its I/O is in flight;
//   - replacing the log while a write holds one of its extents, or moving the meta data while I/O is in flight;
//   - changing a bit of a closed Store.
package store
