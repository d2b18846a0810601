package sumcrash

import (
	"bytes"
	"math/rand/v2"
	"slices"

	"github.com/urbd/urbd/replication/checksum"
)

const (
	sectorBytes  = 512
	blockBytes   = checksum.BlockBytes
	blockSectors = blockBytes / sectorBytes
)

// version is a content of a sector. Zeroes follow its bytes, so a sector of data needs only eight.
type version struct {
	bytes []byte
	write int // The number of the write. A later one has a higher number.
}

type sector struct {
	now, stable version
	corruption  []byte // If it is not nil, reads get this until the sector is written.
}

type block struct {
	sectors           [blockSectors]sector
	hasZeroCorruption bool // The whole block has read as zeroes.
}

// cached is a version that is in the volatile cache.
type cached struct {
	*sector
	version
}

func (c cached) makeStable() {
	if c.write > c.stable.write {
		c.stable = c.version
	}
}

// disk has the blocks that a life uses. All others are zero.
type disk struct {
	dice   *rand.Rand
	blocks map[uint64]*block
	cache  []cached
	writes int
}

func (d *disk) block(number uint64) *block {
	b := d.blocks[number]
	if b == nil {
		b = new(block)
		d.blocks[number] = b
	}
	return b
}

func (d *disk) sector(off uint64) *sector {
	return &d.block(off / blockBytes).sectors[off%blockBytes/sectorBytes]
}

// read fills mem with what was written, and with the corruption if showsCorruption is set.
func (d *disk) read(off uint64, mem []byte, showsCorruption bool) {
	clear(mem)
	for at := uint64(0); at < uint64(len(mem)); at += sectorBytes {
		b, i := d.blocks[(off+at)/blockBytes], (off+at)%blockBytes/sectorBytes
		switch {
		case b == nil:
			at += (blockSectors - 1 - i) * sectorBytes
		case b.sectors[i].corruption != nil && showsCorruption:
			copy(mem[at:], b.sectors[i].corruption)
		default:
			copy(mem[at:], b.sectors[i].now.bytes)
		}
	}
}

// put changes a sector as a part of the write with the number d.writes.
func (d *disk) put(off uint64, content []byte, isDurable bool) {
	s := d.sector(off)
	s.now, s.corruption = version{bytes.Clone(content), d.writes}, nil
	if isDurable {
		s.stable = s.now
	} else {
		d.cache = append(d.cache, cached{s, s.now})
	}
}

// flush makes the cached sectors stable whose writes it covers.
func (d *disk) flush(covers func(write int) bool) {
	d.cache = slices.DeleteFunc(d.cache, func(c cached) bool {
		if covers(c.write) {
			c.makeStable()
		}
		return covers(c.write)
	})
}

func (d *disk) flushAll() { d.flush(func(int) bool { return true }) }

// dropCache keeps none of the cache, some sectors, some whole writes, or all of it.
func (d *disk) dropCache() {
	how, writes := d.dice.IntN(4), d.dice.Uint64()
	for _, c := range d.cache {
		if how == 1 && d.dice.IntN(2) == 0 || how == 2 && writes>>(c.write%64)&1 == 0 || how == 3 {
			c.makeStable()
		}
	}
	for _, c := range d.cache {
		c.now = c.stable
	}
	d.cache = d.cache[:0]
}

func (b *block) isCorrupt() bool {
	return slices.ContainsFunc(b.sectors[:], func(s sector) bool { return s.corruption != nil })
}

func (b *block) heal() {
	for i := range b.sectors {
		b.sectors[i].corruption = nil
	}
	b.hasZeroCorruption = false
}

// isZero reports whether a block of data was written with zeroes, or reads as zeroes if showsCorruption is set.
func (b *block) isZero(showsCorruption bool) bool {
	return !slices.ContainsFunc(b.sectors[:], func(s sector) bool {
		if s.corruption != nil && showsCorruption {
			return !isZero(s.corruption)
		}
		return !isZero(s.now.bytes)
	})
}

var zeroes [blockBytes]byte

func isZero(data []byte) bool { return bytes.Equal(data, zeroes[:len(data)]) }
