// Package folder is the backup engine that stores a resource's backups as chains of qcow2 images in a folder.
// docs/internals/backup.md describes the format.
//
//	2027-01-04T211500Z-17/volume0.qcow2      2027-01-05T211500Z-18/volume0.qcow2      heads, which are empty
//	          |                                        |
//	layers/17-0.qcow2  <----------------------  layers/18-0.qcow2                     the blocks
//
// A Writer adds a backup, verifies it by reading it back, and prunes the old ones. A Reader reads one backup, also
// while a Writer is running. Do carries out the operations that need no volume.
//
// These invariants hold at every moment, and therefore also after a kill or a power cut:
//
//   - A backup's folder has its final name only while the backup is durable.
//   - The catalog lists only such backups.
//   - A layer changes only in blocks that a higher layer hides from every backup which reads it.
//   - An intact backup is removed only after the blocks that its successor adds have been verified.
//
// The files:
//
//	catalog.go      the table of contents, and the space reserved for it
//	markers.go      the empty files that pin a backup or record a failed check
//	head.go         the folder of one backup
//	layer.go        one image with its hashes
//	chain.go        the layers of one volume, read as a whole
//	prefetch.go     readahead for scattered blocks
//	hashqueue.go    hashing blocks in batches
//	lease.go        mutual exclusion of senders
//	writer.go       Writer, and the order of its steps
//	volume.go       writing one volume
//	readback.go     verification of the stored blocks
//	modified.go     detection of files that somebody else has modified
//	prune.go        crash recovery, and removing backups
//	merge.go        merging the layers of removed backups
//	reader.go       List, and Reader for sequential reads
//	ranges.go       random reads
//	differences.go  comparing a backup with other data
//	operation.go    Do
//	repair.go       rebuilding the catalog
//	errors.go       which errors mean corruption
package folder
