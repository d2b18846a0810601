// Package findings remembers, for one attached disk, the blocks in which a verify has found it to differ from a
// peer's disk. Nobody knows which version of such a block is right, so none may be copied until an administrator
// has chosen a direction.
//
// A finding is no bit in the bitmap. The bitmap says what a resync owes, and means the same to kernel DRBD and to
// every version of urbd. A list has two facts for a range of sectors and a peer:
//
//   - Found: a verify has seen a difference, and nothing has ended it since. This is only shown, and becomes bits
//     when a direction is chosen. It may cover more than was found, but never less.
//   - Kept: our disk has not been written there since a moment at which the peer's disk had all our writes to the
//     range. This may cover less than is true, but never more.
//
// After a crash a resync copies whole extents of the activity log, which may contain a found block. It leaves out a
// block only if each of the two disks keeps it toward the other. Neither disk then has a write that the other lacks.
//
// These invariants make that safe:
//
//  1. A write ends both facts for its sectors, toward all peers (Write).
//  2. A write does not begin while the superblock may say that one of its sectors is kept (Write, BeginStore, EndStore).
//  3. The superblock says that a sector is kept only after a flush has made the content that was seen stable
//     (BeginFlush, EndFlush).
//  4. Where room is short, neighbouring ranges become one that is found and not kept.
//
// Any other program that uses the disk writes a superblock without the list. The findings are then forgotten on this
// disk, and no block is kept.
//
// A List lives as long as its disk is attached. The package is pure: no I/O and no clock.
//
// A full resync toward a peer ends all keeping toward it, because one of the disks may have been set back. The nodes of
// a verify tell the other disks of each range (P_FOUND), so that those keep it too.
package findings
