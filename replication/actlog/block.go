package actlog

import (
	"encoding/binary"
	"hash/crc32"
	"math"

	"github.com/urbd/urbd/replication/unit"
)

// This file has the format of the activity log on disk, which is DRBD's: the layout of one transaction in a block of 4
// KiB, and the ring of blocks that the transactions overwrite in turn.

const (
	// BlockSize is the size of a transaction on disk, in bytes.
	BlockSize = 4096

	// MaxUpdates is the number of slots that one transaction can change
	// (AL_UPDATES_PER_TRANSACTION).
	MaxUpdates = 64

	// ContextEntries is the number of unchanged slots that one transaction
	// repeats (AL_CONTEXT_PER_TRANSACTION).
	ContextEntries = 919

	magic     = 0x69cb65a2 // DRBD_AL_MAGIC
	magicPMEM = 0x6aa667a6 // DRBD_AL_PMEM_MAGIC

	typeUpdate      = 0      // AL_TR_UPDATE
	typeInitialised = 0xffff // AL_TR_INITIALIZED

	noSlot = 0xffff
	free   = 0xffffffff // LC_FREE: no extent
)

// Offsets in struct al_transaction_on_disk; all integers are big-endian.
const (
	offMagic        = 0
	offNumber       = 4
	offCRC          = 8
	offType         = 12
	offUpdates      = 14
	offContextSize  = 16
	offContextStart = 18
	offSeq          = 20 // DRBD reserves these 16 bytes.
	offUpdateSlot   = 36
	offUpdateExtent = offUpdateSlot + 2*MaxUpdates
	offContext      = offUpdateExtent + 4*MaxUpdates
)

var _ [BlockSize]byte = [offContext + 4*ContextEntries]byte{}

// castagnoli returns the table of CRC-32C. It is built at its first use, so that no command pays for it at its start.
func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

var zero4 [4]byte

// checksum is CRC-32C over block with its checksum field zero, without the
// usual inversions at start and end.
func checksum(block []byte) uint32 {
	crc := crc32.Update(^uint32(0), castagnoli(), block[:offCRC])
	crc = crc32.Update(crc, castagnoli(), zero4[:])
	return ^crc32.Update(crc, castagnoli(), block[offCRC+4:])
}

// kind is what a block of the ring turns out to be.
type kind uint8

const (
	torn kind = iota // The magic or checksum is wrong, so the block is torn or was never written.
	initialised
	update
)

// kindOf classifies a block of BlockSize bytes.
func kindOf(block []byte) kind {
	switch {
	case binary.BigEndian.Uint32(block[offMagic:]) != magic,
		binary.BigEndian.Uint32(block[offCRC:]) != checksum(block):
		return torn
	case binary.BigEndian.Uint16(block[offType:]) == typeInitialised:
		return initialised
	}
	return update
}

// Ring describes how the transactions are laid out in the activity log area.
type Ring struct {
	Stripes      uint32 // al_stripes
	StripeBlocks uint32 // al_stripe_size_4k: blocks of 4 KiB per stripe
}

// DefaultRing is one stripe of 32 KiB.
var DefaultRing = Ring{Stripes: 1, StripeBlocks: 8}

// Blocks returns the number of transactions that the ring holds.
func (r Ring) Blocks() int { return int(r.Stripes) * int(r.StripeBlocks) }

// BlockOf returns the block of the area that takes transaction tr: consecutive
// ones go to different stripes. Mirrors al_tr_number_to_on_disk_sector.
func (r Ring) BlockOf(tr uint32) int {
	t := int(tr) % r.Blocks()
	return t%int(r.Stripes)*int(r.StripeBlocks) + t/int(r.Stripes)
}

// after returns the number of the transaction that follows n. When the number wraps, after skips to the first number
// that belongs to the next block. If the ring's length does not divide 2^32, number 0 could otherwise overwrite the
// newest transaction.
func (r Ring) after(n uint32) uint32 {
	if n != math.MaxUint32 {
		return n + 1
	}
	return (n%uint32(r.Blocks()) + 1) % uint32(r.Blocks())
}

const (
	// MinSlots, MaxSlots and DefaultSlots are the limits and the default of the option al-extents.
	MinSlots     = 67
	MaxSlots     = 65534
	DefaultSlots = 1237
)

// SlotLimit returns the largest al-extents that the ring supports. One block may be torn, so the other blocks
// have to hold the context of all slots. Mirrors drbd_al_extents_max.
func (r Ring) SlotLimit() int {
	return min((r.Blocks()-1)*ContextEntries, MaxSlots)
}

func putExtent(b []byte, e unit.Extent) { binary.BigEndian.PutUint32(b, uint32(e)) }

func getExtent(b []byte) unit.Extent { return unit.Extent(binary.BigEndian.Uint32(b)) }
