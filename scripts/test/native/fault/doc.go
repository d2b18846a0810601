// Package fault has a disk and a network that break or are slow when they are told to, on any kernel:
// neither a device mapper nor netem has to be there.
//
//	loop device -> Disk: a FUSE file -> store file          node's eth0: a tap -> Wire -> the others' taps
//	               errors, hangs, delays, lost power                   loss, delay, order, rate
package fault
