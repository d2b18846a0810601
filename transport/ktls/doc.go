// Package ktls encrypts a TCP connection as DRBD and tlshd do it together: a TLS 1.3
// handshake in user space, in which both ends show a certificate, and then the kernel's
// record layer.
//
//	Load: tlshd's configuration ──► Credentials
//	Credentials.Secure: crypto/tls ──► traffic secrets ──► setsockopt(SOL_TLS)
//
// From then on the socket is read and written like any other, but for two things: sendmsg
// refuses MSG_WAITALL, and a record that is no data (an alert, new keys) is EIO. So a
// connection gets new keys by moving to new sockets: transport.Renewal.
//
// Derive is the handshake of two urbd nodes that have no certificates. Where the kernel has
// no TLS, package usertls encrypts the stream after it.
package ktls
