// Package findings remembers, for one attached disk, the blocks in which a verify has found it to differ from a peer's
// disk. Nobody knows which version of such a block is right, so neither may be overwritten until an administrator has
// chosen a direction.
//
// A finding is not a bit in the bitmap. The bitmap says what a resync has to copy, and means the same to kernel DRBD
// and to every version of urbd. A list has two facts for a range of sectors and a peer:
//
//   - Found: a verify has seen a difference, and nothing has removed it since. This is only shown, and becomes bits
//     when a direction is chosen. It may cover more than was found, but never less.
//   - Kept: our disk has not been written there since a moment at which the peer's disk had all our writes to the
//     range. This protects the range from the resync after a crash. It may cover less than is true, but never more.
//
// After a crash a resync copies whole extents of the activity log, which may contain a found block. It skips a block
// only if each of the two disks keeps it toward the other. Neither disk then has a write that the other lacks.
//
// These invariants make that safe:
//
//  1. A write ends both facts for its sectors, toward all peers (Write).
//  2. A write does not begin while the superblock may say that one of its sectors is kept (Write, BeginStore, EndStore).
//  3. The superblock says that a sector is kept only after a flush has made the verified content stable
//     (BeginFlush, EndFlush).
//  4. If the superblock lacks room, neighbouring ranges are merged into one that is found and not kept.
//
// After a full resync with a peer nothing is kept toward it, because one of the disks may have been rolled back. The
// nodes of a verify report each range to the other disks (P_FOUND), so that those keep it too.
//
// Any other program that uses the disk writes a superblock without the list. The findings are then forgotten on this
// disk, and no block is kept.
//
// A List lives as long as its disk is attached. The package is pure: no I/O and no clock.
package findings
