// Package repeater implements scheduled backups, "urbdadm backup --every".
//
//	Set, Spread, Remove --package remote--> Handler, in the agent on each node --writes--> the schedule, and enables the unit
//	the unit: Run --polls, and sends to--> the destination
//
// The units of the nodes with disks never talk to each other. Each polls the destination, and decides from that whether
// it is its turn to send. A wrong decision costs only time, because a folder admits one sender at a time, and no
// destination accepts a backup of an earlier generation than its newest. A diskless node never sends, and asks its
// peers if it cannot reach the destination.
//
// The command:
//
//	job.go        setting and removing a schedule on all nodes
//	retention.go  the choice of the retention policy
//	first.go      the wait for the first backup
//	spread.go     copying a schedule to new nodes
//	agent.go      the steps on each node
//
// The unit:
//
//	run.go        the main loop, and the status that it writes
//	round.go      one backup or verification
//	folder.go     the calls to package backup, with timeouts
//	diskless.go   asking the peers
//	watch.go      which backup counts, and how old it is
//	identity.go   whether a backup is of this cluster's data
//	turn.go       which node sends, and when
package repeater
