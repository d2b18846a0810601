package ktls

import (
	"cmp"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"

	"github.com/urbd/urbd/internal/textfile"
	"github.com/urbd/urbd/transport/keyring"
)

// Keys are serial numbers in the kernel's keyrings, 0 for none. Certificate and private key, in
// DER form, take the place of those that tlshd's configuration names.
type Keys struct{ Ring, Certificate, Private int32 }

// own returns the certificate that we show.
func (k Keys) own(conf map[string]string) (tls.Certificate, error) {
	if k.Certificate == 0 && k.Private == 0 {
		return fromFiles(conf["x509.certificate"], conf["x509.private_key"])
	}
	if k.Certificate == 0 || k.Private == 0 {
		return tls.Certificate{}, errors.New("set both tls-certificate and tls-privkey, or neither")
	}
	certificate, err1 := k.pem(k.Certificate, "CERTIFICATE")
	key, err2 := k.pem(k.Private, "PRIVATE KEY")
	if err := errors.Join(err1, err2); err != nil {
		return tls.Certificate{}, err
	}
	own, err := tls.X509KeyPair(certificate, key)
	if err != nil {
		err = fmt.Errorf("load tls-certificate with tls-privkey, both in DER form: %w", err)
	}
	return own, err
}

func (k Keys) pem(serial int32, kind string) ([]byte, error) {
	der, err := keyring.Read(k.Ring, serial)
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), err
}

func fromFiles(certificate, key string) (tls.Certificate, error) {
	if certificate == "" || key == "" {
		return tls.Certificate{}, errors.New("set x509.certificate and x509.private_key")
	}
	own, err := loadKeyPair(certificate, key)
	if err != nil {
		err = fmt.Errorf("load %s with %s: %w", certificate, key, err)
	}
	return own, err
}

// loadKeyPair is tls.LoadX509KeyPair for files as users save them.
func loadKeyPair(certificateFile, keyFile string) (tls.Certificate, error) {
	certificate, err1 := textfile.Read(certificateFile)
	key, err2 := textfile.Read(keyFile)
	if err := cmp.Or(err1, err2); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(certificate, key)
}
