// Package slow measures volumes on the slow disks and links that scripts/lab simulates. On hardware, what counts is how
// often a request waits for a disk or a link, and RAM disks on loopback do not show that.
//
//	row (a load)  x  column (a profile)  x  subject (urbd, kernel DRBD, the disk alone)  =  Cell
//
// The columns nvme, ssd and hdd have rates, and counts of what the disks and links had to do. The columns cache and
// nocache count sequential waits. There each disk request, each round trip, or both take one long unit of time, and
// everything else takes none. A request's time then tells how many waits it had in a row. That works for any subject,
// and a busy machine adds only a fraction of a unit.
//
// A Stand sets the subjects up. scripts/bench has one for real daemons on this machine, and one for a guest.
package slow
