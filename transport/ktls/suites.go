package ktls

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/fips140"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/tls"
	"fmt"
	"hash"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/urbd/urbd/transport/usertls"
)

// This file derives the keys of the records from a handshake's traffic secrets, for the kernel and for package usertls.

const ivLen = 12

// suite is a cipher suite of TLS 1.3.
type suite struct {
	cipher    uint16 // TLS_CIPHER_* of the kernel
	key, salt int    // bytes; the salt is the beginning of the IV
	hash      func() hash.Hash
	aead      func(key []byte) (cipher.AEAD, error)
}

var suites = map[uint16]suite{
	tls.TLS_AES_128_GCM_SHA256:       {51, 16, 4, sha256.New, newGCM},
	tls.TLS_AES_256_GCM_SHA384:       {52, 32, 4, sha512.New384, newGCM},
	tls.TLS_CHACHA20_POLY1305_SHA256: {54, 32, 0, sha256.New, chacha20poly1305.New},
}

func newGCM(key []byte) (aead cipher.AEAD, _ error) {
	block, err := aes.NewCipher(key)
	if err == nil { // FIPS 140 allows the nonces of TLS, but Go cannot see that ours are those.
		fips140.WithoutEnforcement(func() { aead, err = cipher.NewGCM(block) })
	}
	return aead, err
}

// expand is HKDF-Expand-Label without a context (RFC 8446, 7.1).
func (s suite) expand(secret []byte, label string, n int) []byte {
	label = "tls13 " + label
	out, err := hkdf.Expand(s.hash, secret, string([]byte{0, byte(n), byte(len(label))})+label+"\x00", n)
	if err != nil {
		panic(fmt.Sprintf("ktls: derive %s: %v", label, err))
	}
	return out
}

// userKey returns the key of a direction that has had no record yet (7.3).
func (s suite) userKey(secret []byte) usertls.Key {
	aead, err := s.aead(s.expand(secret, "key", s.key))
	if err != nil {
		panic("ktls: make a cipher: " + err.Error())
	}
	return usertls.Key{AEAD: aead, IV: [ivLen]byte(s.expand(secret, "iv", ivLen))}
}

// userStream hands a session to package usertls.
func (k *session) userStream() (*usertls.Stream, error) {
	s, ok := suites[k.suite]
	if !ok {
		return nil, fmt.Errorf("urbd has no %s", tls.CipherSuiteName(k.suite))
	}
	return usertls.New(s.userKey(k.send), s.userKey(k.receive)), nil
}
