// Package provision is "urbdadm init": it sets up a new resource on all of its nodes.
//
//	Run --package remote--> Handler, one process on each node
//	    survey     what the node has: its name, address, configuration and disks
//	    (the plan is made from all surveys, shown, and confirmed)
//	    configure  writes the resource's file
//	    meta       zeroes the disk (zeroes.go), and makes meta data
//	    start      starts the daemon, and brings the resource up
//	    connect    waits for the peers
//	    promote    on one node: declares its data the good ones
//
// Requests and replies are lines of JSON on the standard input and output of ssh. The
// command line that the remote shell sees is a constant.
//
// Every step may be repeated. A later run takes secret, port and minor from the file that an
// earlier run wrote, and recognises the earlier run's meta data by their device UUID.
//
// "init --from" also restores a backup. newstart.go has its steps, carry.go the options that it takes over, and farrestore.go
// the way of the blocks to another node. room.go makes a volume fit disks of its old size, also for "urbdadm restore".
//
// "urbdadm apply" and "urbdadm destroy" use the same way to the nodes, with the steps of changeprotocol.go:
//
//	crew.go       finds, contacts and locks the machines of a resource
//	targets.go    what each machine has and shall have; newdisks.go judges the new disks
//	observe.go    the facts from which package reshape plans
//	texts.go      the files of each stage, by package confedit
//	apply.go      carries the plan out; await.go waits for a whole cluster, changeshow.go prints
//	lastcopy.go   checks the disks that stay before one is taken away
//	destroy.go    takes a resource down and off all its machines
//
// witness.go and changewitness.go give two nodes a witness.
//
// changeagent.go, changedisks.go and changefiles.go are the agent's side of them. confine.go limits an agent to one
// resource, for a control plane that is not trusted with the whole node.
package provision
