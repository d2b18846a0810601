package md

import (
	"encoding/binary"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/unit"
)

// Offsets in struct meta_data_on_disk_9; all integers are big-endian.
const (
	off9EffectiveSize = 0x00
	off9Current       = 0x08
	off9Members       = 0x10
	off9DeviceUUID    = 0x30
	off9MaxPeers      = 0x58
	off9NodeID        = 0x5c
	off9Stripes       = 0x60
	off9StripeSize    = 0x64
	off9Peers         = 0x70
	off9History       = off9Peers + MaxNodes*peerBytes

	// The same in version 8 and 9.
	offFlags       = 0x38
	offMDSize      = 0x40
	offALOffset    = 0x44
	offALExtents   = 0x48
	offBMOffset    = 0x4c
	offBytesPerBit = 0x50
	offMaxBioSize  = 0x54

	peerBytes     = 32 // struct peer_dev_md_on_disk_9
	offPeerUUID   = 0
	offPeerDagtag = 8
	offPeerFlags  = 16
	offPeerIndex  = 20
)

var be = binary.BigEndian

func getInt32(b []byte) int32    { return int32(be.Uint32(b)) }
func putInt32(b []byte, v int32) { be.PutUint32(b, uint32(v)) }

func (sb *Superblock) decode09(b []byte) {
	sb.Version = V09
	sb.EffectiveSize = unit.Sector(be.Uint64(b[off9EffectiveSize:]))
	sb.CurrentUUID = be.Uint64(b[off9Current:])
	sb.Members = be.Uint64(b[off9Members:])
	sb.DeviceUUID = be.Uint64(b[off9DeviceUUID:])
	sb.decodeCommon(b)
	sb.decodeReserved09(b)
	sb.interpretFindings()
	sb.MaxPeers = be.Uint32(b[off9MaxPeers:])
	sb.NodeID = getInt32(b[off9NodeID:])
	sb.Ring = ringOf(be.Uint32(b[off9Stripes:]), be.Uint32(b[off9StripeSize:]))
	for n := range sb.Peers {
		sb.Peers[n].decode(b[off9Peers+n*peerBytes:])
	}
	for n := range sb.History {
		sb.History[n] = be.Uint64(b[off9History+8*n:])
	}
}

func (sb *Superblock) encode09(b []byte) {
	be.PutUint64(b[off9EffectiveSize:], uint64(sb.EffectiveSize))
	be.PutUint64(b[off9Current:], sb.CurrentUUID)
	be.PutUint64(b[off9Members:], sb.Members)
	be.PutUint64(b[off9DeviceUUID:], sb.DeviceUUID)
	sb.encodeCommon(b)
	sb.encodeReserved09(b)
	be.PutUint32(b[offFlags:], uint32(sb.Flags))
	be.PutUint32(b[offMagic:], magic09)
	be.PutUint32(b[off9MaxPeers:], sb.MaxPeers)
	putInt32(b[off9NodeID:], sb.NodeID)
	be.PutUint32(b[off9Stripes:], sb.Ring.Stripes)
	be.PutUint32(b[off9StripeSize:], sb.Ring.StripeBlocks)
	for n := range sb.Peers {
		sb.Peers[n].encode(b[off9Peers+n*peerBytes:])
	}
	for n := range sb.History {
		be.PutUint64(b[off9History+8*n:], sb.History[n])
	}
}

// decodeCommon reads what versions 8 and 9 have at the same place.
func (sb *Superblock) decodeCommon(b []byte) {
	sb.Flags = Flags(be.Uint32(b[offFlags:]))
	sb.MDSize = be.Uint32(b[offMDSize:])
	sb.ALOffset = getInt32(b[offALOffset:])
	sb.ALExtents = be.Uint32(b[offALExtents:])
	sb.BMOffset = getInt32(b[offBMOffset:])
	sb.BytesPerBit = be.Uint32(b[offBytesPerBit:])
	sb.PeerMaxBioSize = be.Uint32(b[offMaxBioSize:])
}

func (sb *Superblock) encodeCommon(b []byte) {
	be.PutUint32(b[offMDSize:], sb.MDSize)
	putInt32(b[offALOffset:], sb.ALOffset)
	be.PutUint32(b[offALExtents:], sb.ALExtents)
	putInt32(b[offBMOffset:], sb.BMOffset)
	be.PutUint32(b[offBytesPerBit:], sb.BytesPerBit)
	be.PutUint32(b[offMaxBioSize:], sb.PeerMaxBioSize)
}

// ringOf returns the ring that a superblock describes. Early versions of DRBD 8.4 leave both fields 0, which means
// the default ring.
func ringOf(stripes, stripeSize uint32) actlog.Ring {
	if stripes == 0 && stripeSize == 0 {
		return actlog.DefaultRing
	}
	return actlog.Ring{Stripes: stripes, StripeBlocks: stripeSize}
}

func (p *Peer) decode(b []byte) {
	p.BitmapUUID = be.Uint64(b[offPeerUUID:])
	p.BitmapDagtag = be.Uint64(b[offPeerDagtag:])
	p.Flags = PeerFlags(be.Uint32(b[offPeerFlags:])) &^ (HaveBitmap | provenancePeerFlags)
	p.BitmapIndex = getInt32(b[offPeerIndex:])
}

func (p *Peer) encode(b []byte) {
	be.PutUint64(b[offPeerUUID:], p.BitmapUUID)
	be.PutUint64(b[offPeerDagtag:], p.BitmapDagtag)
	be.PutUint32(b[offPeerFlags:], uint32(p.Flags&^HaveBitmap))
	putInt32(b[offPeerIndex:], p.BitmapIndex)
}
