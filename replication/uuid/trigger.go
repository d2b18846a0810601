package uuid

import "github.com/urbd/urbd/replication/state"

// View is the part of a volume's state that decides whether a new generation starts.
type View struct {
	Primary     bool       // We are Primary.
	PeerPrimary bool       // The peer is known to be Primary.
	Disk        state.Disk // The state of our disk.
	PeerDisk    state.Disk // The state of the peer's disk, or DUnknown without a connection.
}

// WantsNewCurrent reports whether a change of state starts a new generation, because the peer's disk will miss
// writes from now on. bitmap is our bitmap UUID. If that UUID is set, it already marks where the disks parted, and
// no new generation is needed.
//
// The caller takes the new current UUID at once and announces it. While I/O is suspended, the caller defers both
// steps until I/O resumes (NEW_CUR_UUID). Mirrors the conditions of after_state_ch in DRBD 8.4.
func WantsNewCurrent(before, after View, bitmap uint64) bool {
	if bitmap != 0 || after.Disk < state.UpToDate {
		return false
	}
	return LostPeerData(before.PeerDisk, after.PeerDisk) && (after.Primary || after.PeerPrimary) ||
		after.PeerDisk < state.Inconsistent && !before.PeerPrimary && after.PeerPrimary
}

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
