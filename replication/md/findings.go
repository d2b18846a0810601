package md

import (
	"cmp"
	"hash/crc32"
	"slices"
)

// This file stores the findings of a verify and the checksum epoch in fields that DRBD reserves. DRBD and older
// versions of urbd ignore what they read there, and write zeroes. The padding behind the last field is not used,
// because blkid does not recognise a superblock that has anything but zeroes there.

const (
	// Version 9 has 8 reserved bytes in the record of each peer. They lie in three sectors, of which a power cut may
	// leave some unwritten. So the last 4 bytes are a checksum.
	offPeerReserved   = 24
	peerReservedBytes = 8
	findingsBytes09   = MaxNodes*peerReservedBytes - crc32.Size
	epochBytes        = peerReservedBytes // A checksum epoch takes the field of the first record, and the findings follow it.

	// Version 8 has a field of 8 bytes and one of 4, both in the first sector.
	off8Reserved64  = 0x30
	off8Reserved32  = 0x60
	findingsBytes08 = 12
)

// Findings are the blocks that a verify has found to differ, in a form that only the daemon reads. All bytes are zero if
// there are none.
type Findings [findingsBytes09]byte

// noFindings is stored in place of an empty list for Superblock.LastUsedByUrbd. urbd 0.4 reads it as an empty list too.
var noFindings = Findings{findingsBytes08 - 1: 1}

// storedFindings returns what Encode puts into the reserved fields.
func (sb *Superblock) storedFindings() *Findings {
	if sb.LastUsedByUrbd && sb.Findings == (Findings{}) {
		return &noFindings
	}
	return &sb.Findings
}

// interpretFindings undoes storedFindings.
func (sb *Superblock) interpretFindings() {
	sb.LastUsedByUrbd = sb.Findings != Findings{}
	if sb.Findings == noFindings {
		sb.Findings = Findings{}
	}
}

// RoomForFindings returns the part of sb.Findings that the superblock can store.
func (sb *Superblock) RoomForFindings() []byte {
	if sb.Version == V08 {
		return sb.Findings[:findingsBytes08]
	}
	room := findingsBytes09
	if sb.ChecksumEpoch != NoChecksumEpoch {
		room -= epochBytes
	}
	if sb.RoomLimit != 0 {
		room -= roomLimitBytes
	}
	return sb.Findings[:room]
}

func (f *Findings) decode08(b []byte) {
	copy(f[:8], b[off8Reserved64:])
	copy(f[8:findingsBytes08], b[off8Reserved32:])
}

// encode08 stores nothing if the findings do not fit, because a truncated list would mean something else.
func (f *Findings) encode08(b []byte) {
	if slices.Max(f[findingsBytes08:]) == 0 {
		copy(b[off8Reserved64:], f[:8])
		copy(b[off8Reserved32:], f[8:findingsBytes08])
	}
}

func reservedOfPeer(b []byte, node int) []byte {
	return b[off9Peers+node*peerBytes+offPeerReserved:][:peerReservedBytes]
}

// reserved09 are the reserved bytes of all peer records, in the order of the records.
type reserved09 [MaxNodes * peerReservedBytes]byte

// checksums returns the two CRCs with which the reserved bytes can end. The CRC plain says that the bytes before it are
// findings, and withEpoch says that they are a checksum epoch followed by findings. The two always differ, and neither
// is 0. urbd 0.4 knows only plain, so it ignores bytes with an epoch.
func (r reserved09) checksums() (plain, withEpoch uint32) {
	plain = max(crc32.ChecksumIEEE(r[:findingsBytes09]), 1)
	return plain, max(^plain, 1)
}

func (sb *Superblock) decodeReserved09(b []byte) {
	var all reserved09
	for n := range MaxNodes {
		copy(all[n*peerReservedBytes:], reservedOfPeer(b, n))
	}
	if all == (reserved09{}) {
		return
	}
	switch plain, withEpoch := all.checksums(); be.Uint32(all[findingsBytes09:]) {
	case plain:
		sb.RoomLimit, sb.HasSpareRoom = all.takeRoomLimit()
		copy(sb.Findings[:], all[:findingsBytes09])
	case withEpoch:
		sb.RoomLimit, sb.HasSpareRoom = all.takeRoomLimit()
		sb.ChecksumEpoch = cmp.Or(ChecksumEpoch(be.Uint64(all[:])), ChecksumsDeclined)
		copy(sb.Findings[:], all[epochBytes:findingsBytes09])
	}
}

func (sb *Superblock) encodeReserved09(b []byte) {
	var all reserved09
	switch findings := sb.storedFindings(); {
	case sb.ChecksumEpoch != NoChecksumEpoch:
		if sb.ChecksumEpoch != ChecksumsDeclined {
			be.PutUint64(all[:], uint64(sb.ChecksumEpoch))
		}
		if slices.Max(findings[findingsBytes09-epochBytes:]) != 0 { // A part of the findings would mean something else.
			findings = &noFindings
		}
		copy(all[epochBytes:findingsBytes09], findings[:])
		all.putRoomLimit(sb.RoomLimit, sb.HasSpareRoom)
		_, withEpoch := all.checksums()
		be.PutUint32(all[findingsBytes09:], withEpoch)
	case *findings != Findings{} || sb.RoomLimit != 0:
		copy(all[:], findings[:])
		all.putRoomLimit(sb.RoomLimit, sb.HasSpareRoom)
		plain, _ := all.checksums()
		be.PutUint32(all[findingsBytes09:], plain)
	}
	for n := range MaxNodes {
		copy(reservedOfPeer(b, n), all[n*peerReservedBytes:])
	}
}
