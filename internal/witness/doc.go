// Package witness implements "urbd witness": a diskless tie-breaker for the resources of many sites, behind one port. A
// site is the set of resources that share one token.
//
//	port ──► admission.go  limits the callers that have not authenticated
//	         witness.go    authenticates a caller (package link)
//	         site.go       the limits of one site; calls.go dials its servers
//	         resource.go   a resource as its servers describe it, and its registration file
//	         members.go    which servers it has; barred.go has the keys that were replaced
//	         voter.go      a replication.Core without a disk, and its effects; configure.go adjusts it
//	         session.go    one link: frames to packets, and back
//
// The core is that of the daemon, so a witness votes as every tie-breaker does. But it has no data to move, and so it
// needs no engine: goroutines step the core under the lock of its resource, and an idle resource has no thread.
//
// A witness has no configuration of its own for a resource. It follows the servers' descriptions with the commands that
// an administrator would give on a tie-breaker. The record is safe under every order of such changes.
//
// folder.go has the files, and probe.go checks that they can be written. command.go has the command line, with list.go
// for "list" and messages.go for "notify". admin.go connects those commands to the running witness.
package witness
