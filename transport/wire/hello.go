package wire

import "github.com/urbd/urbd/internal/release"

// MarkOfUrbd is Features.Mark of a node that follows its feature packet with a P_HELLO if the peer has that mark too.
const MarkOfUrbd = 0x75726264_9d3c5ae1 // The first half is "urbd" in ASCII.

// Hello is the body of a P_HELLO. A later release may append to it.
type Hello struct {
	Release release.Level
	Options Options
}

const helloLen = 8

// Options say how a node is configured, or what a handshake is for. What a node can do follows from its release alone.
// The numbers are those under which 0.5 has them among its feature flags.
type Options uint32

const (
	// DoubtsCaller says that the receiver has called from an address that the sender does not know. The receiver is the
	// server of the TLS handshakes that follow, so that it has to prove the secret first.
	DoubtsCaller Options = 1 << 14

	// BareSecret says that the sender has a shared-secret and no cram-hmac-alg. If both say so, they authenticate as with
	// sha256, where DRBD would leave the secret unchecked.
	BareSecret Options = 1 << 21

	// Encrypts says that the sender encrypts without certificates. If both say so, a TLS handshake follows, and the nodes
	// greet each other again behind it.
	Encrypts Options = 1 << 22

	// Renewal says that the sockets of this handshake are to replace those of an encrypted connection that is up.
	Renewal Options = 1 << 27

	// Renewable says that the sender can move an encrypted connection to new sockets, with P_NEW_SOCKET.
	Renewable Options = 1 << 28

	// Pair says that the resource is a plain pair that is held back. If both say so, they speak level 101.
	Pair Options = 1 << 29

	allOptions = DoubtsCaller | BareSecret | Encrypts | Renewal | Renewable | Pair
)

// Packet returns the P_HELLO that carries h.
func (h Hello) Packet() *Packet {
	return &Packet{Code: PHello, Bytes: be.AppendUint32(be.AppendUint32(nil, uint32(h.Release)), uint32(h.Options))}
}

// HelloIn returns what a decoded P_HELLO says.
func HelloIn(p *Packet) Hello {
	return Hello{release.Level(be.Uint32(p.Bytes)), Options(be.Uint32(p.Bytes[4:]))}
}
