// Package sealed has crypto/tls encrypt a stream in memory, where the kernel's TLS cannot. It does no I/O: the stream's
// owner sends the records that Seal makes, and feeds Open with those that it receives.
//
//	bytes ──► Seal ──► records ──► the owner's send
//	bytes ◄── Open ◄── Feed ◄── the owner's receive
//
// So encryption costs a request no system call and no wake-up. The records are those of TLS 1.3, and the peer may
// leave them to its kernel. No alert is ever sent, because the kernel's TLS would report an error for it.
package sealed
