package sim

// bits is a set of blocks.
type bits []uint64

func newBits(n int) bits { return make(bits, (n+63)/64) }

func (b bits) set(i int) { b[i/64] |= 1 << (i % 64) }

func (b bits) has(i int) bool { return i/64 < len(b) && b[i/64]>>(i%64)&1 != 0 }

func (b bits) clone() bits { return append(bits(nil), b...) }

// without returns the blocks that are in b but not in o.
func (b bits) without(o bits) bits {
	d := b.clone()
	for i := range min(len(d), len(o)) {
		d[i] &^= o[i]
	}
	return d
}

func (b bits) empty() bool {
	for _, w := range b {
		if w != 0 {
			return false
		}
	}
	return true
}

// first returns the lowest block in the set, or -1 if the set is empty.
func (b bits) first() int {
	for i := range len(b) * 64 {
		if b.has(i) {
			return i
		}
	}
	return -1
}
