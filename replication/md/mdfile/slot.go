package mdfile

import (
	"iter"
	"math/bits"
)

// This file computes with the bits of one bitmap slot, apart from any disk.

// Run is a 64-bit word of a bitmap slot that repeats Count times. Bit 0 of the word is its lowest block.
type Run struct{ Count, Word uint64 }

// Slot is the content of a bitmap slot. The words behind its last run are zero.
type Slot []Run

// fullSlot returns a slot with all words set that have one of the first n bits.
func fullSlot(n uint64) Slot { return Slot{{wordsFor(n), ^uint64(0)}} }

func wordsFor(n uint64) uint64 { return (n + 63) / 64 }

// add appends count words.
func (s *Slot) add(count, word uint64) {
	switch last := len(*s) - 1; {
	case count == 0:
	case last >= 0 && (*s)[last].Word == word && (*s)[last].Count+count > count:
		(*s)[last].Count += count
	default:
		*s = append(*s, Run{count, word})
	}
}

// first yields the runs of exactly n words, each with the number of its first word.
func (s Slot) first(n uint64) iter.Seq2[uint64, Run] {
	return func(yield func(uint64, Run) bool) {
		var at uint64
		for _, run := range s {
			run.Count = min(run.Count, n-at)
			if run.Count > 0 && !yield(at, run) {
				return
			}
			at += run.Count
		}
		if at < n {
			yield(at, Run{n - at, 0})
		}
	}
}

// ranges yields the set bits below n as ascending ranges [first, end).
func (s Slot) ranges(n uint64) iter.Seq2[uint64, uint64] {
	return func(yield func(first, end uint64) bool) {
		for at, run := range s.first(wordsFor(n)) {
			if run.Word == ^uint64(0) {
				if !yield(at*64, min((at+run.Count)*64, n)) {
					return
				}
				continue
			}
			for word := at; run.Word != 0 && word < at+run.Count; word++ {
				for set := run.Word; set != 0; set &= set - 1 {
					if bit := word*64 + uint64(bits.TrailingZeros64(set)); bit < n && !yield(bit, bit+1) {
						return
					}
				}
			}
		}
	}
}

// count returns how many of the first n bits are set.
func (s Slot) count(n uint64) (set uint64) {
	for at, run := range s.first(wordsFor(n)) {
		set += run.Count * uint64(bits.OnesCount64(run.Word))
		if end := (at + run.Count) * 64; end > n {
			set -= uint64(bits.OnesCount64(run.Word >> (n % 64)))
		}
	}
	return set
}

// resampled returns the slot of a volume of size bytes with another number of bytes per bit. A new bit is set if any
// of its bytes was marked.
func (s Slot) resampled(size, from, to uint64) (out Slot) {
	var at, word uint64 // out has the words before at, and word is the next one.
	advance := func(next uint64) {
		if next > at {
			out.add(1, word)
			out.add(next-at-1, 0)
			at, word = next, 0
		}
	}
	for first, end := range s.ranges((size + from - 1) / from) {
		first, end = first*from/to, (min(end*from, size)+to-1)/to
		for first < end {
			advance(first / 64)
			if whole := (end - first) / 64; first%64 == 0 && whole > 0 {
				out.add(whole, ^uint64(0))
				at, word, first = at+whole, 0, first+whole*64
				continue
			}
			n := min(end-first, 64-first%64)
			word |= (1<<n - 1) << (first % 64)
			first += n
		}
	}
	out.add(1, word)
	return out
}
