// Package scrub compares all copies of a resource as a job of the daemon, and repairs them with package repair.
//
// Each node has a Manager for each resource. The managers exchange the record of the scrubs (control.Scrubs) in notes,
// and each stores it in a file. A command only changes that record, on whichever node it is given. The responsible
// manager then sees an active scrub, and runs a job for it. --undo, --bring-back, --give-up and --keep with a range are
// one-off jobs, which the record tracks beside the scrub.
//
//	command ──► Manager ◄──notes──► the managers of the peers
//	              ├─ package gossip, which greets the peers, and reads and writes the file in /var/lib/urbd
//	              ├─ job ──► pacer ──► repair.Volume
//	              └─ backfiller, for each disk with checksums ──► pacer ──► the disk, which asks the other copies
//
// These rules hold:
//
//   - The newest record wins. Of two records of a scrub, that with the higher version counts, so all connected nodes converge.
//   - The Primary runs the scrub. Without exactly one Primary, the node that has last run it or was asked for it does.
//   - All disks take part. The position advances only over ranges that all configured disks have answered for.
//   - Count before overwriting. --repair overwrites nothing until a first pass has counted all differences.
//   - The record follows the data. A node keeps it only as long as it has the same disks or a peer.
//   - No complete scrub is later than the latest one. So the result of the next scrub replaces whatever a record has.
//
// Safety rests on package repair alone. If two nodes run a scrub for a moment, they only do some work twice.
//
// The files:
//
//	view.go        what a Manager needs from the daemon
//	manager.go     Manager, which exchanges the record and starts jobs
//	commands.go    starting and stopping a scrub
//	record.go      merging records
//	store.go       the record's file
//	job.go         a scrub from its position to its end
//	scan.go        one pass through a volume
//	pacer.go       the rate limit
//	throttle.go    yielding to applications
//	autorepair.go  repairs that need no administrator
//	backfill.go    computing missing checksums in the background
//	faults.go      the counters of a disk's faults
//	oneoff.go      --undo and --give-up
//	keeppart.go    --keep with a range
//	bringback.go   --bring-back
//
// The packages below:
//
//	repair    comparing and repairing the copies of a range
//	scrubbed  the files of the blocks that a repair has overwritten
//	rescued   the blocks that the resync after a crash has overwritten
//	verbs     the command line
//	e2e       tests on real daemons
package scrub
