package ktls

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/urbd/urbd/transport/usertls"
)

// Options say how a connection is encrypted with certificates.
type Options struct {
	Keys    Keys          // The keys in the kernel's keyrings, as for Load.
	Files   []string      // The configuration files of tlshd, as for Load.
	Peer    string        // The name that the peer's certificate must have.
	Timeout time.Duration // The time limit of a handshake.

	// OnHandshake gets the certificates that the handshakes of a connection have shown. It may be nil.
	OnHandshake func(*HandshakeInfo)
}

// Secure does the handshake on c, within its deadline, and hands the keys to the kernel. The peer's certificate has to
// have the name peer. The side that has accepted c is the server. Secure returns the certificates that the peer has
// shown. After an error c is of no use.
func (cr *Credentials) Secure(c *net.TCPConn, peer string, server bool) ([]*x509.Certificate, Ends, error) {
	k, err := cr.handshake(c, peer, server)
	if err != nil {
		return nil, Ends{}, err
	}
	return k.shown, k.ends, k.installOn(c)
}

// Ends has a channel binding value for each end of one handshake (RFC 8446, 7.5). Our Ours is the peer's Theirs, unless
// there is a man in the middle.
type Ends struct{ Ours, Theirs [32]byte }

func endsOf(s *tls.ConnectionState, server bool) Ends {
	both, err := s.ExportKeyingMaterial("EXPERIMENTAL urbd ends", nil, 64)
	if err != nil {
		panic("ktls: export the values of the ends: " + err.Error())
	}
	ofClient, ofServer := [32]byte(both[:32]), [32]byte(both[32:])
	if server {
		return Ends{Ours: ofServer, Theirs: ofClient}
	}
	return Ends{Ours: ofClient, Theirs: ofServer}
}

func (k *session) installOn(c *net.TCPConn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) { err = k.install(int(fd)) })
	return errors.Join(closed, err)
}

// session is what a handshake has agreed on.
type session struct {
	conn          *tls.Conn
	suite         uint16
	send, receive []byte              // traffic secrets
	shown         []*x509.Certificate // The certificates that the peer has shown.
	ends          Ends
}

func (cr *Credentials) handshake(c net.Conn, peer string, server bool) (*session, error) {
	r := &cr.client
	if server {
		r = &cr.server
	}
	return agree(c, server, &tls.Config{
		ServerName:       peer,
		Certificates:     []tls.Certificate{r.own},
		VerifyConnection: func(s tls.ConnectionState) error { return r.verify(s.PeerCertificates, peer, time.Now()) },
	})
}

// agree does a handshake of TLS 1.3 in which both ends prove that they have the key of the certificate that they show.
// The caller has to verify the peer's certificate. The library's own verification is switched off, because it does not
// check the name of a client.
func agree(c net.Conn, server bool, config *tls.Config) (*session, error) {
	begin, ours, theirs := tls.Client, "CLIENT_TRAFFIC_SECRET_0", "SERVER_TRAFFIC_SECRET_0"
	if server {
		begin, ours, theirs = tls.Server, theirs, ours
	}
	log := secrets{}
	config.MinVersion, config.KeyLogWriter = tls.VersionTLS13, log
	config.SessionTicketsDisabled = true // A ticket would be a record that neither kernel has counted.
	config.InsecureSkipVerify, config.ClientAuth = true, tls.RequireAnyClientCert
	config.DynamicRecordSizingDisabled = true // usertls counts on one record for each write.
	conn := begin(&usertls.Carrier{Conn: c}, config)
	if err := conn.Handshake(); err != nil {
		return nil, err
	}
	if log[ours] == nil || log[theirs] == nil {
		panic("ktls: a handshake without traffic secrets")
	}
	is := conn.ConnectionState()
	return &session{conn, is.CipherSuite, log[ours], log[theirs], is.PeerCertificates, endsOf(&is, server)}, nil
}

// secrets is a key log, by label: crypto/tls gives its secrets away in no other manner.
type secrets map[string][]byte

func (s secrets) Write(line []byte) (int, error) {
	var label string
	var random, secret []byte
	_, err := fmt.Sscanf(string(line), "%s %x %x", &label, &random, &secret)
	s[label] = secret
	return len(line), err
}
