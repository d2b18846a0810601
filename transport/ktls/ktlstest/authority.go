// Package ktlstest makes certificates for tests.
package ktlstest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"time"
)

// Revoked is the serial number that every Authority has revoked.
var Revoked = big.NewInt(13)

// TB is what an Authority needs of a test.
type TB interface {
	TempDir() string
	Fatalf(format string, args ...any)
}

// Authority signs certificates.
type Authority struct {
	t    TB
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func template(name string) (*x509.Certificate, *ecdsa.PrivateKey) {
	return &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(365 * 24 * time.Hour)},
		must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
}

// New makes an authority, with some changes of its certificate.
func New(t TB, changes ...func(*x509.Certificate)) *Authority {
	c, key := template("authority")
	for _, change := range changes {
		change(c)
	}
	c.IsCA, c.BasicConstraintsValid, c.KeyUsage = true, true, x509.KeyUsageCertSign|x509.KeyUsageCRLSign
	return &Authority{t, must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)))), key}
}

// Node returns the configuration file of a node that has a certificate of a, with some
// changes, and trusts an authority.
func (a *Authority) Node(name string, trusts *Authority, changes ...func(*x509.Certificate)) string {
	c, key := template(name)
	c.DNSNames = []string{name}
	for _, change := range changes {
		change(c)
	}
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: trusts.cert.NotBefore, NextUpdate: trusts.cert.NotAfter,
		RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: Revoked, RevocationTime: trusts.cert.NotBefore}}}
	dir := a.t.TempDir()
	write := func(name string, text []byte) string {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			a.t.Fatalf("%v", err)
		}
		return filepath.Join(dir, name)
	}
	lines := ""
	for name, block := range map[string]*pem.Block{
		"truststore":  {Type: "CERTIFICATE", Bytes: trusts.cert.Raw},
		"crl":         {Type: "X509 CRL", Bytes: must(x509.CreateRevocationList(rand.Reader, list, trusts.cert, trusts.key))},
		"certificate": {Type: "CERTIFICATE", Bytes: must(x509.CreateCertificate(rand.Reader, c, a.cert, key.Public(), a.key))},
		"private_key": {Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))},
	} {
		lines += fmt.Sprintf("x509.%s= %s\n#x509.%[1]s= <pathname>\n", name, write(name, pem.EncodeToMemory(block)))
	}
	return write("tlshd.conf", []byte("[authenticate.client]\n"+lines+"\n[authenticate.server]\n"+lines))
}
