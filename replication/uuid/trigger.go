package uuid

import "github.com/urbd/urbd/replication/state"

// LostPeerData reports whether the peer's copy of the data is out of reach from
// here on (lost_contact_to_peer_data).
func LostPeerData(before, after state.Disk) bool {
	if before == state.DUnknown { // The peer may come back without its data after I/O was frozen.
		return after == state.Diskless || after == state.Failed || after == state.Outdated
	}
	return before >= state.Inconsistent && before != state.Outdated &&
		(after < state.Inconsistent || after == state.DUnknown || after == state.Outdated)
}

// PromotionWantsNewCurrent reports whether becoming Primary starts a new generation, because the peer will not get
// our writes or the promotion is forced (drbd_set_role). forced stands for primary --force, and bitmap is our bitmap
// UUID. The function applies only to a node that has a disk.
func PromotionWantsNewCurrent(connected bool, peerDisk state.Disk, bitmap uint64, forced bool) bool {
	return forced || bitmap == 0 && (!connected || peerDisk <= state.Failed)
}
