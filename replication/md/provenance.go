package md

import "slices"

// DRBD 9.2.20 and 9.3.4 note for each bitmap slot where its set bits come from. Two feature flags say that
// these notes are kept, and two flags in each peer record are the notes:
//
//   - MDF_PEER_DIVERGENCE_BITMAP: the slot has all writes since its bitmap UUID, and no resync has cleared any.
//   - MDF_PEER_BITMAP_AUTHORITATIVE: the bits stand for blocks that the peer lacks, so they decide the direction
//     of a resync between disks with equal current UUIDs.
//
// Both are statements about set bits. urbd does not keep them, so it takes such a disk only if it needs neither:
// see CheckSettled. It then clears the feature flags, as an older DRBD does, and by that tells a later DRBD not to
// trust the notes.
//
// Each later feature flag so far also says only that its writer keeps a field up to date, and is cleared in the same
// way. DRBD then ignores that field:
//
//   - DRBD_MDFF_CBT, of 9.3.5: the bookmark, which matters only while it is in use. See bookmark.go.
//   - DRBD_MDFF_HISTORY_ORDERED: history_ordered, the number of history UUIDs whose order is known. 0 claims nothing.

const (
	offFeatures        = 0x18
	off9HistoryOrdered = 0x68

	featureDivergenceBitmap    = 1 << 0
	featureBitmapAuthoritative = 1 << 1
	featureCBT                 = 1 << 2
	featureHistoryOrdered      = 1 << 3

	provenanceFeatures = featureDivergenceBitmap | featureBitmapAuthoritative | featureCBT | featureHistoryOrdered

	PeerDivergenceBitmap    PeerFlags = 1 << 5
	PeerBitmapAuthoritative PeerFlags = 1 << 6

	provenancePeerFlags = PeerDivergenceBitmap | PeerBitmapAuthoritative
)

// Provenance holds these flags for the commands that pass them on without changing what they describe: a dump, a
// restore and a repair. The order of the history is not passed on.
type Provenance struct {
	Features uint64
	Peers    [MaxNodes]PeerFlags
}

// ProvenanceOf returns the flags of a superblock of BlockSize bytes.
func ProvenanceOf(block []byte) (p Provenance) {
	if be.Uint32(block[offMagic:]) != magic09 {
		return p
	}
	p.Features = be.Uint64(block[offFeatures:]) &^ featureHistoryOrdered
	for n := range p.Peers {
		p.Peers[n] = PeerFlags(be.Uint32(block[off9Peers+n*peerBytes+offPeerFlags:])) & provenancePeerFlags
	}
	return p
}

// AddTo sets the flags in a superblock that Encode has written.
func (p *Provenance) AddTo(block []byte) {
	if be.Uint32(block[offMagic:]) != magic09 {
		return
	}
	be.PutUint64(block[offFeatures:], p.Features)
	for n, flags := range p.Peers {
		field := block[off9Peers+n*peerBytes+offPeerFlags:]
		be.PutUint32(field, be.Uint32(field)|uint32(flags))
	}
}

// HasProvenance reports whether a superblock of BlockSize bytes has any of these flags and fields, so that DRBD 9.2.20,
// 9.3.4 or a later one has written it. Decode leaves them out, and Encode does not write them.
func HasProvenance(block []byte) bool {
	return slices.ContainsFunc(flagFieldsOf(block), func(f flagField) bool { return f.get(block)&f.provenance != 0 })
}

// CheckSettled refuses meta data for which HasProvenance is true, unless their node was stopped in order and owes no
// block to a peer. marked returns the number of set bits in a slot. Spare slots may have any: no resync clears
// those, so they mean the same to every version. An error is an *Error with the problem UnknownFeature.
//
// Among three or more nodes, a peer of our own generation may have bits too. A Secondary that is stopped while the Primary
// writes marks its last writes toward the other Secondaries, because it has not heard whether they got them. urbd keeps
// such bits in a cluster, and has the blocks copied unless it learns that they are equal, so it needs no note on them.
func (sb *Superblock) CheckSettled(marked func(slot int) uint64) error {
	if sb.Flags&(PrimaryInd|CrashedPrimary) != 0 {
		return refuseUnsettled("the node was not stopped in order, or has not had its resync after a crash")
	}
	for node, peer := range sb.Peers {
		if peer.BitmapIndex < 0 {
			continue
		}
		if peer.Flags&PeerFullSync != 0 {
			return refuseUnsettled("a full resync with node-id %d is due", node)
		}
		if peer.BitmapUUID == 0 && sb.knownPeers() > 1 {
			continue
		}
		if bits := marked(int(peer.BitmapIndex)); bits != 0 {
			return refuseUnsettled("%d KiB are marked as out of sync with node-id %d", bits*4, node)
		}
	}
	return nil
}

// knownPeers returns the number of other nodes, with or without a disk, that the superblock knows.
func (sb *Superblock) knownPeers() (count int) {
	for node, peer := range sb.Peers {
		if node != int(sb.NodeID) && (peer.BitmapIndex >= 0 || peer.Flags&NodeExists != 0) {
			count++
		}
	}
	return count
}
