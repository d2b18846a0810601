package sim

import (
	"io"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/unit"
)

// Disk is a backing device with internal meta data. What was written is in a
// volatile cache until a flush; a power cut keeps, sector by sector, any of the
// values that are in the cache or on their way.
type Disk struct {
	w      *World
	base   unit.Sector // where the meta data begin
	now    content     // what a read returns
	stable content     // what survives
	cache  []write     // completed, not flushed, oldest first
	flying []*write    // on their way, oldest first

	Volatile bool
	Min, Max int64 // ns an I/O takes
	// Probabilities of an error, drawn for each I/O.
	ReadErrors, WriteErrors, MetaErrors, FlushErrors float64
	// If forgets is set, a flush that fails loses the cache, and the next flush has nothing left to fail for.
	// Linux treats the dirty pages of a file like that. The function tells the oracle of the loss.
	forgets func()

	unreadable, unwritable []sectorRange // sectors that fail for good; the first until they are written
	full                   bool          // no space
	stuck                  int64         // nothing completes before this time

	metaLingers int64 // A write of meta data is reported this long after it has reached the disk.

	// If delay is set, it says how much longer a single I/O of data takes. Later ones overtake it.
	delay func(replication.Op) int64
}

type sectorRange struct{ from, end unit.Sector }

// hits tells whether an I/O touches one of the ranges.
func hits(bad []sectorRange, from unit.Sector, n int) bool {
	for _, b := range bad {
		if from < b.end && b.from < from+unit.Sector(n) {
			return true
		}
	}
	return false
}

// rewritten ends latent errors.
func (d *Disk) rewritten(from unit.Sector, n int) {
	keep := d.unreadable[:0]
	for _, b := range d.unreadable {
		if from > b.from || b.end > from+unit.Sector(n) {
			keep = append(keep, b)
		}
	}
	d.unreadable = keep
}

// endErrors has all I/O succeed again.
func (d *Disk) endErrors() {
	d.ReadErrors, d.WriteErrors, d.MetaErrors, d.FlushErrors = 0, 0, 0, 0
	d.unreadable, d.unwritable, d.full = nil, nil, false
}

// mend ends all errors, and has a stuck disk answer again.
func (d *Disk) mend() {
	d.endErrors()
	d.stuck = 0
}

// wipe has all data read as zeroes.
func (d *Disk) wipe() {
	d.flush(len(d.cache))
	clear(d.now.data)
	clear(d.stable.data)
}

// ill tells whether some I/O may fail.
func (d *Disk) ill() bool {
	return d.ReadErrors+d.WriteErrors+d.MetaErrors+d.FlushErrors > 0 || len(d.unreadable)+len(d.unwritable) > 0 || d.full
}

// stick has the disk answer nothing for d ns; then it goes on.
func (d *Disk) stick(ns int64) { d.stuck = d.w.now + ns }

// slow has I/O take up to most ns for a while.
func (d *Disk) slow(s *Story, most int64) {
	was := d.Max
	if was >= 50e6 {
		return // slow already
	}
	d.Max = most
	s.later(10e9, func() { d.Max = was })
}

// latency is what an I/O that begins now takes.
func (d *Disk) latency() int64 {
	return max(d.w.rng.Between(d.Min, d.Max), d.stuck-d.w.now)
}

// latencyOf is what an operation on data takes if it begins now.
func (d *Disk) latencyOf(op replication.Op) int64 {
	if d.delay == nil {
		return d.latency()
	}
	return d.latency() + d.delay(op)
}

// errno is how an operation on data ends.
func (d *Disk) errno(op replication.Op, from unit.Sector, n int) int32 {
	fail, bad, full := d.WriteErrors, d.unwritable, d.full
	switch op {
	case replication.OpRead:
		fail, bad, full = d.ReadErrors, d.unreadable, false
	case replication.OpFlush:
		fail, bad, full = d.FlushErrors, nil, false
	}
	switch {
	case d.w.rng.Chance(fail):
		return errIO
	case hits(bad, from, n):
		d.w.Cover["error of bad sectors, "+op.String()]++
		return errIO
	case full:
		d.w.Cover["error for want of space"]++
		return errNoSpace
	}
	return 0
}

// content is data by sector and meta data by byte.
type content struct {
	data []uint64
	meta []byte
}

func (c content) clone() content {
	return content{append([]uint64(nil), c.data...), append([]byte(nil), c.meta...)}
}

// write is a write of data or, where meta is set, of meta data; or a flush.
type write struct {
	sector  unit.Sector
	data    []uint64
	off     uint64 // of meta, in bytes from base
	meta    []byte
	durable bool
	covers  int // of a flush: how many entries of the cache

	overtaken bool // The cache was lost while this was on its way. If it is a flush, it fails too.
}

