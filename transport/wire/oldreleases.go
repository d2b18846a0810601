package wire

// This file keeps urbd 0.5 and earlier releases apart from kernel DRBD. They set no Mark, and have flags of their own in
// DRBD's feature word.

// FFOldUrbd tells such a release that the sender is urbd. It then misses the other flags and ends the attempt, where it
// would otherwise take the sender for kernel DRBD.
const FFOldUrbd = 1 << 30

// IsOfOldUrbd reports whether f comes from such a release. No single flag proves that, because DRBD may reach it one day.
// The proof is the flags that are missing: those releases offer none of DRBD's features from FFResyncDagtag on but one,
// and a DRBD that has counted up to bit 20 offers nearly all.
func (f *Features) IsOfOldUrbd() bool {
	const (
		lastVersion = 124
		findings    = 1 << 20 // They offer this one also when they fall back to DRBD 8.4's dialect.
		possible    = FeaturesOfUrbd | 0xf<<11 | 0x3fff<<17
	)
	return f.Mark == 0 && f.ProtocolMax <= lastVersion && f.Flags&^possible == 0 && f.Flags&(FFOldUrbd|findings) != 0
}
