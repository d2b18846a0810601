// Package view opens a frozen view: all volumes of a resource as they were at one instant, as after a power cut.
//
//	daemon --old blocks, before their first overwrite--> receive --> scratch file
//	                                                                     |
//	ReadAt:  1. read the disk   2. wait until the daemon has sent all   3. lay the kept blocks over what was read
//
// A block that was overwritten during step 1 has arrived after step 2. A daemon that has let a write go on without its
// old blocks refuses step 2, and so does one that has ended. So a read returns the data of the instant, or fails.
//
// The scratch file is written by the process that owns the view. If that is slow, stopped or out of space, only the view
// suffers. docs/internals/views.md has the whole design.
package view
