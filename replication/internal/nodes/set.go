// Package nodes implements sets of node-ids.
package nodes

import "math/bits"

// Set is a set of nodes, a bit per node-id, as DRBD 9 sends them.
type Set uint64

// Of returns the set of the given node-ids.
func Of(ids ...int) (s Set) {
	for _, n := range ids {
		s |= 1 << n
	}
	return s
}

// Has tells whether a node is in the set.
func (s Set) Has(id int) bool { return s&(1<<id) != 0 }

// If returns s if on is true, and the empty set otherwise.
func (s Set) If(on bool) Set {
	if on {
		return s
	}
	return 0
}

// Each calls f for each node of the set, lowest id first.
func (s Set) Each(f func(id int)) {
	for ; s != 0; s &= s - 1 {
		f(bits.TrailingZeros64(uint64(s)))
	}
}
