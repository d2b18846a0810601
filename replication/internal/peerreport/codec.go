package peerreport

import (
	"encoding/binary"
	"fmt"

	"github.com/urbd/urbd/replication/state"
)

// This file encodes a Report for the wire and for traces.

// Size is the length of a P_PEER_REPORT's body in bytes. The body has the fields of a Report in their order, big-endian,
// followed by zeroes that the receiver ignores.
const Size = 96

// Encode returns the body of a P_PEER_REPORT.
func (s *Report) Encode() []byte {
	b := make([]byte, Size)
	if _, err := binary.Encode(b, binary.BigEndian, s); err != nil {
		panic("peerreport: " + err.Error())
	}
	return b
}

// Decode reads the body of a P_PEER_REPORT.
func Decode(b []byte) (s Report, err error) {
	if _, err := binary.Decode(b, binary.BigEndian, &s); err != nil {
		return s, fmt.Errorf("a body of %d bytes: %w", len(b), err)
	}
	if s.Disk > state.UpToDate || s.Disk == state.DUnknown {
		return s, fmt.Errorf("disk state %d", s.Disk)
	}
	return s, nil
}

var flagNames = [...]string{"primary", "leads", "follows", "direct", "vouched", "firm", "feeds", "dirty", "declines", "turns", "lone", "patient", "returns", "flushes",
	"settled", "relays"}

var resyncFlagNames = [...]string{"knows-flags", "makes-do", "single-pass", "waits", "rechecks", "unsure", "hangs"}

// String formats the status report for traces.
func (s Report) String() string {
	text := fmt.Sprintf("%v gen %04X shown %04X stamp %d/%04x/%d sure %d writers %x serial %d echo %d", s.Disk, s.Gen>>48, s.Shown>>48,
		s.Stamp.Rank, s.Stamp.Line>>48, s.Stamp.At, s.TrackedUpTo, s.Writers, s.Serial, s.Echo)
	if s.Next != 0 {
		text += fmt.Sprintf(" next %04X", s.Next>>48)
	}
	if s.Superseded != 0 {
		text += fmt.Sprintf(" superseded %04X", s.Superseded>>48)
	}
	if s.Queued != 0 {
		text += fmt.Sprintf(" queued %04X", s.Queued>>48)
	}
	if s.Need == Needed {
		text += " needs-you"
	}
	if s.StoreFlags&AsksToStore != 0 {
		text += " asks-to-store"
	}
	if s.StoreFlags&WouldForget != 0 {
		text += " would-forget"
	}
	for i, name := range resyncFlagNames {
		if s.Says(1 << i) {
			text += " " + name
		}
	}
	for i, name := range flagNames {
		if s.Is(1 << i) {
			text += " " + name
		}
	}
	return text
}
