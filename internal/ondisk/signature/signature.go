// Package signature recognises file systems and similar formats by the start of a device, so that meta data are not
// written over them.
package signature

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
)

// Signature is what was recognised at the start of a device.
type Signature struct {
	Name  string // The name that drbdmeta uses.
	Bytes uint64 // The size of its data area, or 0 if that is not known.
	// Sector is the largest sector, in bytes, of a disk on which it can be used. It is 0 if that is not known.
	Sector uint32
	Known  bool // The format was recognised, and is not just "some data".
}

// probeBytes is how much of the start of a device is read.
const probeBytes = 72 << 10

// Read recognises what is on a device of size bytes. ok is false if its start is
// all zeroes.
func Read(dev io.ReaderAt, size uint64) (s Signature, ok bool, err error) {
	b := make([]byte, probeBytes)
	if _, err := dev.ReadAt(b[:min(probeBytes, size&^4095)], 0); err != nil {
		return s, false, fmt.Errorf("reading the start of the device: %w", err)
	}
	s, ok = recognise(b)
	return s, ok, nil
}

func recognise(b []byte) (s Signature, ok bool) {
	for _, f := range []func([]byte) (Signature, bool){ext, xfs, btrfs, reiser, jfs, swap, lvm} {
		if s, ok := f(b); ok {
			s.Known = true
			return s, true
		}
	}
	return Signature{Name: "some data"}, len(bytes.Trim(b, "\x00")) > 0
}

func ext(b []byte) (Signature, bool) {
	const at, hasJournal = 1024, 4
	le := binary.LittleEndian
	if le.Uint16(b[at+56:]) != 0xef53 {
		return Signature{}, false
	}
	blocks := uint64(le.Uint32(b[at+4:]))
	if le.Uint32(b[at+96:])&0x80 != 0 { // With the feature 64bit, the high half of the block count is valid.
		blocks |= uint64(le.Uint32(b[at+336:])) << 32
	}
	name := "ext2 filesystem"
	if le.Uint32(b[at+92:])&hasJournal != 0 {
		name = "ext3 filesystem"
	}
	block := uint32(1) << (10 + le.Uint32(b[at+24:])&15)
	return Signature{Name: name, Bytes: blocks * uint64(block), Sector: block}, true
}

func xfs(b []byte) (Signature, bool) {
	be := binary.BigEndian
	return Signature{Name: "xfs filesystem", Bytes: be.Uint64(b[8:]) * uint64(be.Uint32(b[4:])), Sector: uint32(be.Uint16(b[102:]))}, string(b[:4]) == "XFSB"
}

func btrfs(b []byte) (Signature, bool) {
	const at = 64 << 10
	return Signature{Name: "btrfs filesystem", Bytes: binary.LittleEndian.Uint64(b[at+0x70:]), Sector: binary.LittleEndian.Uint32(b[at+0x90:])}, string(b[at+0x40:at+0x48]) == "_BHRfS_M"
}

func reiser(b []byte) (Signature, bool) {
	const at = 64 << 10
	le := binary.LittleEndian
	size := uint64(le.Uint32(b[at:])) * uint64(le.Uint16(b[at+44:]))
	magic := string(b[at+52 : at+61])
	return Signature{Name: "reiser filesystem", Bytes: size, Sector: uint32(le.Uint16(b[at+44:]))}, magic[:8] == "ReIsErFs" || magic == "ReIsEr2Fs"
}

func jfs(b []byte) (Signature, bool) {
	const at = 32 << 10
	le := binary.LittleEndian
	return Signature{Name: "JFS filesystem", Bytes: le.Uint64(b[at+8:]) * 512}, string(b[at:at+4]) == "JFS1"
}

func swap(b []byte) (Signature, bool) {
	m := string(b[4086:4096])
	size := (uint64(binary.LittleEndian.Uint32(b[1028:])) + 1) * 4096
	return Signature{Name: "swap space signature", Bytes: size, Sector: 4096}, m == "SWAP-SPACE" || m == "SWAPSPACE2"
}

func lvm(b []byte) (Signature, bool) {
	for sector := range 4 {
		if string(b[sector*512:sector*512+8]) == "LABELONE" {
			return Signature{Name: "LVM2 physical volume signature", Bytes: 0}, true
		}
	}
	return Signature{}, false
}
