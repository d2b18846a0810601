// Package restic is the backup engine that stores a resource's backups in a restic repository, by running that program.
//
//	view --> tree: one file for each piece, through FUSE --> restic backup --> a snapshot with the data
//	         table: the version and the digest of each piece --> restic backup --stdin --> a note that commits the backup
//
//	Reader <-- restic mount, restic dump
//
// In this package a "snapshot" is always one of restic's. A "piece" is a range of 4 to 32 MiB of a volume, which restic
// sees as a file. A "note" is a metadata record in the tag of a small snapshot. The notes form a log, whose replay
// gives the catalog. docs/internals/backup.md describes the format.
//
// These invariants hold at every moment, and therefore also after a kill:
//
//   - Data become a backup only by a note, which is written after restic has stored all of them without an error.
//   - No snapshot is ever changed. Every change is a further note, so an append-only store is enough.
//   - A piece keeps its parent's version only if the daemon has tracked no write to it since.
//   - Only snapshots with our tag are forgotten, and only after every snapshot of the repository has been read.
//   - restic runs without a cache, so each command reads what a new machine would read.
//   - Nothing is pruned without a check just before.
//
// The files:
//
//	program.go    running restic, and classifying its failures
//	machine.go    the check that restic and FUSE are usable
//	locks.go      restic's locks
//	snapshots.go  listing and forgetting snapshots
//	notes.go      the notes, and the catalog that they form
//	table.go      the table of a backup's pieces
//	tree.go       the FUSE file system from which restic reads a view
//	writer.go     Writer
//	overlap.go    the check for a pruning that has overlapped a Writer
//	reader.go     Reader
//	mount.go      "restic mount"
//	maintain.go   Do: pins, retention and pruning
//	check.go      "restic check", and the daily verification
//	repair.go     "urbdadm backup --repair"
//	memory.go     this node's own records of corruption and of the expected backups
//	register.go   a repository that lists other repositories, for the CSI driver
package restic
