package digest

import (
	"bytes"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha3"
	"crypto/sha512"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"

	"github.com/urbd/urbd/internal/digests"
)

// MaxSize is the size of the largest digest, in bytes.
const MaxSize = 64

// ErrUnknown is returned for an algorithm that is not available. The admin
// interface reports it as ERR_INTEGRITY_ALG, ERR_VERIFY_ALG or ERR_CSUMS_ALG.
var ErrUnknown = errors.New("no such hash algorithm")

// Digest computes one algorithm's digests, again and again, without
// allocating. It is for one goroutine at a time.
type Digest struct {
	name string
	size int
	crc  *crc32.Table // of the CRCs; nil for the others
	init uint32       // of the CRCs: crc32.Update's value before the first byte
	xor  uint32       // of the CRCs: what the digest is XORed with at the end
	t10  bool         // it is crct10dif
	hash hash.Hash    // of the others
	sum  [MaxSize]byte
}

// algorithms, by name in the Linux crypto API.
var algorithms = map[string]func() *Digest{
	// Standard CRC-32C with both complements; the kernel stores it little endian.
	"crc32c": func() *Digest { return &Digest{size: 4, crc: crc32.MakeTable(crc32.Castagnoli)} },
	// The kernel's crc32 starts at 0 and does not complement: undo what Update does.
	"crc32": func() *Digest {
		return &Digest{size: 4, crc: crc32.IEEETable, init: ^uint32(0), xor: ^uint32(0)}
	},
	"crct10dif": func() *Digest { return &Digest{size: 2, t10: true} },

	"md5":      func() *Digest { return &Digest{hash: md5.New()} },
	"sha1":     func() *Digest { return &Digest{hash: sha1.New()} },
	"sha224":   func() *Digest { return &Digest{hash: sha256.New224()} },
	"sha256":   func() *Digest { return &Digest{hash: sha256.New()} },
	"sha384":   func() *Digest { return &Digest{hash: sha512.New384()} },
	"sha512":   func() *Digest { return &Digest{hash: sha512.New()} },
	"sha3-224": func() *Digest { return &Digest{hash: sha3.New224()} },
	"sha3-256": func() *Digest { return &Digest{hash: sha3.New256()} },
	"sha3-384": func() *Digest { return &Digest{hash: sha3.New384()} },
	"sha3-512": func() *Digest { return &Digest{hash: sha3.New512()} },
}

// New returns the digest with that name, which may be the name of a kernel's driver. Its error wraps ErrUnknown.
func New(name string) (*Digest, error) {
	create, ok := algorithms[digests.Algorithm(name)]
	if !ok {
		return nil, fmt.Errorf("digest %q: %w", name, ErrUnknown)
	}
	d := create()
	d.name = name
	if d.hash != nil {
		d.size = d.hash.Size()
	}
	return d, nil
}

// Name returns the name that New was given.
func (d *Digest) Name() string { return d.name }

// Size returns the size of a digest in bytes.
func (d *Digest) Size() int { return d.size }

// Sum appends the digest of parts, one after the other, to dst. It allocates
// only if dst has less than Size bytes to spare.
func (d *Digest) Sum(dst []byte, parts ...[]byte) []byte {
	switch {
	case d.crc != nil:
		return d.sumCRC(dst, parts)
	case d.t10:
		return sumT10(dst, parts)
	}
	d.hash.Reset()
	for _, p := range parts {
		d.hash.Write(p) // never fails
	}
	return d.hash.Sum(dst)
}

func (d *Digest) sumCRC(dst []byte, parts [][]byte) []byte {
	c := d.init
	for _, p := range parts {
		c = crc32.Update(c, d.crc, p)
	}
	return binary.LittleEndian.AppendUint32(dst, c^d.xor)
}

// Matches reports whether sum is the digest of parts.
func (d *Digest) Matches(sum []byte, parts ...[]byte) bool {
	return bytes.Equal(sum, d.Sum(d.sum[:0], parts...))
}
