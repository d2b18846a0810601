package engine

import (
	"encoding/binary"
	"hash/crc32"
	"os"
)

// seals are two copies, each with a checksum, of what a Notebook says of the volumes. They are written one after the other,
// so one is whole after a kill at any instant, and after damage to the other.
//
// They stand at the end of the file. Release 0.4 cuts them off when it opens the file, and reads and writes the notes in their
// usual place. The notes of requests have no seal, because they change too often. A damaged one can at worst fail its own request.
type seals struct {
	guarded  [2][]byte // The notes in their usual place.
	copies   []byte    // Each half has sealMark, the checksum of the notes, and the notes.
	wereLost bool      // The file had seals, and neither was whole.
}

const (
	sealMark = "urbdseal"
	sealHead = len(sealMark) + crc32.Size
)

// sealsSize returns the room that the seals of so many bytes take.
func sealsSize(guarded int) int { return 2 * (sealHead + guarded) }

// readSeals returns the notes of the first whole seal in a file, or nil.
func readSeals(f *os.File, guarded int) (notes []byte, areLost bool) {
	both := make([]byte, sealsSize(guarded))
	info, err := f.Stat()
	if err != nil || info.Size() < int64(len(both)) {
		return nil, false
	}
	if _, err := f.ReadAt(both, info.Size()-int64(len(both))); err != nil {
		return nil, true
	}
	for _, seal := range [][]byte{both[:len(both)/2], both[len(both)/2:]} {
		if string(seal[:len(sealMark)]) != sealMark {
			continue
		}
		if binary.LittleEndian.Uint32(seal[len(sealMark):]) == crc32.ChecksumIEEE(seal[sealHead:]) {
			return seal[sealHead:], false
		}
		areLost = true
	}
	return nil, areLost
}

// restore puts the notes of readSeals into their usual place. What is there counts only in a file that had no seals.
func (s *seals) restore(notes []byte) {
	switch {
	case notes != nil:
		copy(s.guarded[1], notes[copy(s.guarded[0], notes):])
	case s.wereLost:
		clear(s.guarded[0])
		clear(s.guarded[1])
	}
	s.renew()
}

// renew follows each change of the guarded notes.
func (s *seals) renew() {
	sum := crc32.Update(crc32.ChecksumIEEE(s.guarded[0]), crc32.IEEETable, s.guarded[1])
	for _, seal := range [][]byte{s.copies[:len(s.copies)/2], s.copies[len(s.copies)/2:]} {
		copy(seal[sealHead+copy(seal[sealHead:], s.guarded[0]):], s.guarded[1])
		binary.LittleEndian.PutUint32(seal[len(sealMark):], sum)
		copy(seal, sealMark) // It comes last, so that half of a first seal is no seal.
	}
}
