package ktls

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/urbd/urbd/internal/textfile"
)

// ConfigFiles are where tlshd looks for its configuration, in its order.
var ConfigFiles = []string{"/etc/tlshd.conf", "/etc/tlshd/config"}

// Credentials are this node's certificates and trust stores. Every node needs them both as a client and as a server.
type Credentials struct{ client, server role }

type role struct {
	own         tls.Certificate
	chain       []*x509.Certificate // The parsed certificates of own.
	roots       *x509.CertPool      // The trust store. nil stands for that of the system.
	authorities []*x509.Certificate // The certificates in roots.
	revoked     []*x509.RevocationList
}

// Load reads the first of some configuration files of tlshd that is there, and what it names.
func Load(keys Keys, files ...string) (*Credentials, error) {
	for _, file := range files {
		text, err := textfile.Read(file)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		var cr Credentials
		for i, r := range []*role{&cr.client, &cr.server} {
			title := []string{"[authenticate.client]", "[authenticate.server]"}[i]
			if err := r.load(keys, section(string(text), title)); err != nil {
				return nil, fmt.Errorf("%s, %s: %w", file, title, err)
			}
		}
		return &cr, nil
	}
	return nil, fmt.Errorf("there is no %s: name certificate, key and trust store there, as for tlshd", strings.Join(files, " or "))
}

// section returns the lines KEY=VALUE below a title.
func section(text, title string) map[string]string {
	values, inside := map[string]string{}, false
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "[") {
			inside = line == title
		} else if key, value, ok := strings.Cut(line, "="); ok && inside {
			values[strings.TrimSpace(key)] = strings.TrimSpace(value) // the # of a remark stays in its key
		}
	}
	return values
}

func (r *role) load(keys Keys, conf map[string]string) (err error) {
	if r.own, err = keys.own(conf); err != nil {
		return err
	}
	for _, der := range r.own.Certificate {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return fmt.Errorf("the chain of this node's certificate: %w", err)
		}
		r.chain = append(r.chain, c)
	}
	if r.authorities, err = readPEM(conf["x509.truststore"], "CERTIFICATE", x509.ParseCertificate); err != nil {
		return err
	}
	if r.authorities != nil {
		r.roots = x509.NewCertPool()
		for _, c := range r.authorities {
			r.roots.AddCert(c)
		}
	}
	r.revoked, err = readPEM(conf["x509.crl"], "X509 CRL", x509.ParseRevocationList)
	return err
}

// readPEM returns the blocks of a kind in a file, one at least; none if file is "".
func readPEM[T any](file, kind string, parse func([]byte) (T, error)) (all []T, err error) {
	if file == "" {
		return nil, nil
	}
	text, err := textfile.Read(file)
	if err != nil {
		return nil, err
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != kind {
			continue
		}
		one, err := parse(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		all = append(all, one)
	}
	if all == nil {
		return nil, fmt.Errorf("%s has no %s in PEM form", file, kind)
	}
	return all, nil
}
