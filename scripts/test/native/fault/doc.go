// Package fault has a disk and a network that fail or slow down on request. They work on any kernel, because they need
// neither the device mapper nor netem.
//
//	loop device -> Disk: a FUSE file -> store file          node's eth0: a tap -> Wire -> the others' taps
//	               errors, hangs, delays, lost power                   loss, delay, order, rate
package fault
