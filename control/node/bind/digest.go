package bind

import (
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/transport/digest"
)

// Digest serves as engine.Config.Digest. It returns the function that computes the digest named alg.
func Digest(alg string) (engine.DigestFunc, error) {
	d, err := digest.New(alg)
	if err != nil {
		return nil, err
	}
	return func(dst, data []byte) []byte { return d.Sum(dst, data) }, nil
}
