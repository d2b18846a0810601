// Package disk is the backing devices of an engine: the data of a volume and
// its meta data, on block devices or, in tests and trials, on regular files.
//
//	attach time, ordinary goroutines:  Open --> File: ReadAt, WriteAt, Sync (aligned for O_DIRECT)
//
//	run time, the engine's thread:
//	  Read, Write, Flush, ...          --> Device --parts--> lanes --SQE--> ring
//	  Events.DiskDone(id, errno)       <-- last part <-- Complete <--CQE--+
//
// A File is opened once per process, exclusively, and counted: internal meta
// data share it with the data, an index of an external meta-data device shares
// it with other volumes (O_EXCL would refuse the second opener even within one
// process).
//
// A Device splits what the device can't take at once, goes on after short
// transfers, chooses the way to discard and to zero that the device has, and
// knows whether a flush is worth anything there. What was discarded reads as
// zeroes whatever the device does, and takes no room (discard.go). For a resync it finds
// holes, and clears ranges without changing how the device is provisioned (holes.go).
package disk
