package actlog

import "encoding/binary"

// This file has the tally, which urbd keeps in the bytes of each block that DRBD reserves. DRBD writes zeroes
// there, and ignores what it reads.

// Tally grows with each transaction that a disk stores. Unlike the number of a transaction, it lasts when the
// ring is made anew, so it never goes down unless the disk is set back to an older image. The zero value says
// that nobody has counted.
type Tally struct {
	Disk  uint64 `json:"Disk"` // A random number that was drawn when the counting began.
	Count uint64 `json:"Count"`
}

// IsBehind reports whether both tallies are of the same disk, and t is the earlier one.
func (t Tally) IsBehind(o Tally) bool { return t.Disk == o.Disk && t.Count < o.Count }

func (t Tally) put(block []byte) {
	binary.BigEndian.PutUint64(block[offTally:], t.Disk)
	binary.BigEndian.PutUint64(block[offTally+8:], t.Count)
}

func tallyOf(block []byte) Tally {
	return Tally{binary.BigEndian.Uint64(block[offTally:]), binary.BigEndian.Uint64(block[offTally+8:])}
}

// EncodeInitialised writes a block without a transaction to dst, which must hold BlockSize bytes. The block keeps the
// tally t. After a replay, the ring is filled with such blocks before it is used again. Transaction numbers restart at
// 0, so an old transaction with a higher number would otherwise look like the newest.
func (t Tally) EncodeInitialised(dst []byte) {
	dst = dst[:BlockSize]
	clear(dst)
	binary.BigEndian.PutUint32(dst[offMagic:], magic)
	binary.BigEndian.PutUint16(dst[offType:], typeInitialised)
	t.put(dst)
	binary.BigEndian.PutUint32(dst[offCRC:], checksum(dst))
}

// SetTally sets the tally that Prepare writes into transactions.
func (l *Log) SetTally(t Tally) { l.tally = t }

// ReadTally returns the highest tally in blocks, which are those of an activity log area. Blocks that name different
// disks give no tally.
func ReadTally(blocks []byte) (highest Tally) {
	for ; len(blocks) >= BlockSize; blocks = blocks[BlockSize:] {
		switch t := tallyOf(blocks); {
		case t.Disk == 0 || kindOf(blocks[:BlockSize]) == torn:
		case highest.Disk != 0 && t.Disk != highest.Disk:
			return Tally{}
		default:
			highest = Tally{t.Disk, max(t.Count, highest.Count)}
		}
	}
	return highest
}
