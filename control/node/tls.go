package node

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/internal/certs"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/transport/ktls"
)

// A connection with the option tls is either encrypted or not made at all.

// checkTLS refuses options with which no encrypted connection could be made.
func checkTLS(o *control.NetConf) control.Result {
	if !o.TLS {
		return control.OK()
	}
	err := ktls.Available()
	if err == nil {
		_, err = ktls.Load(tlsKeys(o), ktls.ConfigFiles...)
	}
	if err != nil {
		return control.Fail(genl.ErrInvalidRequest, "'tls yes': %v", err)
	}
	return control.OK()
}

func tlsKeys(o *control.NetConf) ktls.Keys {
	return ktls.Keys{Ring: o.TLSKeyring, Certificate: o.TLSCertificate, Private: o.TLSPrivkey}
}

// switchTLS applies a change of the option tls. It refuses the change while the connection has streams
// that were made with the old value.
func (r *resource) switchTLS(c *connection, o *control.NetConf) control.Result {
	if o.TLS == c.net.TLS && tlsKeys(o) == tlsKeys(&c.net) {
		return control.OK()
	}
	if res := checkTLS(o); !res.Succeeded() || o.TLS == c.net.TLS {
		return res
	}
	alone := r.standsAlone(uint8(c.peer))
	r.mu.Lock()
	up := !alone && r.dialings[c.peer].succeeded()
	if !up {
		c.net.TLS = o.TLS
		r.redial()
	}
	r.mu.Unlock()
	if up {
		return control.Fail(genl.ErrInvalidRequest, "tls can't be changed on a connection that is up, disconnect first")
	}
	return r.commitChange()
}

// A TLS session outlives its certificates, and the trouble shows only at the next connect, which may be
// weeks later. The rest of this file warns before a certificate expires, and says whether the connections
// that are up could be made again.

const (
	reviewInterval   = time.Hour   // How often certificates are reviewed if nobody asks for a status.
	credentialsFresh = time.Second // How long files that have been read count as unchanged.
	reconnectTime    = time.Minute // How long certificates have to stay valid for a new daemon to connect.
)

// tlsState is what is known of the encryption of a connection. The resource's mu guards it.
type tlsState struct {
	handshake  *ktls.HandshakeInfo // The latest handshake, or nil if there was none.
	expires    time.Time           // When the first of the certificates expires; zero if unknown.
	warning    string              // What an administrator has to attend to, or "".
	keyWarning string              // The part of warning that the keyRenewer adds.
}

// encryptedConnection is a copy of what a review of the certificates needs to know of a connection with
// 'tls yes'.
type encryptedConnection struct {
	peer      uint32
	net       control.NetConf
	handshake *ktls.HandshakeInfo
}

func (r *resource) encryptedConnections() (all []encryptedConnection) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		if c.net.TLS && c.net.Witness == "" { // A link to a witness uses no certificate.
			all = append(all, encryptedConnection{c.peer, c.net, r.tls[c.peer%maxNodes].handshake})
		}
	}
	return all
}

// noteHandshake stores what the TLS handshake with a peer has shown.
func (r *resource) noteHandshake(peer uint8, m *ktls.HandshakeInfo) {
	r.mu.Lock()
	r.tls[peer%maxNodes].handshake = m
	r.mu.Unlock()
	r.n.publisher.changed(r.name())
}

// reviewCertificates brings the dates and warnings of the resource's connections up to date, and
// logs the warnings.
func (r *resource) reviewCertificates() {
	now := time.Now()
	for _, c := range r.encryptedConnections() {
		var expiry ktls.Expiry
		var warning string
		if credentials, err := r.n.certificates.Load(tlsKeys(&c.net), now.Add(-credentialsFresh)); err != nil {
			warning = fmt.Sprintf("No new connection can be made until this is fixed: %v", err)
		} else {
			expiry = credentials.Expiry(c.handshake)
			warning = certs.ExpiryWarning(expiry, c.net.Name, now)
		}
		r.mu.Lock()
		s := &r.tls[c.peer%maxNodes]
		if s.keyWarning != "" {
			warning = strings.TrimPrefix(fmt.Sprintf("%s. %s:%s: %s", warning, r.name(), c.net.Name, s.keyWarning), ". ")
		}
		s.expires, s.warning = expiry.At, warning
		r.mu.Unlock()
		if warning != "" && r.n.certificates.WarningDue(warning, now) {
			r.log.Warn().EmbedObject(logbook.Shown).EmbedObject(r.peerFields(c.peer)).Msg("TLS: " + warning)
		}
	}
}

// Reconnectable says which connections that are up now could not be made again, and why. It returns
// nil if there is none. Peers that are away do not count.
func (n *Node) Reconnectable() error {
	all := n.resourceList()
	begin := time.Now()
	var errs []error
	for _, r := range all {
		for _, c := range r.encryptedConnections() {
			if !r.connectedTo(c.peer) {
				continue
			}
			if err := n.predictConnect(&c, begin); err != nil {
				errs = append(errs, fmt.Errorf("%s:%s: %w", r.name(), c.net.Name, err))
			}
		}
	}
	return errors.Join(errs...)
}

// predictConnect returns the error with which a connection that is begun now would fail, or nil.
func (n *Node) predictConnect(c *encryptedConnection, now time.Time) error {
	credentials, err := n.certificates.Load(tlsKeys(&c.net), now)
	for _, at := range []time.Time{now, now.Add(reconnectTime)} {
		if err == nil {
			err = credentials.Predict(c.handshake, c.net.Name, at)
		}
	}
	return err
}
