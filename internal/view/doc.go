// Package view opens a frozen view: a temporary, crash-consistent, copy-on-write snapshot of all volumes of a resource.
// The process that opens a view is its owner.
//
//	daemon --old blocks, before their first overwrite--> receive --> scratch file
//	                                                                     |
//	ReadAt:  1. read the disk   2. wait until the daemon has sent all   3. lay the kept blocks over what was read
//
// A block that was overwritten during step 1 has arrived after step 2. A daemon that has let a write proceed without
// its old blocks refuses step 2, and so does one that has ended. So a read returns the data of the view's instant, or
// fails.
//
// The owner writes the scratch file. If it is slow, stopped or out of space, only the view suffers.
// docs/internals/views.md has the whole design.
//
// The files:
//
//	view.go         the interfaces
//	open.go         opening a view
//	frozen.go       the connection to the daemon
//	volume.go       the three steps of a read
//	disk.go         reading the lower disk
//	scratch.go      the file of the old blocks
//	checksums.go    verifying what was read
//	source.go       what only a backup needs: thawing, and scattered reads
//	throttle.go     yielding to applications
//	generations.go  how the data generations of two disks are related
//	copies.go       requests about a block that has no good copy
//	buffer.go       aligned memory
//
// The packages below:
//
//	protocol  the messages between the owner and the daemon
//	views     the daemon's side
//	viewer    serving a view to a command through NBD
//	verbs     the command line
//	e2e       tests on real daemons
package view
