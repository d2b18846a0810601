package ktls

import (
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/tls"
	"fmt"
	"hash"
)

// This file derives the keys of the records from a handshake's traffic secrets, for the kernel.

const ivLen = 12

// suite is a cipher suite of TLS 1.3.
type suite struct {
	cipher    uint16 // TLS_CIPHER_* of the kernel
	key, salt int    // bytes; the salt is the beginning of the IV
	hash      func() hash.Hash
}

var suites = map[uint16]suite{
	tls.TLS_AES_128_GCM_SHA256:       {51, 16, 4, sha256.New},
	tls.TLS_AES_256_GCM_SHA384:       {52, 32, 4, sha512.New384},
	tls.TLS_CHACHA20_POLY1305_SHA256: {54, 32, 0, sha256.New},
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
