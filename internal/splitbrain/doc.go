// Package splitbrain implements "urbdadm split-brain". It describes a split brain, repairs it on the victim, which is
// the node whose changes are discarded, and saves the blocks that the victim loses.
//
// The resync that ends a split brain overwrites the blocks that either node has changed. A node learns which blocks its
// peer has changed only by connecting, so a repair has these steps:
//
//  1. Save the blocks that this node has changed, and a digest of the volume, against which an image is checked later.
//  2. Connect with --discard-my-data. The nodes merge their bitmaps, and the daemon runs the handler
//     before-resync-target. The handler is urbdadm, which refuses while a repair blocks the volume's resync. The
//     connection ends before the resync has written anything.
//  3. Save the other blocks of the merged bitmap, which only the peer has changed.
//  4. Connect again, and let the resync run.
//
// The daemon keeps the bitmap in memory. So the repair detaches the disk to read the bitmap from it, which also keeps
// every writer away.
//
//	report.go    describes a split brain
//	repair.go    the steps above; refusals.go checks whether they may begin
//	lock.go      the lock of a repair, and the files that block a resync
//	save.go      saves the blocks; savefile.go has the format of their file
//	image.go     rebuilds the discarded side; digest.go and checked.go verify it
package splitbrain
