// Package model has the types and decisions that the two backup engines, folder and restic, have in common. It does no I/O.
//
//	backup.go     Backup, and whether it may follow another one
//	request.go    what a sender and an engine exchange while a backup is stored
//	listing.go    the contents of a destination
//	operation.go  the operations that need no volume, such as pinning and pruning
//	retention.go  the retention policy
//	snapshot.go   snapshots, which are backups pinned under a name
//	givenup.go    backups with writes that only removed nodes had
//	errors.go     the errors that callers tell apart
package model
