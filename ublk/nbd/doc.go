// Package nbd is a block device without a kernel driver: a server of the NBD
// protocol on a Unix socket, whose clients are programs of the same machine
// (QEMU, libnbd, the kernel's own client).
//
//	program --connect--> Server: accept, handshake      goroutines
//	                       | the socket, once both agree
//	                       v
//	                     Queue: requests as tags        the thread of an io_uring
//
// A Queue is to its engine what a hardware queue of ublk is: requests of all
// clients share its tags, and nothing on their way locks or allocates.
//
// ServeImages is a much smaller server with the same handshake, for data that are only read.
package nbd
