// Package relay has crypto/tls carry a stream where the kernel's TLS cannot. The stream's owner gets one end of a pair of
// Unix sockets, and uses it as it would use the TCP socket. Two goroutines do the rest, beside the owner's thread.
//
//	owner ──► Unix socket ──► send: encrypt ──► TCP
//	owner ◄── Unix socket ◄── receive: decrypt and check ◄── TCP
//
// A relay has no Close. It follows the owner's socket: it passes a shutdown on, and ends when the owner has hung up. What
// TCP knows, and why a stream has ended, cannot pass through a Unix socket, so Socket and Failure tell that.
//
// Each direction holds at most one batch and what its Unix socket takes. A goroutine reads no more until it has passed
// its batch on, so a peer that reads nothing stops the owner's sends. An idle relay holds no batch and wakes nobody.
package relay
