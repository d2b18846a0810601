// Package bootstrap is "urbdadm init": it sets up a new resource on all of its nodes.
//
//	Run --ssh HOST urbdadm init-node--> Serve, one process on each node
//	    survey     what the node has: its name, address, configuration and disks
//	    (the plan is made from all surveys, shown, and confirmed)
//	    configure  writes the resource's file
//	    start      makes meta data, starts the daemon, and brings the resource up
//	    connect    waits for the peers
//	    promote    on one node: declares its data the good ones
//
// Requests and replies are lines of JSON on the standard input and output of ssh. The
// command line that the remote shell sees is a constant.
//
// Every step may be repeated. A later run takes secret, port and minor from the file that an
// earlier run wrote, and recognises the earlier run's meta data by their device UUID.
package bootstrap
