// Package knowndisks remembers which disk each volume of a node had, and refuses a disk that is not the right one,
// or that was written while urbd did not have it. It keeps one note for each volume, as JSON:
//
//	/var/lib/urbd/disks/RESOURCE.NODE-ID.VOLUME
//
// A note holds three kinds of evidence:
//
//   - The stamp is the device UUID in DRBD's superblock. It tells whose meta data these are, wherever they lie. A clone
//     has the stamp of its origin. create-md clears the stamp, and the next attach draws a new one.
//   - The identity of a disk is what the disk keeps under a new device name, and does not pass on to a clone: a WWID, for
//     example. Some disks have none.
//   - Samples are checksums of a few blocks, taken when a data disk is let go. They tell a clone of that disk from an
//     empty disk and from an earlier copy, and they show that the disk has been mounted directly.
//
// A whole note can only lead to a refusal if the node knows the stamp or the disk. So lost notes refuse nothing. A damaged
// note refuses each used disk that it may have been about. An administrator overrules a note by a new stamp
// (AcceptedStamp), without writing to the folder.
//
// DRBD keeps the device UUID and does not use it. Since accept-disk writes only that field, it works also where
// /var/lib/urbd is read-only or out of sight.
package knowndisks
