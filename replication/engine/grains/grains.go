// Package grains implements a bitmap of the changed parts of a volume, with one bit for each grain. A grain is 4 KiB in
// a volume of up to 256 GiB. In a larger volume it grows up to 1 MiB, so that a set takes at most 8 MiB up to 64 TiB.
package grains

import (
	"encoding/binary"
	"fmt"
	"io"
	"iter"
	"math/bits"
	"slices"
)

const (
	smallestShift = 12
	largestShift  = 20
	maxBits       = 1 << 26
)

// A Set is not safe for use by several goroutines, unless all of them only read. Offsets and lengths are in bytes.
type Set struct {
	size  int64
	shift uint8
	words []uint64
}

// New returns the empty set for a volume of the given size.
func New(size int64) *Set {
	s := &Set{size: size, shift: smallestShift}
	for size>>s.shift > maxBits && s.shift < largestShift {
		s.shift++
	}
	s.words = make([]uint64, size>>s.shift/64+1)
	return s
}

// Size returns the size of the volume.
func (s *Set) Size() int64 { return s.size }

// Grain returns the size of a grain. The last grain of a volume may be shorter.
func (s *Set) Grain() int64 { return 1 << s.shift }

// Add adds every grain that the range touches. What lies behind the volume's end is ignored.
func (s *Set) Add(offset, length int64) {
	end := min(offset+length, s.size)
	if end <= offset {
		return
	}
	for first, last := offset>>s.shift, (end-1)>>s.shift; first <= last; first = (first | 63) + 1 {
		s.words[first>>6] |= ^uint64(0) >> (63 - (min(last, first|63) - first)) << (first & 63)
	}
}

// Has reports whether the grain at offset is in the set.
func (s *Set) Has(offset int64) bool {
	i := offset >> s.shift
	return s.words[i>>6]>>(i&63)&1 != 0
}

// Run reports whether the grain at offset is in the set, and up to which offset that holds. It looks no further than
// end, which is behind offset and within the volume.
func (s *Set) Run(offset, end int64) (isIn bool, until int64) {
	isIn = s.Has(offset)
	for i := offset >> s.shift; i<<s.shift < end; i = (i | 63) + 1 {
		word := s.words[i>>6]
		if isIn {
			word = ^word
		}
		word >>= i & 63
		if word != 0 {
			return isIn, min((i+int64(bits.TrailingZeros64(word)))<<s.shift, end)
		}
	}
	return isIn, end
}

// Within lists the start and the end of each part of the set between offset and end.
func (s *Set) Within(offset, end int64) iter.Seq2[int64, int64] {
	return func(yield func(int64, int64) bool) {
		for at := offset; at < end; {
			isIn, until := s.Run(at, end)
			if isIn && !yield(at, until) {
				return
			}
			at = until
		}
	}
}

// Clone returns a copy.
func (s *Set) Clone() *Set { return &Set{s.size, s.shift, slices.Clone(s.words)} }

// AddAll adds another set. It panics if that is for a volume of another size.
func (s *Set) AddAll(other *Set) {
	if other.size != s.size {
		panic(fmt.Sprintf("grains: sets for %d and for %d bytes", s.size, other.size))
	}
	for i, word := range other.words {
		s.words[i] |= word
	}
}

// wordsAtOnce bounds the buffers of Write and Read.
const wordsAtOnce = 8192

// Write writes the bits, and not the size.
func (s *Set) Write(w io.Writer) error {
	for part := range slices.Chunk(s.words, wordsAtOnce) {
		if err := binary.Write(w, binary.LittleEndian, part); err != nil {
			return err
		}
	}
	return nil
}

// Read reads what Write has written for a volume of the given size.
func Read(r io.Reader, size int64) (*Set, error) {
	s := New(size)
	for part := range slices.Chunk(s.words, wordsAtOnce) {
		if err := binary.Read(r, binary.LittleEndian, part); err != nil {
			return nil, err
		}
	}
	return s, nil
}
