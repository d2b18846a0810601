package md

import "github.com/urbd/urbd/replication/unit"

// Offsets in struct meta_data_on_disk_84, where they differ from version 9.
const (
	off8Size       = 0x00
	off8Current    = 0x08
	off8Bitmap     = 0x10
	off8History    = 0x18
	off8DeviceUUID = 0x28
	off8Stripes    = 0x58
	off8StripeSize = 0x5c
)

// decode08 decodes a superblock of version 8, and puts the peer's fields into record 0. It clears ALClean if the
// block has the unclean magic.
func (sb *Superblock) decode08(b []byte) {
	sb.Version = V08
	sb.EffectiveSize = unit.Sector(be.Uint64(b[off8Size:]))
	sb.CurrentUUID = be.Uint64(b[off8Current:])
	sb.DeviceUUID = be.Uint64(b[off8DeviceUUID:])
	sb.decodeCommon(b)
	sb.Findings.decode08(b)
	sb.interpretFindings()
	sb.MaxPeers, sb.NodeID = 1, -1
	sb.Ring = ringOf(be.Uint32(b[off8Stripes:]), be.Uint32(b[off8StripeSize:]))
	for n := range sb.Peers {
		sb.Peers[n].BitmapIndex = -1
	}
	sb.Peers[0] = Peer{BitmapUUID: be.Uint64(b[off8Bitmap:]), Flags: peerFlagsOf84(sb.Flags)}
	sb.Flags &^= peerFlags84
	if be.Uint32(b[offMagic:]) == magic84Unclean {
		sb.Flags &^= ALClean
	}
	for n := range historyUUIDs84 {
		sb.History[n] = be.Uint64(b[off8History+8*n:])
	}
}

func (sb *Superblock) encode08(b []byte) {
	peer := sb.only()
	be.PutUint64(b[off8Size:], uint64(sb.EffectiveSize))
	be.PutUint64(b[off8Current:], sb.CurrentUUID)
	be.PutUint64(b[off8Bitmap:], peer.BitmapUUID)
	be.PutUint64(b[off8DeviceUUID:], sb.DeviceUUID)
	sb.encodeCommon(b)
	sb.storedFindings().encode08(b)
	be.PutUint32(b[offFlags:], uint32(sb.Flags&^peerFlags84|peer.Flags.flags84()))
	be.PutUint32(b[offMagic:], sb.magic08())
	be.PutUint32(b[off8Stripes:], sb.Ring.Stripes)
	be.PutUint32(b[off8StripeSize:], sb.Ring.StripeBlocks)
	for n := range historyUUIDs84 {
		be.PutUint64(b[off8History+8*n:], sb.History[n])
	}
}

func (sb *Superblock) magic08() uint32 {
	if sb.Unclean() {
		return magic84Unclean
	}
	return magic08
}

// only returns the record of the peer that has bitmap slot 0, else record 0.
func (sb *Superblock) only() *Peer {
	for n := range sb.Peers {
		if sb.Peers[n].BitmapIndex == 0 {
			return &sb.Peers[n]
		}
	}
	return &sb.Peers[0]
}

// Gen08 holds the UUIDs and flags of version 8 as tools show them. The flags of the device and of the peer share one
// word.
type Gen08 struct {
	Current, Bitmap uint64
	History         [historyUUIDs84]uint64
	Flags           Flags
}

// GenOf08 returns the generations in the form of version 8.
func (sb *Superblock) GenOf08() Gen08 {
	peer := sb.only()
	return Gen08{
		Current: sb.CurrentUUID,
		Bitmap:  peer.BitmapUUID,
		History: [historyUUIDs84]uint64(sb.History[:historyUUIDs84]),
		Flags:   sb.Flags&^peerFlags84 | peer.Flags.flags84(),
	}
}

// SetGen08 is the inverse of GenOf08.
func (sb *Superblock) SetGen08(g Gen08) {
	peer := sb.only()
	sb.CurrentUUID, peer.BitmapUUID = g.Current, g.Bitmap
	copy(sb.History[:], g.History[:])
	sb.Flags, peer.Flags = g.Flags&^peerFlags84, peerFlagsOf84(g.Flags)
}
