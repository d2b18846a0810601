package bitmap

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/urbd/urbd/replication/unit"
)

// This file converts between the bitmap in memory and its pages of 4 KiB on disk, and tracks which pages have to be
// written. On disk the slots of all peers are interleaved in words of 32 bits. The code calls such a word a half,
// because a word in memory has 64 bits.

const (
	// PageSize is the unit in which the bitmap is read and written, in bytes.
	PageSize = 4096

	halfBits     = 32 // the disk interleaves 32-bit words
	halvesOfPage = PageSize * 8 / halfBits
)

// PagesFor returns how many 4 KiB pages a bitmap occupies on disk, given its number of slots and of bits per slot
// (bm_bytes / 4096).
func PagesFor(bits unit.Bit, slots int) int {
	halves := strideFor(bits) * 2 * slots
	return (halves + halvesOfPage - 1) / halvesOfPage
}

// pages holds the state of each page of the bitmap on disk.
type pages struct {
	dirty   bitset // The pages that have changed in memory since they were last handed to the disk.
	set     bitset // The dirty pages in which a bit was set, or whose content on disk is unknown.
	writing bitset // The pages that have a write in flight.
}

func newPages(n int) pages {
	return pages{newBitset(n), newBitset(n), newBitset(n)}
}

func (p *pages) resized(n int) pages {
	if _, busy := p.writing.next(0); busy {
		panic("bitmap: resized while pages are being written")
	}
	return pages{p.dirty.resized(n), p.set.resized(n), newBitset(n)}
}

// Pages returns the number of 4 KiB pages of the bitmap on disk.
func (b *Bitmap) Pages() int { return b.pages.dirty.n }

// NextDirty returns the first page at or after from that differs from the disk,
// and whether there is one.
func (b *Bitmap) NextDirty(from int) (page int, ok bool) { return b.pages.dirty.next(from) }

// DirtySet reports whether bits were set in page that are not on disk.
func (b *Bitmap) DirtySet(page int) bool { return b.pages.set.test(page) }

// PagesOf returns the pages [first, end) that hold the bits [from, to) of any
// slot: for an extent e, PagesOf(e<<10, (e+1)<<10). The part of the range that
// lies beyond the end of the bitmap is ignored.
func (b *Bitmap) PagesOf(from, to unit.Bit) (first, end int) {
	to = min(to, b.bits)
	if from >= to {
		return 0, 0
	}
	half := int(from>>b.fold/halfBits) * b.slots
	last := int((to-1)>>b.fold/halfBits)*b.slots + b.slots - 1
	return half / halvesOfPage, last/halvesOfPage + 1
}

// EncodePage writes page as it is on disk to dst, which has to hold PageSize
// bytes. Slots are interleaved by 32-bit words; what lies beyond the last word
// is zero. The page's state does not change.
func (b *Bitmap) EncodePage(page int, dst []byte) {
	b.checkPage(page, dst)
	if fill, ok := b.uniform(page); ok {
		copy(dst, fill)
		return
	}
	slot, half := b.position(page)
	for i := 0; i < PageSize; i += halfBits / 8 {
		v := uint32(0)
		if b.fold > 0 {
			v = b.folded(slot, half)
		} else if half < 2*b.stride {
			v = uint32(b.word(slot, half/2) >> (half % 2 * halfBits))
		}
		binary.LittleEndian.PutUint32(dst[i:], v)
		slot++
		if slot == b.slots {
			slot, half = 0, half+1
		}
	}
}

// The pages that large bitmaps mostly consist of.
var (
	zeroPage = make([]byte, PageSize)
	onesPage = bytes.Repeat([]byte{0xff}, PageSize)
)

// bitsOf returns the bits of slot that page holds.
func (b *Bitmap) bitsOf(page, slot int) (first, end unit.Bit) {
	half := func(page int) int { return (page*halvesOfPage - slot + b.slots - 1) / b.slots }
	first, _ = b.blocks(half(page), 0, 0)
	end, _ = b.blocks(half(page+1), 0, 0)
	return first, end
}

// uniform returns the content of page if its bits are all clear or all set.
func (b *Bitmap) uniform(page int) (content []byte, ok bool) {
	var set uint64
	for slot := range b.slots {
		first, end := b.bitsOf(page, slot)
		set += b.Count(slot, first, end)
	}
	if set == 0 {
		return zeroPage, true
	}
	return onesPage, set == PageSize*8<<b.fold
}

// DecodePage replaces the bits of page with the PageSize bytes of src, and marks the page clean. It drops bits
// beyond the end of the bitmap, which occur because tools set whole extents. DecodePage may wait for memory. If it
// gets none, the page has more set bits in memory than on disk, and is marked dirty. Mirrors drbd_bm_read.
func (b *Bitmap) DecodePage(page int, src []byte) {
	b.checkPage(page, src)
	shortages, full := b.shortages, bytes.Equal(src, onesPage)
	for slot := range b.slots {
		first, end := b.bitsOf(page, slot)
		b.MakeRoom()
		if full {
			b.Set(slot, first, end)
		} else {
			b.Clear(slot, first, end)
		}
	}
	if !full && !bytes.Equal(src, zeroPage) {
		b.mergePage(page, src)
	}
	if b.shortages == shortages {
		b.MarkClean(page)
	} else {
		b.MarkDirty(page)
	}
}

