// Package transport runs one connection to a peer: its data stream and its control stream, as handlers on an engine's
// io_uring.
//
//	Link.Send ──► sendQueue ──one SENDMSG in flight──► socket        both streams
//	                 └─► Events.Sent, once the socket took the bytes
//	socket ──RECV──► parser ──► Events.Packet                        both streams
//	                 └─ bulk data: a buffer of Buffers, filled by RECV or memcpy
//	Drop, Stop, end of file, error ──► all in flight comes back ──► Events.Down
//
// A Link lives on the thread of its ring, which several Links share. It calls Events only from the ring's Dispatch,
// never from within one of its own methods. It allocates nothing for a packet that package wire decodes without
// allocating. An idle connection submits nothing and wakes nobody, because both receives just wait.
//
//	link.go, options.go, down.go   the API
//	streams.go                     sends and receives, and their completions
//	sendqueue.go, parser.go        packets to bytes, and bytes to packets
//	end.go                         the shutdown of a connection
//	gather.go, lateack.go          fewer segments: coalesced write acks, and delayed TCP acks
//	keepalive.go                   pings that the kernel sends while the thread sleeps
//	offload.go, ahead.go           large payloads, which a goroutine copies and encrypts
//	encrypt.go                     sockets that the kernel does not encrypt
//	renewal.go                     new sockets, and so new keys, for a connection that is up
//	spread.go, spreadsend.go,      load-balance-paths: each stream over several sockets
//	spreadrecv.go
//
// Package tcp makes the connection: it listens, resolves crossed connects, agrees on features and authenticates.
package transport
