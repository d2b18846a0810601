// Package create is "urbdadm init": it sets up a new resource on all of its nodes.
//
// Run has the agents do these steps. Each step ends on all nodes before the next one begins.
//
//	survey     report the node's name, addresses, configuration and disks
//	(the plan is made from all surveys, shown and confirmed)
//	configure  write the resource's file
//	meta       zero the disk and create meta data
//	start      start the daemon and bring the resource up
//	connect    wait for the peers
//	promote    on one node, declare its data UpToDate
//
// Every step may be repeated. A later run reads the secret, port and minor from the file that an earlier run wrote, and
// recognises the earlier run's meta data by their device UUID.
//
//	run.go            the sequence of steps
//	plan.go           chooses addresses, port, minor and the source of the data, and prints the plan
//	refusals.go       refuses disks that are in use, hold data or are too small
//	resourcefile.go   the text of the resource's file
//	zeroes.go         zeroes all disks in parallel, which replaces the initial resync
//	witness.go        the witness of a new resource
//	frombackup.go     "init --from", which restores a backup into the new resource
//	inherit.go        selects the options that the new resource inherits from the backup
//	remoterestore.go  sends the restored blocks through the agent of another node
package create
