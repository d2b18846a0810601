package ktls

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"
)

// verify checks the certificates that a peer has shown, its own first.
func (r *role) verify(shown []*x509.Certificate, peer string, at time.Time) error {
	if err := r.trusts(shown, at); err != nil {
		return err
	}
	return checkName(shown[0], peer)
}

// trusts is verify without the name.
func (r *role) trusts(shown []*x509.Certificate, at time.Time) error {
	// Either node may be the server, so the extended key usage of a certificate is ignored.
	o := x509.VerifyOptions{CurrentTime: at, Roots: r.roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	for _, c := range shown[1:] {
		o.Intermediates.AddCert(c)
	}
	chains, err := shown[0].Verify(o)
	if err != nil {
		return err
	}
	for _, c := range slices.Concat(chains...) {
		if r.isRevoked(c) {
			return fmt.Errorf("the certificate of %q is revoked", c.Subject)
		}
	}
	return nil
}

// isRevoked does not verify the revocation lists. Like the trust store, they come from the administrator.
func (r *role) isRevoked(c *x509.Certificate) bool {
	listed := func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(c.SerialNumber) == 0 }
	return slices.ContainsFunc(r.revoked, func(l *x509.RevocationList) bool {
		return bytes.Equal(l.RawIssuer, c.RawIssuer) && slices.ContainsFunc(l.RevokedCertificateEntries, listed)
	})
}

// checkName goes by the common name where a certificate has no other, as tlshd does.
func checkName(c *x509.Certificate, peer string) error {
	if len(c.DNSNames)+len(c.IPAddresses) > 0 {
		return c.VerifyHostname(peer)
	}
	if peer == "" || !strings.EqualFold(c.Subject.CommonName, peer) {
		return fmt.Errorf("certificate is valid for %s, not %s", c.Subject.CommonName, peer)
	}
	return nil
}
