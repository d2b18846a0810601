// Package mdfile reads and writes the meta data of a device that is not in use. It implements the operations of
// urbdmeta, without the command line.
//
//	Create ─► activity log, bitmap, then the superblock
//	Open ─► File ─► ApplyAL, Dump, Store, Wipe
//	Parse ─► Image ─► Restore
//
// All I/O is in whole blocks of 4 KiB at multiples of 4 KiB, so that a Device
// may be opened with O_DIRECT.
package mdfile
