// Package apply is "urbdadm apply": it changes the nodes, disks, size, file or witness of a running resource.
//
// Run inspects and locks all nodes (package nodeset), has package reshape order the changes into stages, and prepares the file
// of every stage before the first one begins. It stores no progress. A repeated command plans again from what the nodes report.
//
// Planning:
//
//	targets.go        what each node has now, and what it shall have
//	newdisks.go       examines the new disks, and refuses unsuitable ones
//	observe.go        turns the daemons' states into the input of package reshape
//	texts.go          the file of each node in each stage
//	redundancy.go     adds or removes quorum-minimum-redundancy
//	encryption.go     adds require-encryption
//	witness.go        plans a new witness, or the removal of one
//	unreachable.go    nodes that are removed while they cannot be reached
//	show.go           prints the plan
//
// Execution:
//
//	apply.go          runs the stages
//	await.go          waits until the nodes are connected and UpToDate
//	keys.go           has nodes accept a peer whose key has changed
//	lastcopy.go       scrubs before a disk is removed, so that no last good copy of a block is lost
//	grow.go           grows the volume
//	growzeroes.go     zeroes the new space first
//	witnesschange.go  switches the servers to the new witness
//	service.go        installs the resource's service on new nodes
//	backup.go         copies the backup schedule and the other settings to new nodes
package apply
