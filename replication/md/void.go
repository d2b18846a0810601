package md

import "slices"

// While meta data move or are overwritten, the superblock names a place that does not have its bitmap and its activity
// log. This file has the flags that say so. They are those that DRBD sets in drbd_determine_dev_size.

// VoidBitmap sets the flags which say that neither the activity log nor any slot of the bitmap can be trusted.
func (sb *Superblock) VoidBitmap() {
	sb.Flags = sb.Flags&^ALClean | ALDisabled
	for n := range sb.Peers {
		sb.Peers[n].Flags |= PeerFullSync
	}
}

// BitmapIsVoid reports whether the superblock has the flags of VoidBitmap. Every slot may then lack bits,
// including the spare slots and those of former peers.
//
// One flagged peer with a slot is enough, because an older urbd flags only its configured peers. The flags of entries
// without a slot count only if no entry has one, because the command invalidate of drbdmeta leaves such flags for good.
func (sb *Superblock) BitmapIsVoid() bool {
	allSlotsAreSpare := sb.taken() == 0
	isFlagged := func(p Peer) bool { return p.Flags&PeerFullSync != 0 && (p.BitmapIndex >= 0 || allSlotsAreSpare) }
	return sb.Flags&ALDisabled != 0 && sb.EffectiveSize != 0 && slices.ContainsFunc(sb.Peers[:], isFlagged)
}
