package wire

// This file has the feature flags by which urbd 0.5 tells what it can do. They lie in DRBD's word, where DRBD has begun
// to give them other meanings. So they count only with a peer that is known to run 0.5, and no flag is ever added.

const (
	// FFUrbd05 says to 0.5 that the sender is urbd.
	FFUrbd05 = 1 << 30

	// ffFindings05 is the only flag that all of urbd's releases still offer when they fall back to DRBD 8.4's dialect.
	ffFindings05 = 1 << 20

	// ffNew05 are the flags that 0.5 always offers, and no earlier release does.
	ffNew05 = 1<<11 | 1<<12 | 1<<13

	// FFWitness05 are the abilities that both ends of a link to a witness offer in 0.5.
	FFWitness05 = FFUrbd05 | 1<<26 | 1<<25 | 1<<24 | 1<<23 | ffFindings05 | 1<<18

	// FFPeer05 are the abilities that a daemon of 0.5 offers. It offers its Options beside them.
	FFPeer05 = FFWitness05 | 1<<19 | 1<<17 | ffNew05

	lastVersion05 = 124
)

// IsOfUrbdWithoutMark reports whether f comes from a release of urbd that sets no Mark. No single flag proves that,
// because DRBD may reach it one day. The proof is the flags that are missing: those releases offer none of DRBD's
// features from FFResyncDagtag on but one, and a DRBD that has counted up to bit 20 offers nearly all.
func (f *Features) IsOfUrbdWithoutMark() bool {
	const possible = FeaturesOfUrbd | FFPeer05 | uint32(allOptions)
	return f.Mark == 0 && f.ProtocolMax <= lastVersion05 && f.Flags&^possible == 0 && f.Flags&(FFUrbd05|ffFindings05) != 0
}

// HasFlagsOf05 reports whether f, for which IsOfUrbdWithoutMark holds, comes from 0.5 and no earlier release.
func (f *Features) HasFlagsOf05() bool { return f.Flags&ffNew05 == ffNew05 }
