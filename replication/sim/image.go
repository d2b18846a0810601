package sim

import (
	"bytes"
	"hash/maphash"
	"io"

	"github.com/urbd/urbd/replication/unit"
)

// cut describes what a power cut at this moment may leave on a disk, for one order of its writes. A durable write of
// meta data begins with a flush. In a cut, either no such write in flight has got past its flush, or a chosen write
// has, and all writes that its flush covers are stable.
type cut struct {
	meta    []byte                   // The meta data if no uncertain write survives.
	choices []choice                 // The sectors of meta that may hold another version.
	data    map[unit.Sector][]uint64 // The possible values of newly written sectors. Others keep their stable value.
}

// choice is a sector of meta data and the versions that it may hold, the stable
// one first.
type choice struct {
	off      uint64
	versions [][]byte
}

// unsettled reports whether a write of meta data is in flight, or is only in the volatile cache.
func (d *Disk) unsettled() bool {
	for _, x := range d.flying {
		if x.meta != nil {
			return true
		}
	}
	for i := range d.cache {
		if d.cache[i].meta != nil && !d.cache[i].durable {
			return true
		}
	}
	return false
}

// cuts returns a cut for each order of writes that is possible at this moment. A durable write of meta data first
// flushes the writes that completed before it began. Each sector of any other unflushed write may survive or be lost.
func (d *Disk) cuts() []cut {
	all := []cut{d.cutAt(0, nil)}
	for _, x := range d.flying {
		if x.durable && x.meta != nil {
			all = append(all, d.cutAt(x.covers, x))
		}
	}
	return all
}

// cutAt returns the cut in which the writes d.cache[:flushed] are stable. The argument last is the durable write that
// flushed them, or nil.
func (d *Disk) cutAt(flushed int, last *write) cut {
	c := cut{meta: bytes.Clone(d.stable.meta), data: map[unit.Sector][]uint64{}}
	versions := map[uint64][][]byte{}
	for i := range d.cache {
		x := &d.cache[i]
		c.add(d, versions, x, i < flushed || x.durable)
	}
	for _, x := range d.flying {
		if !x.durable || x.meta == nil || last != nil && (x == last || x.covers <= flushed) {
			c.add(d, versions, x, false)
		}
	}
	for off := uint64(0); off < uint64(len(c.meta)); off += unit.SectorSize {
		if v := versions[off]; len(v) > 0 {
			c.choose(off, v)
		}
	}
	return c
}

// add records the write x in the cut. If x is certain to survive, it replaces the earlier versions of its sectors.
// Otherwise it adds one more possible version.
func (c *cut) add(d *Disk, versions map[uint64][][]byte, x *write, certain bool) {
	for i, val := range x.data {
		s := x.sector + unit.Sector(i)
		switch old, ok := c.data[s]; {
		case certain:
			c.data[s] = []uint64{val}
		case !ok:
			c.data[s] = []uint64{d.stable.data[s], val}
		default:
			c.data[s] = append(old, val)
		}
	}
	for i := 0; i < len(x.meta); i += unit.SectorSize {
		off, part := x.off+uint64(i), x.meta[i:i+unit.SectorSize]
		if certain {
			copy(c.meta[off:], part)
			delete(versions, off)
			continue
		}
		versions[off] = append(versions[off], bytes.Clone(part))
	}
}

// choose adds the sector at off to c.choices if the sector has more than one possible content.
func (c *cut) choose(off uint64, versions [][]byte) {
	all := [][]byte{bytes.Clone(c.meta[off:][:unit.SectorSize])}
	for _, v := range versions {
		if !bytes.Equal(v, all[len(all)-1]) {
			all = append(all, v)
		}
	}
	if len(all) > 1 {
		c.choices = append(c.choices, choice{off, all})
	}
}

// size returns how many images there are, at most limit.
func (c *cut) size(limit int) int {
	n := 1
	for i := range c.choices {
		n *= len(c.choices[i].versions)
		if n >= limit {
			return limit
		}
	}
	return n
}

var imageSeed = maphash.MakeSeed()

// images calls f with each possible image of the meta data, if there are at most limit of them. Otherwise it picks
// about limit images: one without any uncertain write, one with all of them, some that lack a single sector, and some
// at random. It skips the images whose hashes are in seen, and adds the hashes of the others.
func (c *cut) images(rng *Rand, limit int, seen map[uint64]bool, f func(meta []byte)) {
	show := func(pick func(i int) int) {
		for i := range c.choices {
			copy(c.meta[c.choices[i].off:], c.choices[i].versions[pick(i)])
		}
		h := maphash.Bytes(imageSeed, c.meta)
		if !seen[h] {
			seen[h] = true
			f(bytes.Clone(c.meta))
		}
		for i := range c.choices {
			copy(c.meta[c.choices[i].off:], c.choices[i].versions[0])
		}
	}
	last := func(i int) int { return len(c.choices[i].versions) - 1 }
	if n := c.size(limit + 1); n <= limit {
		for k := range n {
			show(func(i int) int {
				v := k % len(c.choices[i].versions)
				k /= len(c.choices[i].versions)
				return v
			})
		}
		return
	}
	show(func(int) int { return 0 })
	show(last)
	for k := range min(len(c.choices), limit/2) {
		show(func(i int) int { return last(i) * flag(i != k) })
	}
	for range limit / 2 {
		show(func(i int) int { return rng.Intn(len(c.choices[i].versions)) })
	}
}

func flag(on bool) int {
	if on {
		return 1
	}
	return 0
}

// image is an in-memory device that holds one image of meta data. It records the writes since the last Sync, so that
// torn can simulate a power cut.
type image struct {
	base   uint64 // The byte offset of the meta data on the device.
	meta   []byte
	stable []byte  // The meta data as of the last Sync.
	fresh  []write // The writes since the last Sync.
	synced func()  // If set, Sync calls this function before the writes become stable.
}

func newImage(base uint64, meta []byte) *image {
	return &image{base: base, meta: bytes.Clone(meta), stable: bytes.Clone(meta)}
}

// ReadAt implements mdfile.Device.
func (m *image) ReadAt(p []byte, off int64) (int, error) {
	at := uint64(off) - m.base
	if at > uint64(len(m.meta)) || uint64(len(p)) > uint64(len(m.meta))-at {
		return 0, io.ErrUnexpectedEOF
	}
	return copy(p, m.meta[at:]), nil
}

// WriteAt implements mdfile.Device.
func (m *image) WriteAt(p []byte, off int64) (int, error) {
	at := uint64(off) - m.base
	if at > uint64(len(m.meta)) || uint64(len(p)) > uint64(len(m.meta))-at {
		return 0, io.ErrShortWrite
	}
	m.fresh = append(m.fresh, write{off: at, meta: bytes.Clone(p)})
	return copy(m.meta[at:], p), nil
}

// Sync implements mdfile.Device.
func (m *image) Sync() error {
	if m.synced != nil {
		m.synced()
	}
	m.fresh = m.fresh[:0]
	copy(m.stable, m.meta)
	return nil
}

// torn returns what a power cut may leave now: any sectors of what was written
// since the last Sync.
func (m *image) torn(rng *Rand) []byte {
	left := bytes.Clone(m.stable)
	likely := []float64{0.1, 0.5, 0.9}[rng.Intn(3)]
	for _, x := range m.fresh {
		for i := 0; i < len(x.meta); i += unit.SectorSize {
			if rng.Chance(likely) {
				copy(left[x.off+uint64(i):], x.meta[i:i+unit.SectorSize])
			}
		}
	}
	return left
}
