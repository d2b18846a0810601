// Package engine does all I/O of one resource. An engine is one goroutine that is locked to its thread and has one
// io_uring. It owns a replication.Core, turns completions into events for that core, and carries out the core's
// effects.
//
//	         ring.SubmitAndWait(1, until the core's next timer)   the only blocking call
//	                 |
//	         ring.Dispatch: completions, each to its handler
//	  Queue --Request--> volume   Disk --DiskDone--> volume   Link --Packet, Sent, Down--> conn
//	                 |                 |                          |
//	mailbox -------> +---------- core.Step(event) ----------------+
//	(control, dialers, handlers)       |
//	                            core.Ready() --> effects --> Queue.Complete, Disk.Write, Link.Send, ...
//
// While waits are short, the ring polls before it blocks (uring.PollFirst).
//
// The engine uses block devices, disks and connections through the small interfaces of iface.go. Package
// control/node/bind implements them with ublk/queue, replication/disk and transport, and package enginetest has fakes.
//
// Nothing on the path of a request allocates, locks, or leaves the thread. Commands, dialing, handler programs and
// logging run in ordinary goroutines, and reach the thread through the mailbox.
//
// Two features let a successor or a reader rely on an engine. The request journal (journal.go) survives a crash of the
// daemon. A View (view.go) is a copy-on-write snapshot of the volumes.
package engine
