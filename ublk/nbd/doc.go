// Package nbd serves a volume without the ublk driver: it is a server of the NBD protocol on a Unix socket, whose
// clients are programs of the same machine (QEMU, libnbd, the kernel's own client).
//
//	program --connect--> Server: accept, handshake      goroutines
//	                       | the socket, once both agree
//	                       v
//	                     Queue: requests as tags        the thread of an io_uring
//
// A Queue is to its engine what a hardware queue of ublk is. The requests of all clients share its tags, and nothing on
// their way locks or allocates.
//
//	server.go, handshake.go, gate.go   accept, negotiate and admit clients
//	export.go, proto.go                what clients see, and the protocol's numbers
//	queue.go, renew.go                 the tags and their buffers
//	client.go, request.go, reply.go    the requests and replies of one connection
//	quiesce.go, handover.go            pass clients on to the next queue, and to the next process
//	image.go                           ServeImages, a much smaller server for read-only data
package nbd
