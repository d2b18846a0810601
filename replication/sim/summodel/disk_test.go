package summodel

import (
	"fmt"
	"slices"
)

// This file has what is on the disk, and the disk's volatile cache.

const (
	maxBlocks  = 2
	maxRecords = 3
)

// version is what a sector contains. It is 0 at first, and then the number of the write that has filled the sector.
type version uint8

const (
	zeroes version = 5 + iota
	junk           // Corruption leaves this.
	unreadable
)

func (v version) String() string {
	if v >= zeroes {
		return [...]string{"zeroes", "junk", "unreadable"}[v-zeroes]
	}
	return fmt.Sprintf("v%d", uint8(v))
}

// content is a block of two sectors.
type content uint8

func contentOf(first, second version) content { return content(first<<3 | second) }

func (c content) sector(n int) version { return version(c) >> (3 - 3*n) & 7 }

// isCorrupt looks only at the second sector, because corruption hits no other.
func (c content) isCorrupt() bool { return c.sector(1) >= junk }

func (c content) String() string {
	if c.sector(0) == c.sector(1) {
		return c.sector(0).String()
	}
	return fmt.Sprintf("%v+%v", c.sector(0), c.sector(1))
}

// entry is what a page has for a block. A checksum contains its block, so no two checksums collide.
type entry uint8

const (
	noEntry    entry = iota // An empty note or record has this.
	noChecksum              // The block has no checksum.
	discarded               // The block was discarded. A thin pool may change it, so it has no checksum either.
	garbage                 // Damage leaves this checksum, which matches no block.
	fixedTaint              // This is the one mark that 0.6 has for all blocks that are known to be corrupt.

	checksumBit entry = 1 << 6
	taintBit    entry = 1 << 7
)

func checksumOf(c content) entry { return checksumBit | entry(c) }

// taintOf returns the entry which says that the block is corrupt as long as it has this content.
func taintOf(c content) entry { return taintBit | entry(c) }

// content returns the block that a checksum or a taint was computed from.
func (e entry) content() content { return content(e &^ (checksumBit | taintBit)) }

func (e entry) String() string {
	switch {
	case e&checksumBit != 0:
		return fmt.Sprintf("sum(%v)", e.content())
	case e&taintBit != 0:
		return fmt.Sprintf("taint(%v)", e.content())
	}
	return [...]string{"nothing", "no checksum", "discarded", "garbage", "taint"}[e]
}

// page has an entry for each block. A configuration with one block leaves noEntry for the other.
type page [maxBlocks]entry

// uniform returns the entry of a page that only its index names, or noEntry for a page that is stored.
func (p page) uniform() entry {
	isAlike := p[1] == p[0] || p[1] == noEntry
	if isAlike && (p[0] == discarded || p[0] == checksumOf(contentOf(zeroes, zeroes))) {
		return p[0]
	}
	return noEntry
}

// trust is the state of a page.
type trust uint8

const (
	trusted     trust = iota // A mismatch is corruption.
	unconfirmed              // The region was open at a power cut, so an unflushed write may explain a mismatch.
	untrusted                // The checksums may be stale.
	unknown                  // The index is torn or damaged.
)

func (t trust) String() string {
	return [...]string{"trusted", "unconfirmed", "untrusted", "damaged"}[t]
}

// index describes the page. The copy of the page stands for its hash.
type index struct {
	page  page
	trust trust
}

func (x index) String() string {
	if x.page.uniform() != noEntry {
		return fmt.Sprintf("%v, all %v", x.trust, x.page.uniform())
	}
	return x.trust.String()
}

// record is one sector of the log. Its entry is noEntry if the record is missing or void, and garbage if it is damaged.
type record struct {
	block uint8
	entry entry
}

// sector is a unit that the disk writes atomically. It has each value that a power cut may leave, the newest one last.
type sector[T comparable] struct {
	values [5]T
	last   uint8
}

func stable[T comparable](value T) sector[T] { return sector[T]{values: [5]T{value}} }

func (s *sector[T]) read() T { return s.values[s.last] }

func (s *sector[T]) write(value T) {
	at := slices.Index(s.values[:s.last+1], value)
	if at < 0 {
		s.last++
	} else {
		copy(s.values[at:s.last], s.values[at+1:])
	}
	s.values[s.last] = value
}

// damage changes the newest value without a write.
func (s *sector[T]) damage(value T) { s.values[s.last] = value }

func (s *sector[T]) flush() {
	if s.last > 0 {
		*s = stable(s.read())
	}
}

// dropCache leaves any one of the values, and reports whether there was a choice.
func (s *sector[T]) dropCache(c *choices) bool {
	wasCached := s.last > 0
	*s = stable(s.values[c.choose(int(s.last)+1)])
	return wasCached
}

// disk is one region with one page. Each entry of the page lies in another sector, so the page can be torn.
type disk struct {
	data  [maxBlocks][2]sector[version]
	page  [maxBlocks]sector[entry]
	index sector[index]
	log   [maxRecords]sector[record]

	// The label and the superblock are always written durably.
	isOpen     bool // The label lists the region as open.
	isThisBoot bool // The label has the id of the present boot.
	hasMark    bool // The superblock has the mark that 0.6 drops.
}

func (d *disk) block(b int) content { return contentOf(d.data[b][0].read(), d.data[b][1].read()) }

func (d *disk) readPage() page { return page{d.page[0].read(), d.page[1].read()} }

// hasDamage reports whether the index or the log has damage that no write has removed.
func (d *disk) hasDamage() bool {
	isDamaged := func(s sector[record]) bool { return s.read().entry == garbage }
	return d.index.read().trust == unknown || slices.ContainsFunc(d.log[:], isDamaged)
}

func (d *disk) flushData() {
	for b := range d.data {
		d.data[b][0].flush()
		d.data[b][1].flush()
	}
}

func (d *disk) flushMeta() {
	for b := range d.page {
		d.page[b].flush()
	}
	for n := range d.log {
		d.log[n].flush()
	}
	d.index.flush()
}

// dropData loses any part of the data that the cache has.
func (r *run) dropData() {
	for b := range r.blocks {
		first, second := r.disk.data[b][0].dropCache(&r.choices), r.disk.data[b][1].dropCache(&r.choices)
		if first || second {
			r.say("block %d keeps %v", b, r.disk.block(b))
		}
	}
}

// dropMeta loses any part of the page, the index and the log that the cache has.
func (r *run) dropMeta() {
	d := &r.disk
	for b := range r.blocks {
		wasCached := d.page[b].dropCache(&r.choices)
		if wasCached {
			r.say("the page keeps %v for block %d", d.page[b].read(), b)
		}
	}
	for n := range r.records {
		wasCached := d.log[n].dropCache(&r.choices)
		if wasCached {
			r.say("record %d keeps %v", n, d.log[n].read().entry)
		}
	}
	wasCached := d.index.dropCache(&r.choices)
	if wasCached && r.tearsIndex && r.either() {
		d.index = stable(index{trust: unknown})
		r.judge.distrust()
	}
	if wasCached && r.isNarrating {
		r.say("the index is left as %v", d.index.read())
	}
}
