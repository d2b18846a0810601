// Package slow measures volumes on the slow disks and links that scripts/lab plays. On hardware, what counts is how
// often a request waits for a disk or a link, and ram disks on loopback do not show that.
//
//	row (a load)  x  column (a profile)  x  subject (urbd, kernel DRBD, the disk alone)  =  Cell
//
// The columns nvme, ssd and hdd have rates, and what disks and links were asked for. The columns cache and nocache
// count sequential waits: each disk request, each round trip, or both take one long unit of time and all else takes
// none, so that the time of a request says how many it had one after the other. That works for any subject, and a busy
// machine can only add a fraction.
//
// A Stand sets the subjects up. scripts/bench has one for real daemons on this machine, and one for a guest.
package slow
