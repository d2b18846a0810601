// Package lanes has the sockets of a connection that uses all its paths at once, as DRBD's
// transport lb-tcp does.
//
// Each path is a lane: a socket for data and one for control. A stream is cut into numbered
// chunks, each of which may take any lane. Nothing is sent twice, so a lane that breaks ends the
// connection; one that both ends close between two chunks does not.
package lanes

import "encoding/binary"

// HeaderLen is the size of what precedes a chunk.
const HeaderLen = 8

// Chunk is that header.
type Chunk struct {
	Number uint32 // from 1 on in each stream and direction; 0 for the first packet of a socket
	Bytes  uint32
}

// Append encodes c.
func (c Chunk) Append(b []byte) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(b, c.Number), c.Bytes)
}

// Decode reads HeaderLen bytes.
func Decode(b []byte) Chunk {
	return Chunk{binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:])}
}
