package bitmap

import "math/bits"

// bitset is a set of page or chunk numbers below n. A volume of 1 PiB has millions of both, so a
// search goes by a summary that has one bit for each word that is not zero.
type bitset struct {
	n       int
	words   []uint64
	summary []uint64
}

func newBitset(n int) bitset {
	words := (n + wordBits - 1) / wordBits
	return bitset{n, resident[uint64](words), resident[uint64]((words + wordBits - 1) / wordBits)}
}

// resident allocates n zeroes and touches each of their memory pages, so that no later store waits for a page fault.
func resident[T ~uint32 | ~uint64](n int) []T {
	const perPage = 512 // A memory page holds at least this many elements.
	s := make([]T, n)
	for i := 0; i < n; i += perPage {
		s[i] = 0
	}
	if n > 0 {
		s[n-1] = 0
	}
	return s
}

func (s *bitset) add(i int) {
	w := uint(i) / wordBits
	s.words[w] |= 1 << (uint(i) % wordBits)
	s.summary[w/wordBits] |= 1 << (w % wordBits)
}

func (s *bitset) remove(i int) {
	w := uint(i) / wordBits
	s.words[w] &^= 1 << (uint(i) % wordBits)
	if s.words[w] == 0 {
		s.summary[w/wordBits] &^= 1 << (w % wordBits)
	}
}

func (s *bitset) put(i int, member bool) {
	if member {
		s.add(i)
	} else {
		s.remove(i)
	}
}

func (s *bitset) test(i int) bool { return s.words[i/wordBits]>>(i%wordBits)&1 != 0 }

// next returns the smallest member at or after from.
func (s *bitset) next(from int) (int, bool) {
	if from >= s.n {
		return 0, false
	}
	w := from / wordBits
	if v := s.words[w] >> (from % wordBits); v != 0 {
		return from + bits.TrailingZeros64(v), true
	}
	w, ok := firstBit(s.summary, w+1, 0)
	if !ok {
		return 0, false
	}
	return w*wordBits + bits.TrailingZeros64(s.words[w]), true
}

// firstBit returns the first bit of words at or after from that is set after flipping every word with invert.
func firstBit(words []uint64, from int, invert uint64) (int, bool) {
	mask := ^uint64(0) << (from % wordBits)
	for w := from / wordBits; w < len(words); w++ {
		if v := (words[w] ^ invert) & mask; v != 0 {
			return w*wordBits + bits.TrailingZeros64(v), true
		}
		mask = ^uint64(0)
	}
	return 0, false
}

// resized returns a set of the members below n.
func (s *bitset) resized(n int) bitset {
	to := newBitset(n)
	for i, ok := s.next(0); ok && i < n; i, ok = s.next(i + 1) {
		to.add(i)
	}
	return to
}
