package engine

import (
	"encoding/binary"
	"hash/crc32"
	"os"
)

// journalCopies protects a part of a RequestJournal, the mapped file from which a new engine takes over after its
// predecessor has died. That part, the guarded entries, says what applications saw of each volume, and which disks may
// have lost a cache. The file ends with two checksummed copies of it. They are written one after the other, so one is
// intact after a kill at any instant, and after damage to the other.
//
// All slices point into the mapping, so writing to them changes the file. Release 0.4 wrote no copies, and the entries
// of such a file are used unchecked. The entries of requests have no copy, because they change too often. A damaged one
// can at worst fail its own request.
type journalCopies struct {
	guarded  [2][]byte // The guarded entries themselves. The entries of requests lie between the two parts.
	both     []byte    // Each half has copyMark, the checksum of the entries, and the entries.
	wereLost bool      // The file had copies, and neither was intact.
}

const (
	copyMark = "urbdseal" // This text is part of the stored format.
	copyHead = len(copyMark) + crc32.Size
)

// copiesSize returns the room that the copies of so many bytes take.
func copiesSize(guarded int) int { return 2 * (copyHead + guarded) }

// readCopies returns the guarded entries from the first intact copy in a file, or nil. areLost says that the file has
// copies, and neither is intact.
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

// restore overwrites the guarded entries with notes, the result of readCopies, or clears them if both copies were lost.
// In a file that had no copies the entries stay as they are.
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
		copy(one, copyMark) // The mark comes last, so that a kill during a file's very first renew looks like no copies.
	}
}