func newDisk(w *World, data, meta unit.Sector) *Disk {
	c := content{make([]uint64, data), make([]byte, meta.Bytes())}
	return &Disk{w: w, base: data, now: c, stable: c.clone(), Min: 50e3, Max: 400e3}
}

func (c *content) apply(x *write) {
	if x.data != nil {
		copy(c.data[x.sector:], x.data)
	}
	if x.meta != nil {
		copy(c.meta[x.off:], x.meta)
	}
}

// complete makes a write visible, and stable if it is durable.
func (d *Disk) complete(x write) {
	d.now.apply(&x)
	if !d.Volatile {
		d.stable.apply(&x)
		return
	}
	if x.durable {
		d.stable.apply(&x)
	}
	d.cache = append(d.cache, x)
}

// flush makes the first n completed writes stable.
func (d *Disk) flush(n int) {
	n = min(n, len(d.cache))
	for i := range d.cache {
		if i < n || d.cache[i].durable {
			d.stable.apply(&d.cache[i])
		}
	}
	d.cache = append(d.cache[:0:0], d.cache[n:]...)
	for _, x := range d.flying {
		x.covers = max(x.covers-n, 0)
	}
}

// begin notes an I/O that is on its way, land that it is over.
func (d *Disk) begin(x *write) *write {
	x.covers = len(d.cache)
	d.flying = append(d.flying, x)
	return x
}

func (d *Disk) land(x *write) {
	for i := range d.flying {
		if d.flying[i] == x {
			d.flying = append(d.flying[:i], d.flying[i+1:]...)
			return
		}
	}
	panic("sim: an I/O landed twice")
}

// powerCut loses what is not stable. A durable write of meta data that is on its way
// has flushed what came before it, or has not begun.
func (d *Disk) powerCut() {
	for _, x := range d.flying {
		if x.meta != nil && x.durable && d.w.rng.Chance(0.5) {
			d.flush(x.covers)
		}
	}
	for _, x := range d.flying {
		if x.meta != nil && x.durable && x.covers > 0 {
			continue
		}
		x.durable = false
		d.cache = append(d.cache, *x)
	}
	d.flying = nil
	d.dropCache()
}

// dropCache loses some or all of the completed writes that are not stable.
func (d *Disk) dropCache() {
	keep := d.w.rng.Intn(3) // nothing, some of it, everything
	for i := range d.cache {
		d.tear(&d.cache[i], keep)
	}
	d.now, d.cache = d.stable.clone(), nil
}

// failFlush is called when a flush fails, also one that is part of a durable write.
func (d *Disk) failFlush() {
	d.w.cacheDoubtedAt = d.w.now
	if d.forgets != nil && d.Volatile {
		d.w.Cover["a failed flush drops the cache"]++
		d.forgets()
		d.dropCache()
		for _, x := range d.flying {
			x.covers, x.overtaken = 0, true
		}
	}
}

func (d *Disk) tear(x *write, keep int) {
	takes := func() bool {
		return x.durable || keep == 2 || keep == 1 && d.w.rng.Chance(0.5)
	}
	for i, v := range x.data {
		if takes() {
			d.stable.data[int(x.sector)+i] = v
		}
	}
	for i := 0; i < len(x.meta); i += unit.SectorSize {
		if takes() {
			copy(d.stable.meta[x.off+uint64(i):], x.meta[i:min(i+unit.SectorSize, len(x.meta))])
		}
	}
}

// processKilled ends what is on its way: the kernel finishes it, or had not
// begun.
func (d *Disk) processKilled() {
	for _, x := range d.flying {
		if d.w.rng.Chance(0.5) {
			if x.meta != nil && x.durable {
				d.flush(x.covers)
			}
			x.durable = false
			d.complete(*x)
		}
	}
	d.flying = nil
}

// ReadAt is mdfile.Device; it knows the meta data only.
func (d *Disk) ReadAt(p []byte, off int64) (int, error) {
	at := off - int64(d.base.Bytes())
	if at < 0 || at+int64(len(p)) > int64(len(d.now.meta)) {
		return 0, io.ErrUnexpectedEOF
	}
	return copy(p, d.now.meta[at:]), nil
}

// WriteAt is mdfile.Device.
func (d *Disk) WriteAt(p []byte, off int64) (int, error) {
	at := off - int64(d.base.Bytes())
	if at < 0 || at+int64(len(p)) > int64(len(d.now.meta)) {
		return 0, io.ErrShortWrite
	}
	d.complete(write{off: uint64(at), meta: append([]byte(nil), p...)})
	return len(p), nil
}

// Sync is mdfile.Device.
func (d *Disk) Sync() error {
	d.flush(len(d.cache))
	return nil
}
