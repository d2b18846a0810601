package actlog

import "encoding/binary"

// This file has the sequence number of the activity log. urbd stores it in bytes of each block that DRBD reserves. DRBD
// writes zeroes there, and ignores what it reads.

// Seq is the sequence number of a disk's activity log, which grows with each transaction. Unlike DRBD's transaction
// number, it survives when the ring is initialised. So it only decreases if the disk is rolled back to an older image,
// which lets peers detect the rollback. The zero value means that the disk has no sequence number.
type Seq struct {
	Disk  uint64 `json:"Disk"` // A random ID of the disk, chosen when the counting began.
	Count uint64 `json:"Count"`
}

// IsBehind reports whether t and o belong to the same disk, and t is the lower one.
func (t Seq) IsBehind(o Seq) bool { return t.Disk == o.Disk && t.Count < o.Count }

func (t Seq) put(block []byte) {
	binary.BigEndian.PutUint64(block[offSeq:], t.Disk)
	binary.BigEndian.PutUint64(block[offSeq+8:], t.Count)
}

func seqOf(block []byte) Seq {
	return Seq{binary.BigEndian.Uint64(block[offSeq:]), binary.BigEndian.Uint64(block[offSeq+8:])}
}

// EncodeInitialised writes a block without a transaction, but with the sequence number t, to dst. dst must hold
// BlockSize bytes. After a replay, the ring is filled with such blocks before it is used again. Transaction numbers
// restart at 0, so an old transaction with a higher number would otherwise look like the newest.
func (t Seq) EncodeInitialised(dst []byte) {
	dst = dst[:BlockSize]
	clear(dst)
	binary.BigEndian.PutUint32(dst[offMagic:], magic)
	binary.BigEndian.PutUint16(dst[offType:], typeInitialised)
	t.put(dst)
	binary.BigEndian.PutUint32(dst[offCRC:], checksum(dst))
}

// SetSeq sets the sequence number that Prepare writes into transactions.
func (l *Log) SetSeq(t Seq) { l.seq = t }

// ReadSeq returns the highest sequence number in the blocks of an activity log area. It returns the zero Seq if the
// blocks name different disks.
func ReadSeq(blocks []byte) (highest Seq) {
	for ; len(blocks) >= BlockSize; blocks = blocks[BlockSize:] {
		switch t := seqOf(blocks); {
		case t.Disk == 0 || kindOf(blocks[:BlockSize]) == torn:
		case highest.Disk != 0 && t.Disk != highest.Disk:
			return Seq{}
		default:
			highest = Seq{t.Disk, max(t.Count, highest.Count)}
		}
	}
	return highest
}
