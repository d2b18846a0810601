package checksum

import "github.com/zeebo/xxh3"

// This file has the format on disk. All numbers are little-endian.

const (
	BlockBytes   = 4096                      // What one sum covers, and the size of a page, an index and the label.
	SumBytes     = 4                         // The size of a stored sum.
	RegionBytes  = regionBlocks * BlockBytes // What one index covers.
	PageBytes    = pageBlocks * BlockBytes   // What one page of sums covers.
	pageBlocks   = BlockBytes / SumBytes
	regionPages  = 64
	regionBlocks = regionPages * pageBlocks
)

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

// pagesOf returns a bit for each page that a region has. Only the last region has fewer than all.
func (a Area) pagesOf(region uint64) uint64 {
	return firstBits(min(ceil(a.Start, PageBytes)-region*regionPages, regionPages))
}

// firstBits returns a mask of up to 64 bits.
func firstBits(n uint64) uint64 { return 1<<n - 1 }

// placeOf returns the number of the block of an area that has a page, or with isIndex an index.
func placeOf(region uint64, page int) uint64 { return region*regionPlaces + uint64(page+1) }

// at returns the byte at which a block of the area lies.
func (a Area) at(place uint64) uint64 { return a.Start + place*BlockBytes }

func ceil(n, unit uint64) uint64 { return (n + unit - 1) / unit }

// The label and each index begin with a mark, the hash of the whole block, the epoch, their own place and flags.
//
// Release 0.5 reads an index up to offHinted, and leaves zeroes behind it. It goes by offPlain, which names only the pages
// that it cannot misread, and learns the others again. It takes a label with open regions for none.
const (
	offHash  = 8
	offEpoch = 16
	offPlace = 24
	offFlags = 32

	offOpen = 64 // The label goes on with a bit for each zone that is open.

	offHashes  = 64                        // An index goes on with the hash of each page,
	offPlain   = offHashes + 8*regionPages // the number of sums in each page that is sure, is stored, and has no mark but Unknown,
	offHinted  = offPlain + 2*regionPages  // a bit for each page that is only a hint,
	offVersion = offHinted + 8             // the number 1,
	offKnown   = offVersion + 8            // the number of sums of data in each page,
	offLacking = offKnown + 2*regionPages  // and the number of blocks in each page that lack their sum.

	labelMark = "urbdsums"
	indexMark = "urbdindx"
	voidMark  = "urbdopen" // Release 0.5 leaves this and the epoch in the index of an open region.

	flagIsBlank   = 1 // in the label
	flagHasOpen   = 2 // in the label
	flagIsLacking = 1 // in an index: a page may have data for which offPlain has no sums

	// zoneCount is how many bits the label has in its first sector. A power cut cannot tear that sector, and the others never
	// change. A region belongs to the zone whose number is its own modulo zoneCount.
	zoneCount = (512 - offOpen) * 8
)

func beginBlock(block []byte, mark string) {
	clear(block[:BlockBytes])
	copy(block, mark)
}

// endBlock binds a label or an index to an epoch and to a place.
func endBlock(block []byte, epoch, place uint64) {
	le.PutUint64(block[offEpoch:], epoch)
	le.PutUint64(block[offPlace:], place)
	le.PutUint64(block[offHash:], xxh3.Hash(block[offEpoch:BlockBytes]))
}

func hasMark(block []byte, mark string) bool { return string(block[:offHash]) == mark }

func epochOf(block []byte) uint64 { return le.Uint64(block[offEpoch:]) }

// isWhole reports whether a block is a label or an index that was written for this place, and has no flag of a later release.
func isWhole(block []byte, mark string, place, knownFlags uint64) bool {
	return hasMark(block, mark) && le.Uint64(block[offPlace:]) == place && le.Uint64(block[offFlags:])&^knownFlags == 0 &&
		le.Uint64(block[offHash:]) == xxh3.Hash(block[offEpoch:BlockBytes])
}

func isWholeIndex(block []byte, place uint64) bool {
	return isWhole(block, indexMark, place, flagIsLacking)
}

// zoneSet has a bit for each zone.
type zoneSet [zoneCount / 8]byte

func (s *zoneSet) has(zone uint64) bool { return s[zone/8]&(1<<(zone%8)) != 0 }

func (s *zoneSet) add(zone uint64) { s[zone/8] |= 1 << (zone % 8) }

// Label says that a disk keeps sums.
type Label struct {
	Epoch   uint64 // The sums count only while the superblock has the same random number.
	IsBlank bool   // The disk had no data when it got its sums. So a region that was never opened lacks nothing.
	open    zoneSet
}

