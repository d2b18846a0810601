package wire

import "github.com/urbd/urbd/internal/release"

// MarkOfUrbd is Features.Mark of a node that follows its feature packet with a P_HELLO if the peer has that mark too.
const MarkOfUrbd = 0x75726264_9d3c5ae1 // The first half is "urbd" in ASCII.

// Hello is the body of a P_HELLO. A later release may append to it.
type Hello struct {
	Release release.Level
	Options Options
	Proof   *Proof // It is nil in clear text.
}

// Proof says who has sent a P_HELLO over an encrypted stream, and to which connection that stream belongs.
type Proof struct {
	Key       [32]byte // The sender's Ed25519 key, or zeroes if it has none.
	Signature [64]byte // That key signs the sender's end of the data stream.
	Expected  [32]byte // The key that the sender demands of the receiver, or zeroes.

	Control                 [32]byte // The sender's end of the control stream.
	Resource, Local, Remote [32]byte // The SHA-256 of the resource's name, and of the addresses of the path, as the sender has them.
}

const proofLen = 6*32 + 64

func (p *Proof) fields() [][]byte {
	return [][]byte{p.Key[:], p.Signature[:], p.Expected[:], p.Control[:], p.Resource[:], p.Local[:], p.Remote[:]}
}

const helloLen = 8

// Options say how a node is configured, or what a handshake is for. What a node can do follows from its release alone.
type Options uint32

const (
	// UnverifiedCaller says that the receiver has called from an address that the sender does not know. The receiver is
	// the server of the TLS handshakes that follow, so that it has to prove the secret first.
	UnverifiedCaller Options = 1 << 14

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

	// Pair says that the resource is a plain pair that prefers DRBD 8.4's protocol. If both say so, they speak level
	// 101.
	Pair Options = 1 << 29

	// Dismisses says that the receiver has been removed from the resource. No connection follows.
	Dismisses Options = 1 << 30
)

// Packet returns the P_HELLO that carries h.
func (h Hello) Packet() *Packet {
	b := be.AppendUint32(be.AppendUint32(nil, uint32(h.Release)), uint32(h.Options))
	if h.Proof != nil {
		for _, field := range h.Proof.fields() {
			b = append(b, field...)
		}
	}
	return &Packet{Code: PHello, Bytes: b}
}

// HelloIn returns what a decoded P_HELLO says.
func HelloIn(p *Packet) Hello {
	h := Hello{Release: release.Level(be.Uint32(p.Bytes)), Options: Options(be.Uint32(p.Bytes[4:]))}
	if rest := p.Bytes[helloLen:]; len(rest) >= proofLen {
		h.Proof = new(Proof)
		for _, field := range h.Proof.fields() {
			rest = rest[copy(field, rest):]
		}
	}
	return h
}
