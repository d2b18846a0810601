// Package usertls encrypts a stream with crypto/tls where the kernel's TLS cannot be used. After the handshake, crypto/tls
// reads and writes only memory, so the stream's owner does all I/O and can do it in an io_uring.
//
//	bytes ──► Encrypt ──► records ──► the owner's send
//	bytes ◄── Decrypt ◄── Room, Received ◄── the owner's receive
//
// Carrier is the net.Conn below the tls.Conn, and Stream is what the owner uses. Over is a Stream on a blocking connection.
//
// The peer may encrypt in its kernel, which reports an error for any record that is not data. So a Stream never sends
// close_notify, and never begins a key update: transport.Renewal replaces the socket before its keys are used up.
//
// No release of urbd sends a KeyUpdate either. If one arrives, the Stream follows the peer's new keys. A KeyUpdate that
// asks us to change our own keys needs an answer, which the receiving side has no means to send. It ends the stream with an
// error, unless the answer happens to fit between the records of an Encrypt that is running.
package usertls
