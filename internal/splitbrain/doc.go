// Package splitbrain is "urbdadm split-brain": it describes a split brain, repairs it on the
// node that gives way, and keeps what that node loses.
//
// The resync that ends a split brain overwrites the blocks that either node has changed. A node
// learns its peer's blocks only from a connection, so a repair has these steps:
//
//  1. Save the blocks that this node has changed, and a digest of the volume, by which an image is checked later.
//  2. Connect with --discard-my-data. The nodes merge their bitmaps, and the daemon runs the
//     handler before-resync-target. The handler is urbdadm, which refuses while a repair holds
//     the volume (lock.go). The connection ends before the resync has written anything.
//  3. Save the other blocks of the merged bitmap, which only the peer has changed.
//  4. Connect again, and let the resync run.
//
// The daemon keeps the bitmap in memory. It is read from the disk while that is detached, which
// also keeps every writer away.
package splitbrain
