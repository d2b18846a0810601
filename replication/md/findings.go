package md

import (
	"hash/crc32"
	"slices"
)

// This file has the place at which urbd keeps the findings of a verify. It consists of fields that DRBD reserves:
// DRBD and older versions of urbd ignore what they read there, and write zeroes. The padding behind the last field
// is not used, because blkid does not recognise a superblock that has anything but zeroes there.

const (
	// Version 9 has 8 reserved bytes in the record of each peer. They lie in three sectors, of which a power cut may
	// leave some unwritten. So the last 4 bytes are a checksum.
	offPeerReserved   = 24
	peerReservedBytes = 8
	findingsBytes09   = MaxNodes*peerReservedBytes - crc32.Size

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

// Room returns the part of f that a superblock of the version can store.
func (f *Findings) Room(v Version) []byte {
	if v == V08 {
		return f[:findingsBytes08]
	}
	return f[:]
}

func (f *Findings) decode08(b []byte) {
	copy(f[:8], b[off8Reserved64:])
	copy(f[8:findingsBytes08], b[off8Reserved32:])
}

// encode08 stores nothing if the findings do not fit, because a part of them would mean something else.
func (f *Findings) encode08(b []byte) {
	if slices.Max(f[findingsBytes08:]) == 0 {
		copy(b[off8Reserved64:], f[:8])
		copy(b[off8Reserved32:], f[8:findingsBytes08])
	}
}

func reservedOfPeer(b []byte, node int) []byte {
	return b[off9Peers+node*peerBytes+offPeerReserved:][:peerReservedBytes]
}

func (f *Findings) decode09(b []byte) {
	var all [MaxNodes * peerReservedBytes]byte
	for n := range MaxNodes {
		copy(all[n*peerReservedBytes:], reservedOfPeer(b, n))
	}
	if sum := be.Uint32(all[findingsBytes09:]); sum != 0 && sum == checksumOfFindings(Findings(all[:])) {
		*f = Findings(all[:])
	}
}

func (f *Findings) encode09(b []byte) {
	if *f == (Findings{}) {
		return
	}
	var all [MaxNodes * peerReservedBytes]byte
	copy(all[:], f[:])
	be.PutUint32(all[findingsBytes09:], checksumOfFindings(*f))
	for n := range MaxNodes {
		copy(reservedOfPeer(b, n), all[n*peerReservedBytes:])
	}
}

// checksumOfFindings never returns 0.
func checksumOfFindings(f Findings) uint32 { return max(crc32.ChecksumIEEE(f[:]), 1) }
