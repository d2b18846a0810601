package ktls

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"os"
	"slices"
	"time"
)

// A TLS session outlives its certificates, so a connection that is up says nothing about the next one. This file
// predicts whether the next handshake with a peer will succeed, and until when.

// HandshakeInfo has the certificates that the handshakes of one connection have shown. It does not change afterwards.
type HandshakeInfo struct{ client, server roleInfo }

// roleInfo is the part of a HandshakeInfo for one of our two roles, client or server.
type roleInfo struct {
	peer, own []*x509.Certificate // chains as they are shown, the node's certificate first

	// These say whether the trust store of this role accepted the two chains at the time of the handshake. It need not
	// have: a role may trust another authority than the one that signs for this node, or for the peer's other role.
	peerTrusted, ownTrusted bool
}

// InfoOf returns the HandshakeInfo for a peer that has shown these chains to us as the client and as the server. One of
// them is nil where we had the same role on both streams.
func (cr *Credentials) InfoOf(toClient, toServer []*x509.Certificate) *HandshakeInfo {
	meet := func(r *role, peer, other []*x509.Certificate) roleInfo {
		if peer == nil {
			peer = other
		}
		now := time.Now()
		return roleInfo{peer, r.chain, r.trusts(peer, now) == nil, r.trusts(r.chain, now) == nil}
	}
	return &HandshakeInfo{meet(&cr.client, toClient, toServer), meet(&cr.server, toServer, toClient)}
}

// Predict says why a handshake at the given time would fail with the peer of that name. It returns nil if nothing is
// known against it. It assumes that the peer shows the same certificates as in the last handshake, and verifies ours as
// we would. If last is nil, it checks only our certificates.
func (cr *Credentials) Predict(last *HandshakeInfo, peer string, at time.Time) error {
	if last == nil {
		last = &HandshakeInfo{}
	}
	for i, r := range []*role{&cr.client, &cr.server} {
		e := []*roleInfo{&last.client, &last.server}[i]
		if err := r.predictOwn(e, at); err != nil {
			return fmt.Errorf("this node's certificate: %w", err)
		}
		if !e.peerTrusted {
			continue
		}
		if err := r.verify(e.peer, peer, at); err != nil {
			return fmt.Errorf("the certificate that %s showed when the connection was made: %w", peer, err)
		}
	}
	return nil
}

func (r *role) predictOwn(e *roleInfo, at time.Time) error {
	for _, c := range r.chainOf(r.chain) {
		switch {
		case at.After(c.NotAfter):
			return fmt.Errorf("%q expired at %s", c.Subject, stamp(c.NotAfter))
		case at.Before(c.NotBefore):
			return fmt.Errorf("%q is not valid before %s", c.Subject, stamp(c.NotBefore))
		case r.isRevoked(c):
			return fmt.Errorf("%q is revoked", c.Subject)
		}
	}
	if e.ownTrusted {
		if err := r.trusts(r.chain, at); err != nil {
			return err
		}
	}
	if e.own == nil || e.own[0].Equal(r.chain[0]) {
		return nil
	}
	var err error
	for _, name := range knownAs(e.own[0]) {
		if err = checkName(r.chain[0], name); err == nil {
			break
		}
	}
	return err
}

// knownAs returns the names under which the peer may have accepted our certificate c. As a rule that is just our host
// name, which the configuration has to use.
func knownAs(c *x509.Certificate) []string {
	if host, err := os.Hostname(); err == nil && checkName(c, host) == nil {
		return []string{host}
	}
	names := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	if len(names) == 0 {
		return []string{c.Subject.CommonName}
	}
	return names
}

// chainOf returns a node's certificate and those of the authorities above it, as far as they are in the trust store or
// were shown. It goes by names and key identifiers and checks no signature. Of an authority that was renewed it takes
// the certificate that lasts longest.
func (r *role) chainOf(shown []*x509.Certificate) []*x509.Certificate {
	line := shown[:1:1]
	for {
		c := line[len(line)-1]
		issuer := issuerOf(c, r.authorities)
		if issuer != nil {
			return append(line, issuer)
		}
		if issuer = issuerOf(c, shown[1:]); issuer == nil || slices.Contains(line, issuer) {
			return line
		}
		line = append(line, issuer)
	}
}

func issuerOf(c *x509.Certificate, among []*x509.Certificate) (issuer *x509.Certificate) {
	for _, a := range among {
		sameKey := len(c.AuthorityKeyId) == 0 || len(a.SubjectKeyId) == 0 || bytes.Equal(c.AuthorityKeyId, a.SubjectKeyId)
		if bytes.Equal(c.RawIssuer, a.RawSubject) && sameKey && (issuer == nil || a.NotAfter.After(issuer.NotAfter)) {
			issuer = a
		}
	}
	return issuer
}

// An Expiry is the end of the first certificate that a connection depends on.
type Expiry struct {
	At      time.Time
	Subject string // of that certificate
	Peers   bool   // it belongs to the chain that the peer has shown, and not to ours
}

// Expiry returns the earliest expiry among our certificates, those that the peer showed in the last handshake, if there
// was one, and the authorities of both. It is cheap.
func (cr *Credentials) Expiry(last *HandshakeInfo) (first Expiry) {
	look := func(r *role, shown []*x509.Certificate, peers bool) {
		for _, c := range r.chainOf(shown) {
			if first.At.IsZero() || c.NotAfter.Before(first.At) {
				first = Expiry{c.NotAfter, c.Subject.String(), peers}
			}
		}
	}
	look(&cr.client, cr.client.chain, false)
	look(&cr.server, cr.server.chain, false)
	if last != nil {
		look(&cr.client, last.client.peer, true)
		look(&cr.server, last.server.peer, true)
	}
	return first
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
