package md

// Flags are the flags of the device (enum mdf_flag).
type Flags uint32

const (
	Consistent        Flags = 1 << 0 // MDF_CONSISTENT: the disk was better than Inconsistent
	PrimaryInd        Flags = 1 << 1 // MDF_PRIMARY_IND: writes may have been in flight
	WasUpToDate       Flags = 1 << 4 // MDF_WAS_UP_TO_DATE: the disk was better than Outdated
	CrashedPrimary    Flags = 1 << 6 // MDF_CRASHED_PRIMARY
	ALClean           Flags = 1 << 7 // MDF_AL_CLEAN: the activity log needs no replay
	ALDisabled        Flags = 1 << 8 // MDF_AL_DISABLED: the activity log does not show which writes were in flight
	PrimaryLostQuorum Flags = 1 << 9 // MDF_PRIMARY_LOST_QUORUM
	HaveQuorum        Flags = 1 << 10
)

// Flags of the device in version 8 that are flags of the peer in version 9.
const (
	connectedInd84 Flags = 1 << 2 // MDF_CONNECTED_IND
	fullSync84     Flags = 1 << 3 // MDF_FULL_SYNC
	peerOutDated84 Flags = 1 << 5 // MDF_PEER_OUT_DATED

	peerFlags84 = connectedInd84 | fullSync84 | peerOutDated84
)

// PeerFlags are the flags of one peer (enum mdf_peer_flag).
type PeerFlags uint32

const (
	PeerConnected  PeerFlags = 1 << 0  // MDF_PEER_CONNECTED: replication was established
	PeerOutdated   PeerFlags = 1 << 1  // MDF_PEER_OUTDATED: the peer's disk was Inconsistent or Outdated
	PeerFencing    PeerFlags = 1 << 2  // MDF_PEER_FENCING: a fencing policy is set for the peer
	PeerFullSync   PeerFlags = 1 << 3  // MDF_PEER_FULL_SYNC: all bits of the peer's slot have to be set at attach
	PeerDeviceSeen PeerFlags = 1 << 4  // MDF_PEER_DEVICE_SEEN: the peer had a disk at some time
	NodeExists     PeerFlags = 1 << 16 // MDF_NODE_EXISTS: the node is part of the cluster
	HaveBitmap     PeerFlags = 1 << 31 // MDF_HAVE_BITMAP: in memory only, never on disk
)

// peerFlagsOf84 returns what the flags of a version 8 superblock say of the peer.
func peerFlagsOf84(f Flags) (p PeerFlags) {
	if f&connectedInd84 != 0 {
		p |= PeerConnected
	}
	if f&fullSync84 != 0 {
		p |= PeerFullSync
	}
	if f&peerOutDated84 != 0 {
		p |= PeerOutdated
	}
	return p
}

// flags84 is the inverse of peerFlagsOf84.
func (p PeerFlags) flags84() (f Flags) {
	if p&PeerConnected != 0 {
		f |= connectedInd84
	}
	if p&PeerFullSync != 0 {
		f |= fullSync84
	}
	if p&PeerOutdated != 0 {
		f |= peerOutDated84
	}
	return f
}