// IsOpen reports whether the region that has the byte off may have changed since its sums were stored.
func (l *Label) IsOpen(off uint64) bool { return l.open.has(off / RegionBytes % zoneCount) }

// Encode writes the label of an area into a block.
func (l Label) Encode(a Area, block []byte) {
	beginBlock(block, labelMark)
	if l.IsBlank {
		block[offFlags] |= flagIsBlank
	}
	if l.open != (zoneSet{}) {
		block[offFlags] |= flagHasOpen
	}
	copy(block[offOpen:], l.open[:])
	endBlock(block, l.Epoch, a.LabelAt())
}

// DecodeLabel reads the label of an area. It returns false if the block is none.
func DecodeLabel(a Area, block []byte) (Label, bool) {
	if !isWhole(block, labelMark, a.LabelAt(), flagIsBlank|flagHasOpen) {
		return Label{}, false
	}
	return Label{Epoch: epochOf(block), IsBlank: block[offFlags]&flagIsBlank != 0, open: zoneSet(block[offOpen:])}, true
}

// index vouches for the pages of a region.
type index struct {
	hashes  [regionPages]uint64 // It is 0 for a page that has only Unknown.
	plain   [regionPages]uint16
	known   [regionPages]uint16
	lacking [regionPages]uint16
	hinted  uint64
}

func (x *index) isHinted(page int) bool { return x.hinted&(1<<page) != 0 }

// toBackfill returns a bit for each page that has hints, or blocks that lack their sum.
func (x *index) toBackfill() uint64 {
	pages := x.hinted
	for page, n := range x.lacking {
		if n > 0 {
			pages |= 1 << page
		}
	}
	return pages
}

// encode leaves the block to endBlock.
func (x *index) encode(block []byte) {
	beginBlock(block, indexMark)
	for page := range regionPages {
		plain := x.plain[page]
		if x.isHinted(page) {
			plain = 0
		}
		if plain == 0 && (x.isHinted(page) || x.known[page]+x.lacking[page] > 0) {
			block[offFlags] = flagIsLacking
		}
		le.PutUint64(block[offHashes+8*page:], x.hashes[page])
		le.PutUint16(block[offPlain+2*page:], plain)
		le.PutUint16(block[offKnown+2*page:], x.known[page])
		le.PutUint16(block[offLacking+2*page:], x.lacking[page])
	}
	le.PutUint64(block[offHinted:], x.hinted)
	block[offVersion] = 1
}

// decode reads a whole index into x, which is empty. pages is as from pagesOf.
func (x *index) decode(block []byte, pages uint64) {
	hasCounts := block[offVersion] != 0
	for page := 0; page < regionPages && pages&(1<<page) != 0; page++ {
		x.plain[page] = le.Uint16(block[offPlain+2*page:])
		x.known[page] = x.plain[page]
		if hasCounts {
			x.known[page], x.lacking[page] = le.Uint16(block[offKnown+2*page:]), le.Uint16(block[offLacking+2*page:])
		}
		if hasCounts || x.plain[page] > 0 {
			x.hashes[page] = le.Uint64(block[offHashes+8*page:])
		}
	}
	x.hinted = le.Uint64(block[offHinted:]) & pages
	if !hasCounts && block[offFlags] == flagIsLacking {
		x.hinted = pages
	}
}

// uniformPages are the pages that are not stored, because they have the same entry for every block. Their hash in the index
// names them. So a thin disk stays thin, and zeroing a large range writes few pages.
var uniformPages = [...]struct {
	sum  Sum
	hash uint64
}{{Unknown, 0}, {discarded, hashOfUniform(discarded)}, {ofZeroes, hashOfUniform(ofZeroes)}}

func hashOfUniform(sum Sum) uint64 {
	page := make([]byte, BlockBytes)
	fill(page, sum)
	return hashOfPage(page)
}

// uniformSum returns the entry of the uniform page with that hash.
func uniformSum(hash uint64) (Sum, bool) {
	for _, u := range uniformPages {
		if u.hash == hash {
			return u.sum, true
		}
	}
	return Unknown, false
}

func uniformHash(sum Sum) uint64 {
	for _, u := range uniformPages {
		if u.sum == sum {
			return u.hash
		}
	}
	panic("checksum: no uniform page has that sum")
}

func fill(page []byte, sum Sum) {
	put(page, 0, sum)
	for n := SumBytes; n < BlockBytes; n *= 2 {
		copy(page[n:BlockBytes], page[:n])
	}
}

func hashOfPage(page []byte) uint64 {
	if isZero(page) {
		return 0
	}
	return xxh3.Hash(page[:BlockBytes])
}
