package uuid9

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// This file has the format in which a node stores a generation with its ancestors. It is a list of big-endian UUIDs:
// the generation, its whole history, and then the bitmap UUIDs that the history lacks. An empty list means no
// generation.

// EncodeAncestry returns the bytes of s, which may be nil. They do not say toward which nodes s has its bitmap UUIDs.
func EncodeAncestry(s *Ancestry) (b []byte) {
	if s == nil {
		return nil
	}
	all := append([]uint64{s.Current}, s.History[:]...)
	for _, gen := range s.Bitmaps {
		if gen != 0 && gen != Unknown && !slices.Contains(all, gen) {
			all = append(all, gen)
		}
	}
	for _, gen := range all {
		b = binary.BigEndian.AppendUint64(b, gen)
	}
	return b
}

// DecodeAncestry is the inverse of EncodeAncestry. It returns nil for no bytes, and with any error.
func DecodeAncestry(b []byte) (*Ancestry, error) {
	if len(b) == 0 {
		return nil, nil
	}
	if len(b)%8 != 0 || len(b) < 8*(1+Nodes) || len(b) > 8*(1+2*Nodes) {
		return nil, fmt.Errorf("it cannot have %d bytes", len(b))
	}
	var all []uint64
	for gen := range slices.Chunk(b, 8) {
		all = append(all, binary.BigEndian.Uint64(gen))
	}
	s := &Ancestry{Current: all[0]}
	copy(s.History[:], all[1:])
	copy(s.Bitmaps[:], all[1+Nodes:])
	return s, nil
}
