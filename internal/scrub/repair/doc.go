// Package repair compares the copies of a range of a volume, and repairs those that are unreadable, corrupt or
// outvoted.
//
// It is built on the core's comparisons, and has no state of its own. Several calls may run at once. These rules decide
// a block:
//
//   - If all readable copies agree, an unreadable one is repaired from them. A corrupt copy, which fails its stored checksum, counts as unreadable.
//   - Among copies that differ, one that matches its checksum beats those that have none, unless they are a majority. Any other difference is a dispute. There an administrator names a node, or lets a majority of all configured disks win.
//   - A readable or corrupt copy is overwritten only after it was saved, together with the winner.
//   - The winner is written only if no disk has changed since the decision. So a repair never undoes a write.
//   - What was written is read back. A disk that fails that read is given up, unless it is the last good one.
//   - A disk backfills a checksum only from a block on which all good disks agree.
//
// The files:
//
//	volume.go      the interface to the core
//	compare.go     finding the blocks that differ
//	repair.go      choosing and writing the winner, and undoing that
//	checksums.go   what stored checksums add to both
//	find.go        reading single copies, for views and for the administrator
//	serializer.go  retrying a lost sector on its own
package repair
