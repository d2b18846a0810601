package engine

import (
	"encoding/binary"
	"hash/crc32"
	"os"
)

// noteCopies are two copies, each with a checksum, of what a Notebook says of the volumes. They are written one after the other,
// so one is whole after a kill at any instant, and after damage to the other.
//
// They stand at the end of the file. A file that release 0.4 has stored has none, and its notes count as they are.
// The notes of requests have no copy, because they change too often. A damaged one can at worst fail its own request.
type noteCopies struct {
	guarded  [2][]byte // The notes in their usual place.
	both     []byte    // Each half has copyMark, the checksum of the notes, and the notes.
	wereLost bool      // The file had copies, and neither was whole.
}

const (
	copyMark = "urbdseal" // Files that are stored have this text.
	copyHead = len(copyMark) + crc32.Size
)

// copiesSize returns the room that the copies of so many bytes take.
func copiesSize(guarded int) int { return 2 * (copyHead + guarded) }

// readCopies returns the notes of the first whole copy in a file, or nil.
func readCopies(f *os.File, guarded int) (notes []byte, areLost bool) {
	both := make([]byte, copiesSize(guarded))
	info, err := f.Stat()
	if err != nil || info.Size() < int64(len(both)) {
		return nil, false
	}
	if _, err := f.ReadAt(both, info.Size()-int64(len(both))); err != nil {
		return nil, true
	}
	for _, one := range [][]byte{both[:len(both)/2], both[len(both)/2:]} {
		if string(one[:len(copyMark)]) != copyMark {
			continue
		}
		if binary.LittleEndian.Uint32(one[len(copyMark):]) == crc32.ChecksumIEEE(one[copyHead:]) {
			return one[copyHead:], false
		}
		areLost = true
	}
	return nil, areLost
}

// restore puts the notes of readCopies into their usual place. What is there counts only in a file that had no copies.
func (s *noteCopies) restore(notes []byte) {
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
func (s *noteCopies) renew() {
	sum := crc32.Update(crc32.ChecksumIEEE(s.guarded[0]), crc32.IEEETable, s.guarded[1])
	for _, one := range [][]byte{s.both[:len(s.both)/2], s.both[len(s.both)/2:]} {
		copy(one[copyHead+copy(one[copyHead:], s.guarded[0]):], s.guarded[1])
		binary.LittleEndian.PutUint32(one[len(copyMark):], sum)
		copy(one, copyMark) // It comes last, so that half of a first copy is no copy.
	}
}
