// Package agent carries out the steps of "urbdadm init", "apply" and "destroy" on one node.
//
// The command starts one agent process for each node, and sends it the requests of package protocol. An agent serves one
// resource, which the first request names.
//
//	agent.go        dispatches requests, and has the steps of init
//	change.go       the steps of apply and destroy
//	survey.go       reports the node's addresses, ports, minors and configuration
//	definition.go   summarises the resource's configuration
//	validate.go     refuses options that the daemon could not use
//	files.go        writes the file of a new resource
//	changefiles.go  replaces or removes the file of an existing one
//	disk.go         opens, examines and zeroes a disk, and creates meta data
//	changedisks.go  prepares a replacement disk, and erases old ones
//	peers.go        adds and forgets peers, their keys and the witness
//	grow.go         prepares the space by which a volume grows
//	enlarge.go      gives a volume more of its disk by a coarser bitmap
//	restore.go      writes the blocks and the service of a backup
//	leftovers.go    what the node keeps about a resource outside its disks
//	confine.go      restricts an agent to one resource and disk, for the CSI driver
package agent
