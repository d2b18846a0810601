// Package usertls is the record layer of TLS 1.3 (RFC 8446, 5), for a stream that the kernel's TLS cannot encrypt.
// crypto/tls has done the handshake, and its AEAD ciphers do the cryptography. The package does no I/O: the stream's owner
// sends the records that Encrypt makes, and receives into the Room of Decrypt.
//
//	bytes ──► Encrypt ──► records ──► the owner's send
//	bytes ◄── Decrypt ◄── Room, Received ◄── the owner's receive
//
// crypto/tls would copy each byte twice on each side, and has one state for both directions. Here a byte is copied once when
// it is sent, and is decrypted into its place.
//
// The peer may leave its records to its kernel, or to crypto/tls. No alert is ever sent, because the kernel's TLS would report
// an error for it. Keys never change within a stream: transport.Renewal replaces the socket in time.
package usertls
