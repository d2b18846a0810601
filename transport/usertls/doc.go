// Package usertls has crypto/tls encrypt a stream in memory, where the kernel's TLS cannot. It does no I/O: the stream's
// owner sends the records that Encrypt makes, and feeds Decrypt with those that it receives.
//
//	bytes ──► Encrypt ──► records ──► the owner's send
//	bytes ◄── Decrypt ◄── Feed ◄── the owner's receive
//
// So encryption costs a request no system call and no wake-up. The records are those of TLS 1.3, and the peer may
// leave them to its kernel. No alert is ever sent, because the kernel's TLS would report an error for it.
package usertls
