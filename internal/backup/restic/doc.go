// Package restic keeps the states of a resource in a repository of restic, by running that program.
//
//	view --> tree: one file for each piece, through FUSE --> restic backup --> a snapshot with the data
//	         table: the version and the digest of each piece --> restic backup --stdin --> a note that makes it a state
//
//	Reader <-- restic mount, restic dump
//
// It has the types and the rules of package folder, and docs/internals/backup.md has the format. In this package a "snapshot" is
// always one of restic's.
//
// These things hold at every moment, and so also after a kill:
//
//  1. Data are a state only by a note, which is written after restic has stored all of them without an error.
//  2. No snapshot is ever changed. All that changes is a further note, so a store that only appends will do.
//  3. A piece has the version that it has in the parent only if the daemon has noted no write to it since.
//  4. Only snapshots with our tag are forgotten, and only after every snapshot of the repository has been read.
//  5. restic runs without a cache, so each command reads what a new machine would read.
//  6. Nothing is pruned without a check just before.
package restic