// mergePage sets the bits that are set in src.
func (b *Bitmap) mergePage(page int, src []byte) {
	slot, half := b.position(page)
	for i := 0; i < PageSize && half < 2*b.stride; i += halfBits / 8 {
		if v := binary.LittleEndian.Uint32(src[i:]); v != 0 {
			b.unfold(slot, half, v)
		}
		slot++
		if slot == b.slots {
			slot, half = 0, half+1
		}
	}
}

// NoteZeroes tells the bitmap that the disk has zeroes from page Pages() up to
// page end. A Resize that grows into those pages need not write them.
func (b *Bitmap) NoteZeroes(end int) { b.zeroPages = end }

// GrowsIntoZeroes reports whether pages beyond the end of the bitmap are known to hold zeroes. See NoteZeroes.
func (b *Bitmap) GrowsIntoZeroes() bool { return b.zeroPages > b.Pages() }

// BeginWrite encodes page into dst, and marks the page clean and in flight. A later change makes the page dirty
// again. The page must not be written again before EndWrite, because the disk may reorder two writes of the same
// block. BeginWrite panics if the page is already in flight.
func (b *Bitmap) BeginWrite(page int, dst []byte) {
	if b.pages.writing.test(page) {
		panic(fmt.Sprintf("bitmap: page %d written twice at once", page))
	}
	b.EncodePage(page, dst)
	b.MarkClean(page)
	b.pages.writing.add(page)
}

// EndWrite takes the result of the write that BeginWrite has prepared. After a successful write, the page becomes
// stable with the next flush. After a failed write, the page is dirty again.
func (b *Bitmap) EndWrite(page int, ok bool) {
	if !b.pages.writing.test(page) {
		panic(fmt.Sprintf("bitmap: page %d was not being written", page))
	}
	b.pages.writing.remove(page)
	if !ok {
		b.MarkDirty(page)
	}
}

// Writing reports whether a write of page is in flight.
func (b *Bitmap) Writing(page int) bool { return b.pages.writing.test(page) }

// MarkClean notes that the disk has page as it is in memory.
func (b *Bitmap) MarkClean(page int) {
	b.pages.dirty.remove(page)
	b.pages.set.remove(page)
}

// MarkDirty notes that the disk's content of page is unknown.
func (b *Bitmap) MarkDirty(page int) {
	b.pages.dirty.add(page)
	b.pages.set.add(page)
}

// MarkAllDirty notes that the content of all pages on disk is unknown, because the bitmap has moved or was never
// written.
func (b *Bitmap) MarkAllDirty() {
	b.zeroPages = 0
	for i := range b.Pages() {
		b.MarkDirty(i)
	}
}

// touch marks the pages that hold the changed bits of word w of slot.
func (b *Bitmap) touch(slot, w int, changed uint64, set bool) {
	if uint32(changed) != 0 {
		b.touchPage(b.pageOf(slot, 2*w), set)
	}
	if changed>>halfBits != 0 {
		b.touchPage(b.pageOf(slot, 2*w+1), set)
	}
}

// touchRange marks the pages that hold the bits [first, end) of slot.
func (b *Bitmap) touchRange(slot int, first, end unit.Bit, set bool) {
	for page, last := b.pageOf(slot, int(first/halfBits)), b.pageOf(slot, int((end-1)/halfBits)); page <= last; page++ {
		b.touchPage(page, set)
	}
}

// pageOf returns the page that holds the 32 bits of slot from bit 32*half on.
func (b *Bitmap) pageOf(slot, half int) int { return (half>>b.fold*b.slots + slot) / halvesOfPage }

func (b *Bitmap) touchPage(page int, set bool) {
	b.pages.dirty.add(page)
	if set {
		b.pages.set.add(page)
	}
}

// markUnknown marks as dirty every page with a word that reaches bit keep or lies beyond it. The disk's content
// there was never valid, or is no longer valid. Pages from pagesBefore on are skipped if they are known to hold
// zeroes.
func (b *Bitmap) markUnknown(keep unit.Bit, pagesBefore int) {
	for page := b.pageOf(0, int(keep/halfBits)); page < b.Pages(); page++ {
		if page < pagesBefore || page >= b.zeroPages {
			b.MarkDirty(page)
		}
	}
}

// position returns the slot that the first 32-bit word of page belongs to, and that word's index within the slot.
func (b *Bitmap) position(page int) (slot, half int) {
	first := page * halvesOfPage
	return first % b.slots, first / b.slots
}

func (b *Bitmap) checkPage(page int, buf []byte) {
	if page < 0 || page >= b.Pages() || len(buf) != PageSize {
		panic(fmt.Sprintf("bitmap: page %d of %d with a buffer of %d bytes", page, b.Pages(), len(buf)))
	}
}
