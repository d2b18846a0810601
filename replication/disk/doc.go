// Package disk does the I/O on a volume's backing devices, for both data and meta data. A backing device is a block
// device or a regular file.
//
//	at an attach, in ordinary goroutines:  Open --> File: ReadAt, WriteAt, Sync (aligned for O_DIRECT)
//
//	afterwards, on the engine's thread:
//	  Read, Write, Flush, ...          --> Device --parts--> lanes --SQE--> ring
//	  Events.DiskDone(id, errno)       <-- last part <-- Complete <--CQE--+
//
// A File is opened exclusively, once per process, and has a reference count. Internal meta data share it with the data,
// and several volumes may share an external meta-data device. O_EXCL would refuse a second open even within one
// process.
//
// A Device issues asynchronous I/O through io_uring. It splits large requests into parts, retries short transfers,
// chooses a method of discarding and zeroing that the device supports, and skips flushes on a device without a volatile
// cache. A discarded range reads as zeroes on any device, and takes no room (discard.go). For a resync, a Device finds
// holes and clears ranges, so that a thin device stays thin and a fully allocated one stays allocated (holes.go).
package disk
