// Package ublk is the life of ublk devices: what the driver can do, adding,
// starting, stopping, deleting and recovering devices, their limits, their
// numbers, and who has them open.
//
// Two threads work on a device. The engine's locked thread owns a ring and
// serves the queues (package queue); a control goroutine calls the Controller,
// which has a ring of its own. START and STOP complete only while the engine
// serves, so the engine never waits for them:
//
//	control goroutine                      engine thread
//	Add, SetParams
//	OpenChar                   --fd-->
//	                                       queue.New, FetchAll, submit: serve from here on
//	                           <-armed--
//	Start (own pid)
//	SetIOTimeout, SetScheduler
//	   ... /dev/ublkbN is there ...
//	Stop                                   still serving; tags come home with ABORT
//	                           <-------    Sink.Drained: Queue.Close
//	close fd
//	Delete
//
// A device that its server left in a crash is QUIESCED if it was added with
// FUserRecovery: StartRecovery, OpenChar, FetchAll, EndRecovery in place of Add,
// SetParams, open, fetch, Start. Requests that the dead server had are delivered
// again with FUserRecoveryReissue. Start after Stop on one device is not safe
// across kernels: delete and add again.
//
// An engine that has to leave while its process lives closes its ring, its
// queues and the descriptor on its own thread and ends without unlocking it:
// then the device is QUIESCED. This needs a main package that locks its main
// goroutine in an init function, since the main thread would not end. Package
// ublktest is all of this in one small server.
//
//	Add -> DEAD --Start--> LIVE --Stop--> DEAD --Delete--> gone
//	                       LIVE --server dies--> QUIESCED --EndRecovery--> LIVE
package ublk
