package engine

import (
	"encoding/binary"
	"hash/crc32"
	"os"
)

// journalCopies are two checksummed copies of a RequestJournal's entries about the volumes. They are written one after
// the other, so one is intact after a kill at any instant, and after damage to the other.
//
// The copies are at the end of the file. A file of release 0.4 has none, and its entries count as they are. The entries
// of requests have no copy, because they change too often. A damaged one can at worst fail its own request.
type journalCopies struct {
	guarded  [2][]byte // The entries at their usual offsets.
	both     []byte    // Each half has copyMark, the checksum of the entries, and the entries.
	wereLost bool      // The file had copies, and neither was intact.
}

const (
	copyMark = "urbdseal" // This text is part of the stored format.
	copyHead = len(copyMark) + crc32.Size
)

// copiesSize returns the room that the copies of so many bytes take.
func copiesSize(guarded int) int { return 2 * (copyHead + guarded) }

// readCopies returns the entries of the first intact copy in a file, or nil.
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

// restore overwrites the entries with those from readCopies. The entries themselves are used only in a file that had no
// copies.
func (s *journalCopies) restore(notes []byte) {
	switch {
	case notes != nil:
		copy(s.guarded[1], notes[copy(s.guarded[0], notes):])
	case s.wereLost:
		clear(s.guarded[0])
		clear(s.guarded[1])
	}
	s.renew()
}

// renew updates both copies. It is called after each change of the guarded entries.
func (s *journalCopies) renew() {
	sum := crc32.Update(crc32.ChecksumIEEE(s.guarded[0]), crc32.IEEETable, s.guarded[1])
	for _, one := range [][]byte{s.both[:len(s.both)/2], s.both[len(s.both)/2:]} {
		copy(one[copyHead+copy(one[copyHead:], s.guarded[0]):], s.guarded[1])
		binary.LittleEndian.PutUint32(one[len(copyMark):], sum)
		copy(one, copyMark) // The mark comes last, so that a half-written first copy is ignored.
	}
}
