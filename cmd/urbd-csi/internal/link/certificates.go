package link

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"time"
)

// The names of the files that each side has.
const (
	AuthorityFile   = "ca.crt"
	CertificateFile = "tls.crt"
	KeyFile         = "tls.key"
)

// NewCertificates returns the files of both sides. The key of their authority is thrown away, so nobody can make a third
// certificate.
func NewCertificates() (controller, agent map[string][]byte) {
	newKey := func() *ecdsa.PrivateKey { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }
	key, end := newKey(), time.Now().AddDate(100, 0, 0)
	authority := &x509.Certificate{Subject: pkix.Name{CommonName: "urbd-csi"}, NotAfter: end, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	sign := func(c *x509.Certificate, own *ecdsa.PrivateKey) []byte {
		return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: must(x509.CreateCertificate(rand.Reader, c, authority, own.Public(), key))})
	}
	root := sign(authority, key)
	filesOf := func(name string) map[string][]byte {
		own := newKey()
		return map[string][]byte{AuthorityFile: root, CertificateFile: sign(&x509.Certificate{DNSNames: []string{name}, NotAfter: end}, own),
			KeyFile: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(own))})}
	}
	return filesOf(ControllerName), filesOf(AgentName)
}

// must is for calls that fail only with wrong arguments.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
