package tcp

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"net/netip"

	"github.com/urbd/urbd/transport/route"
	"github.com/urbd/urbd/transport/wire"
)

// This file recognises the machine at the other end of an encrypted connection, as ssh does. Each node signs a value that
// is exported from the TLS handshake of the data stream, so its signature is of no use on another connection. The first
// key that a peer proves in this way is remembered, and is demanded of that peer from then on.

// KeyStore has the key that a node knows of one peer from earlier connections. Its methods do not wait, and any
// goroutine may call them.
type KeyStore interface {
	// Known returns the key that the peer has to prove, or nil, or LostKey.
	Known() ed25519.PublicKey
	// Remember takes the key of a peer that has got through the handshake. It returns false if another key is known by now.
	Remember(ed25519.PublicKey) bool
}

// LostKey stands for a key that the node has remembered and can no longer read. No machine passes for it.
var LostKey = ed25519.PublicKey(bytes.Repeat([]byte{0xff}, ed25519.PublicKeySize))

var (
	errLostKey     = fail(ErrStranger, "this node cannot read its file of the peers' keys, so it does not know whether the peer is the right machine")
	errOtherKey    = fail(ErrStranger, "the peer does not have the key that this node remembers for it")
	errNoKey       = fail(ErrStranger, "the peer shows no key, and this node remembers one for it")
	errClearAgain  = fail(ErrStranger, "the peer does not encrypt, and this node remembers that it did")
	errOtherStream = fail(ErrTLSHandshake, "the peer's control stream belongs to another connection")
	errOtherPort   = fail(ErrTLSHandshake, "the peer answers for a resource with another name and other addresses")
)

func (a *attempt) isEncrypted() bool { return a.p.TLS != nil || a.secret != nil }

func (p *Params) knownKey() ed25519.PublicKey {
	if p.KeyStore == nil || p.TLS == nil && p.Encryption == nil { // With 'tls no' our own administrator has turned encryption off, so no key is demanded.
		return nil
	}
	return p.KeyStore.Known()
}

func signedText(exported [32]byte) []byte {
	return append([]byte("urbd node key 1\x00"), exported[:]...)
}

func digestOf(addr netip.AddrPort) [32]byte {
	plain := netip.AddrPortFrom(route.Plain(addr.Addr()).WithZone(""), addr.Port())
	return sha256.Sum256([]byte(plain.String()))
}

// proof returns what our P_HELLO says of this node, or nil in clear text.
func (a *attempt) proof() *wire.Proof {
	if !a.isEncrypted() {
		return nil
	}
	ours := &wire.Proof{Control: a.controlEnds.Ours, Resource: sha256.Sum256([]byte(a.p.Resource)),
		Local: digestOf(a.path.Local), Remote: digestOf(a.path.Remote)}
	copy(ours.Expected[:], a.p.knownKey())
	if key := a.key; key != nil {
		copy(ours.Key[:], key.Public().(ed25519.PublicKey))
		copy(ours.Signature[:], ed25519.Sign(key, signedText(a.dataEnds.Ours)))
	}
	return ours
}

// recognise checks the peer's proof, which is nil for a peer that has sent none. It returns the key that the peer has
// proved, or nil.
func (a *attempt) recognise(theirs *wire.Proof) (shown ed25519.PublicKey, _ error) {
	known, ours := a.p.knownKey(), a.proof()
	switch {
	case known.Equal(LostKey):
		return nil, errLostKey
	case ours == nil && known != nil:
		return nil, errClearAgain
	case theirs == nil && known != nil:
		return nil, errNoKey
	case ours == nil || theirs == nil:
		return nil, nil
	}
	if a.p.TLS != nil {
		if err := a.checkBinding(ours, theirs); err != nil {
			return nil, err
		}
	}
	var none [ed25519.PublicKeySize]byte
	if theirs.Key != none && ed25519.Verify(theirs.Key[:], signedText(a.dataEnds.Theirs), theirs.Signature[:]) {
		shown = theirs.Key[:]
	}
	switch {
	case known != nil && shown == nil:
		return nil, errNoKey
	case known != nil && !known.Equal(shown):
		return nil, errOtherKey
	case theirs.Expected != none && theirs.Expected != ours.Key:
		return nil, ErrUnknownToPeer
	}
	return shown, nil
}

// checkBinding refuses streams that somebody has joined crosswise. A certificate names only a machine, so it fits every
// stream of every resource there. The name of a resource differs between the nodes during a rename, and its addresses
// differ where they are translated, so one of them is enough.
func (a *attempt) checkBinding(ours, theirs *wire.Proof) error {
	switch {
	case theirs.Control != a.controlEnds.Theirs:
		return errOtherStream
	case theirs.Resource != ours.Resource && theirs.Local != ours.Remote && theirs.Remote != ours.Local:
		return errOtherPort
	}
	return nil
}

// remember stores the peer's key after a handshake that has succeeded. A renewal stores nothing, because it must not
// undo an administrator's command.
func (a *attempt) remember(shown ed25519.PublicKey) error {
	if shown != nil && a.p.KeyStore != nil && !a.p.Renewal && !a.p.KeyStore.Remember(shown) {
		return errOtherKey
	}
	return nil
}
