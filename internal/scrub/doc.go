// Package scrub compares all copies of a resource as a job of the daemon, and mends them with package mend.
//
// Each node has a Keeper for each resource. The keepers tell each other the record of the scrubs (control.Scrubs), and each
// stores it in a file. A command only changes that record, on whichever node it is given. The keeper that is responsible
// then sees an active scrub, and runs a job for it.
//
//	command ──► Keeper ◄──notes──► the keepers of the peers
//	              ├─ gossip.Keeper, which greets the peers, and reads and writes the file in /var/lib/urbd
//	              ├─ job ──► pacer ──► mend.Volume
//	              └─ learner, for each disk with checksums ──► pacer ──► the disk, which asks the other copies
//
// These rules hold:
//
//  1. Of two records of a scrub the one with the higher version counts. So all connected nodes come to know the same.
//  2. The only Primary is responsible. Without one, the node is that has run the scrub last, or was asked for it.
//  3. The position moves only over ranges that all configured disks have answered for.
//  4. A repair overwrites nothing until a first pass has counted all differences.
//  5. A node knows the record only as long as it has the same disks or a peer. So the record ends with the data.
//  6. No complete scrub is later than the latest one. So the result of the next scrub replaces whatever a record has.
//
// Safety rests on package mend alone. If two nodes run a scrub for a moment, they only do some work twice.
package scrub
