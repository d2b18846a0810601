// Package transport is one connection to a peer: its data and its control
// stream as handlers on an engine's ring.
//
//	Link.Send ──► sendQueue ──one SENDMSG in flight──► socket        both streams
//	                 └─► Events.Sent, once the socket took the bytes
//	socket ──RECV──► parser ──► Events.Packet                        both streams
//	                 └─ bulk data: a buffer of Buffers, filled by RECV or memcpy
//	Drop, Stop, end of file, error ──► all in flight comes back ──► Events.Down
//
// A Link lives on the thread of its ring. Events are only told from the ring's
// Dispatch, never from within a method of the Link. Several Links share a ring.
// Nothing is allocated per packet that package wire decodes without allocating,
// and an idle connection submits nothing and wakes nobody: both receives wait.
//
// Acks of large writes go out together while more of those are there: gather.go.
//
// With Options.Renewal the streams move to new sockets from time to time: renewal.go.
//
// With Options.Lanes each stream is spread over several sockets: spread.go.
//
// Both bring the ciphers of sockets that the Link has to encrypt itself: encrypt.go.
//
// The bytes of large payloads are encrypted and copied beside the thread: beside.go and ahead.go.
//
// Making the connection (listening, crossed connects, features, authentication)
// is package tcp's.
package transport
