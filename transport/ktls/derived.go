package ktls

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"net"

	"github.com/urbd/urbd/transport/usertls"
)

// This file has the handshake for which nobody manages a certificate. crypto/tls has no external pre-shared keys. So
// each end derives an Ed25519 key from what both know, shows it in a certificate that it has just made, and expects the
// key that the other end must have derived. Those keys only sign. The keys that encrypt are new in each handshake.

// Derived is a socket on which that handshake has been done. It carries data as a tls.Conn, or after Install or UserTLS.
type Derived struct {
	*tls.Conn
	session *session
	purpose string
	server  bool
}

// Derive does the handshake on c, within its deadline, with a key that is derived from secret. One end has to be the
// server. purpose says what the socket is for, so that no socket can take the place of another one.
//
// The peer can be anybody until PeerKnows has said who it is. That is left to the caller, so that both ends finish the
// handshake and both can say what is wrong.
func Derive(c net.Conn, secret []byte, purpose string, server bool) (*Derived, error) {
	return derive(c, secret, purpose, server, nil)
}

// DeriveAfterProof is Derive as the client, for a peer that may be a stranger. It shows our key only to a server that has
// proved secret, because whoever has seen that key can try guesses of the secret at leisure.
func DeriveAfterProof(c net.Conn, secret []byte, purpose string) (*Derived, error) {
	expected := derivedKey(secret, purpose, true).Public().(ed25519.PublicKey)
	return derive(c, secret, purpose, false, func(s tls.ConnectionState) error {
		if !expected.Equal(s.PeerCertificates[0].PublicKey) { // crypto/tls checks the signature before it sends our certificate.
			return errors.New("its key does not fit the shared-secret")
		}
		return nil
	})
}

func derive(c net.Conn, secret []byte, purpose string, server bool, verify func(tls.ConnectionState) error) (*Derived, error) {
	key := derivedKey(secret, purpose, server)
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("make a certificate: %w", err)
	}
	k, err := agree(c, server, &tls.Config{
		Certificates:     []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: key}},
		CurvePreferences: []tls.CurveID{tls.X25519, tls.CurveP256}, // Each flight fits into one small packet. FIPS 140 allows only P-256.
		VerifyConnection: verify,
	})
	if err != nil {
		return nil, err
	}
	return &Derived{Conn: k.conn, session: k, purpose: purpose, server: server}, nil
}

func derivedKey(secret []byte, purpose string, server bool) ed25519.PrivateKey {
	role := "client"
	if server {
		role = "server"
	}
	seed, err := hkdf.Key(sha256.New, secret, []byte("urbd connection key 1"), role+" "+purpose, ed25519.SeedSize)
	if err != nil {
		panic("ktls: derive a key: " + err.Error())
	}
	return ed25519.NewKeyFromSeed(seed)
}

// PeerKnows reports whether the peer has signed the handshake with the key that it would derive from secret.
func (d *Derived) PeerKnows(secret []byte) bool {
	expected := derivedKey(secret, d.purpose, !d.server).Public().(ed25519.PublicKey)
	return expected.Equal(d.session.shown[0].PublicKey) // crypto/tls ends a handshake without a certificate.
}

// Secret returns a secret that only the two ends of this handshake know (RFC 8446, 7.5).
func (d *Derived) Secret() []byte {
	state := d.ConnectionState()
	secret, err := state.ExportKeyingMaterial("EXPERIMENTAL urbd further sockets", nil, sha256.Size)
	if err != nil {
		panic("ktls: export a secret: " + err.Error())
	}
	return secret
}

// Ends returns the values that stand for the two ends of this handshake.
func (d *Derived) Ends() Ends { return d.session.ends }

// Install hands the session's keys to the kernel, which encrypts c from then on. Nothing may have been read or written
// through d. After an error c is of no use.
func (d *Derived) Install(c *net.TCPConn) error { return d.session.installOn(c) }

// UserTLS returns a stream that encrypts in user space, through which the owner of the socket has to send and receive.
// Nothing may be read or written through d, before or afterwards, and UserTLS may be called only once.
func (d *Derived) UserTLS() *usertls.Stream {
	conn := d.Conn
	d.Conn, d.session = nil, nil
	return usertls.NewStream(conn)
}
