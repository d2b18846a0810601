// Package ublk manages ublk devices: the driver's features, adding, starting, stopping, deleting and recovering
// devices, their limits, their numbers, and who has them open.
//
// Two threads work on a device. The engine's locked thread owns a ring and serves the queues (package queue). A control
// goroutine calls the Controller, which has a ring of its own. START and STOP complete only while the engine serves, so
// the engine never waits for them:
//
//	control goroutine                      engine thread
//	Add, SetParams
//	OpenChar                   --fd-->
//	                                       queue.New, FetchAll, submit: serve from here on
//	                           <-armed--
//	Start (own pid)
//	SetIOTimeout, SetScheduler
//	   ... /dev/ublkbN is there ...
//	Stop                                   still serving; tags come back with ABORT
//	                           <-------    Sink.Drained: Queue.Close
//	close fd
//	Delete
//
// A device whose server has crashed is QUIESCED if it was added with FUserRecovery. The next server calls
// StartRecovery, OpenChar, FetchAll and EndRecovery in place of Add, SetParams, OpenChar, FetchAll and Start. With
// FUserRecoveryReissue, the requests that the dead server had are delivered again. Start after Stop on one device is
// not safe on all kernels, so delete the device and add it again.
//
//	Add -> DEAD --Start--> LIVE --Stop--> DEAD --Delete--> gone
//	                       LIVE --server dies--> QUIESCED --EndRecovery--> LIVE
//
// An engine that has to leave while its process lives closes its ring, its queues and the descriptor, and ends its
// goroutine without unlocking the thread. The device is QUIESCED then. This needs a main package that locks its main
// goroutine in an init function, since the main thread would not end. Package ublktest shows all of this in one small
// server.
//
//	controller.go, commands.go, delete.go   the control commands; errors.go explains their errors
//	features.go, limits.go                  what the driver can do, and the limits of a queue
//	device.go, registry.go, rights.go       nodes and sysfs, majors and minors, and no partition scan
//	holders.go, stacked.go, use.go          who uses a disk
//	claim.go, lock.go, writeout.go,         helper processes that claim, write back, freeze
//	idle.go, freeze.go, readonly.go         or protect a disk
package ublk
