// Package protocol has the messages between the provisioning commands and their agents, and the values on which both sides
// have to agree.
//
// Requests and replies are lines of JSON on the standard input and output of ssh (package remote). The remote shell sees only
// a constant command line. The agent may be of the previous release, so the JSON keys and the names of steps must not change.
//
//	session.go     the connection to one agent
//	messages.go    Request and Reply, and the steps of init
//	change.go      the steps of apply and destroy
//	restore.go     the steps of a restore
//	definition.go  a node's summary of the resource's configuration
//	capacity.go    how much data a disk holds beside its meta data and checksums
//	limits.go      timeouts, defaults and valid names
package protocol
