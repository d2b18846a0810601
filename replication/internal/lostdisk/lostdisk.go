// Package lostdisk names the generations that begin when a Primary loses its disk while
// its peer has all data.
//
//	u --Peers--> the peer's: it alone gets what the Primary writes from here on
//	  '--Own---> the Primary's, if it attaches the same disk again, out of the peer's
//	             reach, before a write was answered that the disk lacks
//
// These generations follow from the one before, because the nodes may lose each other
// before one hears what the other began. A Primary without a disk then recognises its data.
// Both nodes also know that the peer's generation has no answered write that the Primary's
// lacks. Drawn takes the place of Peers for a Primary that was promoted without a disk, and
// is partly random. Generations that begin for any other reason are wholly random.
package lostdisk

// Peers returns the generation of the node whose disk is left. Bit 0 of u does not count.
func Peers(u uint64) uint64 { return mix(u | 1) }

// checkBits are the bits of a generation from Drawn that follow from its other bits and its parent.
const checkBits = 1<<36 - 1

// Drawn is like Peers, for a Primary that had no disk at its promotion either. The peer may have begun Peers(u)
// before and lost it, with other writes in it. So part of this generation is random.
func Drawn(u, random uint64) uint64 {
	return random&^checkBits | mix(mix(u|1)^random&^checkBits)&checkBits
}

// IsPeers reports whether the generation gen was begun from u by Peers or by Drawn. Bit 0 does not count.
func IsPeers(gen, u uint64) bool { return gen|1 == Peers(u)|1 || gen|1 == Drawn(u, gen)|1 }

// Own returns the generation of the Primary that has its disk back. Bit 0 of u does not count.
func Own(u uint64) uint64 { return mix(u&^1 ^ 0x6f776e) }

// mix is the last step of splitmix64: one to one, and without a pattern.
func mix(z uint64) uint64 {
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}
