// Package witness is "urbd witness": the tie-breaker of many resources of many sites, behind one port.
//
//	port ──► admission.go  callers that have proved nothing, within a limit
//	         witness.go    who the caller is, and what it wishes (package link)
//	         site.go       what one token may use; calls.go dials its servers
//	         resource.go   what the servers have said of a resource, and its file
//	         members.go    which servers it has; barred.go has the keys that were replaced
//	         voter.go      a replication.Core without a disk, and its effects
//	         session.go    one link: frames to packets, and back
//
// The core is that of the daemon, so a witness votes as every tie-breaker does. But it has no data to move, and so it
// needs no engine: goroutines step the core under the lock of its resource, and an idle resource has no thread.
//
// A witness has no configuration of its own for a resource. It does what an administrator would do on a tie-breaker to
// follow the servers' descriptions. The record is safe under every order of such changes.
//
// folder.go has the files, probe.go finds out whether they can be written, and command.go has the command line.
package witness
