// Package lostdisk names the generations that begin when a Primary loses its disk while
// its peer has all data.
//
//	u --Peers--> the peer's: it alone gets what the Primary writes from here on
//	  '--Own---> the Primary's, if it attaches the same disk again, out of the peer's
//	             reach, before a write was answered that the disk lacks
//
// These generations are computed from the previous generation u, because the connection may break before one node
// hears which generation the other has begun. A Primary without a disk can then still recognise its data on the
// peer. Both nodes also know that the peer's generation has no answered write that the Primary's generation lacks.
//
// Drawn replaces Peers for a Primary that was promoted without a disk, and is partly random. Generations that begin
// for any other reason are wholly random.
package lostdisk

// Peers returns the generation that the Primary's peer, which still has its disk, begins after u. Bit 0 of u is
// ignored.
func Peers(u uint64) uint64 { return mix(u | 1) }

// checkBits masks the bits that Drawn computes from the parent generation and from the random bits of its result.
const checkBits = 1<<36 - 1

// Drawn is like Peers, for a Primary that already had no disk when it was promoted. The peer may have begun Peers(u)
// earlier, with other writes in it, and then lost that generation. Part of the result is random, so that the same
// UUID does not name different data.
func Drawn(u, random uint64) uint64 {
	return random&^checkBits | mix(mix(u|1)^random&^checkBits)&checkBits
}

// IsPeers reports whether the generation gen was begun from u by Peers or by Drawn. Bit 0 does not count.
func IsPeers(gen, u uint64) bool { return gen|1 == Peers(u)|1 || gen|1 == Drawn(u, gen)|1 }

// Own returns the generation of the Primary that has its disk back. Bit 0 of u does not count.
func Own(u uint64) uint64 { return mix(u&^1 ^ 0x6f776e) }

// mix is the last step of splitmix64. It maps distinct inputs to distinct results that show no pattern.
func mix(z uint64) uint64 {
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}
