package auth

import (
	"crypto/hmac"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha3"
	"crypto/sha512"
	"errors"
	"fmt"
	"hash"

	"github.com/urbd/urbd/internal/digests"
)

// ErrUnknownAlg is returned for a cram-hmac-alg that is not available; the
// admin interface reports it as ERR_AUTH_ALG.
var ErrUnknownAlg = errors.New("no such hash algorithm")

// algorithms are the hashes that HMAC can use, by their names in the Linux crypto API. As in the kernel, a CRC is not
// among them.
var algorithms = map[string]func() hash.Hash{
	"md5":      md5.New,
	"sha1":     sha1.New,
	"sha224":   sha256.New224,
	"sha256":   sha256.New,
	"sha384":   sha512.New384,
	"sha512":   sha512.New,
	"sha3-224": func() hash.Hash { return sha3.New224() },
	"sha3-256": func() hash.Hash { return sha3.New256() },
	"sha3-384": func() hash.Hash { return sha3.New384() },
	"sha3-512": func() hash.Hash { return sha3.New512() },
}

// Check returns an error that wraps ErrUnknownAlg unless alg can be used as
// cram-hmac-alg.
func Check(alg string) error {
	if _, ok := algorithms[digests.Algorithm(alg)]; !ok {
		return fmt.Errorf("cram-hmac-alg %q: %w", alg, ErrUnknownAlg)
	}
	return nil
}

// hmacSum is hmac(alg) under key of m, its parts one after the other.
func hmacSum(alg, key string, m ...[]byte) []byte {
	h := hmac.New(algorithms[digests.Algorithm(alg)], []byte(key))
	for _, p := range m {
		h.Write(p) // never fails
	}
	return h.Sum(nil)
}
