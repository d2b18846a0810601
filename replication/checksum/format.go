package checksum

import (
	"encoding/binary"

	"github.com/zeebo/xxh3"
)

// This file has the format on disk. All numbers are little-endian.

const (
	BlockBytes   = 4096                      // What one sum covers, and the size of a page, an index and the label.
	SumBytes     = 4                         // The size of a stored sum.
	RegionBytes  = regionBlocks * BlockBytes // What one index covers.
	pageBlocks   = BlockBytes / SumBytes
	regionPages  = 64
	regionBlocks = regionPages * pageBlocks
)

var le = binary.LittleEndian

// Sum is the checksum of a block.
type Sum uint32

// Unknown stands for a sum that is not known. No block has it.
const Unknown Sum = 0

// Of returns the sum of a block: the lower half of its XXH3. A CRC would miss lost writes of blocks that end in their own
// CRC, because all of those have the same one.
func Of(block []byte) Sum { return max(Sum(xxh3.Hash(block[:BlockBytes])), 1) }

// At returns the sum with the given number in a list of stored sums.
func At(sums []byte, n int) Sum { return Sum(le.Uint32(sums[n*SumBytes:])) }

// Area is where a disk has its sums, in bytes. The sums are those of the blocks below Start.
type Area struct{ Start, End uint64 }

// AreaBelow returns the area of a disk whose other meta data begin at the byte end. It returns false if no block would
// be left for data.
func AreaBelow(end uint64) (Area, bool) {
	pages := ceil(end, pageBlocks*BlockBytes)
	size := (pages + ceil(pages, regionPages) + 1) * BlockBytes
	if end%BlockBytes != 0 || end <= size {
		return Area{}, false
	}
	return Area{end - size, end}, true
}

// LabelAt returns the byte at which the label lies.
func (a Area) LabelAt() uint64 { return a.End - BlockBytes }

func (a Area) regions() uint64 { return ceil(a.Start, RegionBytes) }

func (a Area) indexAt(region uint64) uint64 { return a.Start + region*(regionPages+1)*BlockBytes }

func (a Area) pageAt(region uint64, page int) uint64 {
	return a.indexAt(region) + uint64(page+1)*BlockBytes
}

func ceil(n, unit uint64) uint64 { return (n + unit - 1) / unit }

// The label and each index begin with a mark, the hash of the whole block, the seal, their own place and flags.
const (
	offHash  = 8
	offSeal  = 16
	offPlace = 24
	offFlags = 32

	offHashes = 64                        // An index goes on with the hash of each page,
	offKnown  = offHashes + 8*regionPages // and with the number of known sums in each page.

	labelMark = "urbdsums"
	indexMark = "urbdindx"
	voidMark  = "urbdopen" // The index of an open region has only this mark and the seal.

	flagIsBlank   = 1 // in the label
	flagIsLacking = 1 // in an index
)

func beginBlock(block []byte, mark string, seal uint64) {
	clear(block[:BlockBytes])
	copy(block, mark)
	le.PutUint64(block[offSeal:], seal)
}

func endBlock(block []byte, place uint64, flag bool) {
	le.PutUint64(block[offPlace:], place)
	if flag {
		block[offFlags] = 1
	}
	le.PutUint64(block[offHash:], xxh3.Hash(block[offSeal:BlockBytes]))
}

func hasMark(block []byte, mark string) bool { return string(block[:offHash]) == mark }

// isWhole reports whether a block is a label or an index that was written for this place, and has no flag of a later release.
func isWhole(block []byte, mark string, place uint64) bool {
	return hasMark(block, mark) && le.Uint64(block[offPlace:]) == place && le.Uint64(block[offFlags:]) <= 1 &&
		le.Uint64(block[offHash:]) == xxh3.Hash(block[offSeal:BlockBytes])
}

// Label says that a disk keeps sums.
type Label struct {
	Seal    uint64 // The sums count only while the superblock has the same random number.
	IsBlank bool   // The disk had no data when the seal was drawn. So a region that was never opened lacks nothing.
}

// Encode writes the label of an area into a block.
func (l Label) Encode(a Area, block []byte) {
	beginBlock(block, labelMark, l.Seal)
	endBlock(block, a.LabelAt(), l.IsBlank)
}

// DecodeLabel reads the label of an area. It returns false if the block is none.
func DecodeLabel(a Area, block []byte) (Label, bool) {
	if !isWhole(block, labelMark, a.LabelAt()) {
		return Label{}, false
	}
	return Label{le.Uint64(block[offSeal:]), block[offFlags] == flagIsBlank}, true
}

// index vouches for the pages of a region.
type index struct {
	hashes    [regionPages]uint64
	known     [regionPages]uint16 // A page without a known sum is not stored.
	isLacking bool                // Sums were lost, and have not been learnt again.
}

func (x *index) encode(p *Plan, region uint64, block []byte) {
	beginBlock(block, indexMark, p.Seal)
	for page := range regionPages {
		le.PutUint64(block[offHashes+8*page:], x.hashes[page])
		le.PutUint16(block[offKnown+2*page:], x.known[page])
	}
	endBlock(block, p.indexAt(region), x.isLacking)
}

// decode reads an index into x, which is empty. It returns false if the index is void.
func (x *index) decode(p *Plan, region uint64, block []byte) bool {
	hasSeal := le.Uint64(block[offSeal:]) == p.Seal
	if !hasSeal || !isWhole(block, indexMark, p.indexAt(region)) {
		x.isLacking = !p.IsBlank || hasSeal
		return false
	}
	for page := range regionPages {
		x.hashes[page] = le.Uint64(block[offHashes+8*page:])
		x.known[page] = le.Uint16(block[offKnown+2*page:])
	}
	x.isLacking = block[offFlags] == flagIsLacking
	return true
}

func hashOfPage(page []byte) uint64 { return xxh3.Hash(page[:BlockBytes]) }
