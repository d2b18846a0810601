// Package link is the way from the controller to the agents: HTTP with JSON, under mutual TLS.
//
//	controller --Client--> Serve, in each agent
//	controller --runs--> urbdadm --runs--> urbd-csi relay --Relay--> Serve --runs--> urbdadm init-node
//
// Keys that one side does not know are passed over, so the two may be of different releases.
package link

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// These are the DNS names in the certificates.
const (
	AgentName      = "urbd-csi-agent"
	ControllerName = "urbd-csi-controller"
)

// loadTLS reads the certificates of one side. It is called for each connection, so a renewal needs no restart.
func loadTLS(dir, peer string) (*tls.Config, error) {
	own, err := tls.LoadX509KeyPair(filepath.Join(dir, CertificateFile), filepath.Join(dir, KeyFile))
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(filepath.Join(dir, AuthorityFile))
	if err != nil {
		return nil, err
	}
	authorities := x509.NewCertPool()
	if !authorities.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s/ca.crt has no certificate", dir)
	}
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{own}, SessionTicketsDisabled: true,
		RootCAs: authorities, ClientCAs: authorities, ClientAuth: tls.RequireAndVerifyClientCert, ServerName: peer,
		VerifyConnection: func(s tls.ConnectionState) error { return s.PeerCertificates[0].VerifyHostname(peer) }}, nil
}

// deadPeerLimit ends a connection whose other end has vanished, and with it the locks of its run.
const deadPeerLimit = 20 * time.Second

// noticeDeadPeers sets TCP_USER_TIMEOUT on a socket, to deadPeerLimit.
func noticeDeadPeers(_, _ string, socket syscall.RawConn) error {
	var failure error
	err := socket.Control(func(fd uintptr) {
		failure = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(deadPeerLimit.Milliseconds()))
	})
	return errors.Join(err, failure)
}
