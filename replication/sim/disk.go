package sim

import (
	"io"
	"maps"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/unit"
)

// Disk is a simulated device that holds data, meta data or both. If Volatile is set, writes stay in a cache until a
// flush. After a power cut each sector holds its stable value, or any value that was cached or in flight.
type Disk struct {
	w                 *World
	base              unit.Sector // The sector at which the meta data begin.
	now               content     // The content that a read returns.
	stable            content     // The content that is safe from a power cut.
	cache             []write     // The writes that are completed but not flushed, oldest first.
	flying            []*write    // The writes and flushes in flight, oldest first.
	trust             trust
	expectedChecksums expectedChecksums

	Volatile bool
	Min, Max int64 // The shortest and the longest duration of an I/O, in ns.
	// Probabilities of an error, drawn for each I/O.
	ReadErrors, WriteErrors, MetaErrors, FlushErrors float64
	// If forgets is set, a failed flush drops the cache, so the next flush succeeds without the lost data. Linux treats
	// the dirty pages of a file in the same way. The disk calls forgets to tell the oracle of the loss.
	forgets       func()
	reportsLossAt int64 // At this time the disk reports the error of the last flush that has dropped its cache.

	unreadable, unwritable []sectorRange          // Bad sectors. Overwriting an unreadable range repairs it.
	corrupt                map[unit.Sector]uint64 // What is read in the place of these sectors; see corruption.go.
	full                   bool                   // Writes of data fail for lack of space.
	stuck                  int64                  // No new I/O completes before this time.

	retries     int64 // A read of a bad sector takes this long to fail.
	retryBlocks bool  // No new I/O completes meanwhile.

	metaLingers int64 // A write of meta data is reported this long after it has reached the disk.

	// If delay is set, it returns extra latency for a single operation on data, so later operations may overtake it.
	delay func(replication.Op) int64
	// If takes is set, it returns the whole latency of each operation on data.
	takes func(*replication.DiskIO) int64
	// If metaDelay is set, it returns extra latency for a write of meta data.
	metaDelay func(*replication.MetaIO) int64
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

// rewritten repairs the unreadable ranges that a write covers completely, and ends the corruption below it.
func (d *Disk) rewritten(from unit.Sector, n int) {
	keep := d.unreadable[:0]
	for _, b := range d.unreadable {
		if from > b.from || b.end > from+unit.Sector(n) {
			keep = append(keep, b)
		}
	}
	d.unreadable = keep
	maps.DeleteFunc(d.corrupt, func(s unit.Sector, _ uint64) bool { return s >= from && s < from+unit.Sector(n) })
}

// endErrors has all I/O succeed again.
func (d *Disk) endErrors() {
	d.ReadErrors, d.WriteErrors, d.MetaErrors, d.FlushErrors = 0, 0, 0, 0
	d.unreadable, d.unwritable, d.full = nil, nil, false
}

// endFaults ends all errors, and has a stuck disk answer again.
func (d *Disk) endFaults() {
	d.endErrors()
	d.stuck = 0
}

// wipe has all data read as zeroes.
func (d *Disk) wipe() {
	d.flush(len(d.cache))
	clear(d.now.data)
	clear(d.stable.data)
	d.setEpoch(0)
}

// ill tells whether some I/O may fail.
func (d *Disk) ill() bool {
	return d.ReadErrors+d.WriteErrors+d.MetaErrors+d.FlushErrors > 0 || len(d.unreadable)+len(d.unwritable) > 0 || d.full
}

// stick holds back the completion of new I/O until ns nanoseconds from now.
func (d *Disk) stick(ns int64) { d.stuck = d.w.now + ns }

// slow raises the disk's longest latency to most nanoseconds, for up to ten seconds.
func (d *Disk) slow(s *Story, most int64) {
	was := d.Max
	if was >= 50e6 {
		return // The disk is already slow.
	}
	d.Max = most
	s.later(10e9, func() { d.Max = was })
}

// latency draws the duration of an I/O that begins now.
func (d *Disk) latency() int64 {
	return max(d.w.rng.Between(d.Min, d.Max), d.stuck-d.w.now)
}

// latencyOf draws the duration of an operation on data that begins now, including any extra delay.
func (d *Disk) latencyOf(io *replication.DiskIO) int64 {
	if d.takes != nil {
		return d.takes(io)
	}
	if d.delay == nil {
		return d.latency()
	}
	return d.latency() + d.delay(io.Op)
}

// retryOf returns for how long the disk retries an operation that begins now.
func (d *Disk) retryOf(io *replication.DiskIO) int64 {
	if d.retries == 0 || io.Op != replication.OpRead || io.MapOnly || !hits(d.unreadable, io.Sector, int(io.Bytes/unit.SectorSize)) {
		return 0
	}
	if d.retryBlocks {
		d.stuck = max(d.stuck, d.w.now) + d.retries
	}
	return d.retries
}

// errno draws the result of an operation on data: 0 for success, or an error number.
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

// content is what a disk holds: one number for each sector of data, and the real bytes of the meta data.
type content struct {
	data  []uint64
	meta  []byte
	sums  []byte // The area of the checksums, in runs that have them.
	epoch uint64 // The epoch under which that area counts, or 0.
}

func (c content) clone() content {
	return content{append([]uint64(nil), c.data...), append([]byte(nil), c.meta...), append([]byte(nil), c.sums...), c.epoch}
}

// write is a write of data, of meta data or of checksums, if data, meta or sums is set. Otherwise it is a flush.
type write struct {
	sector  unit.Sector
	data    []uint64
	off     uint64 // The offset of meta, in bytes from Disk.base, or that of sums in their area.
	meta    []byte
	sums    []byte
	durable bool
	covers  int // How many entries of the cache this operation makes stable if it flushes.

	isLogged  bool // The write holds its extents in the activity log.
	overtaken bool // The cache was lost while this operation was in flight. A flush then fails too.
}

func newDisk(w *World, data, meta unit.Sector) *Disk {
	c := content{data: make([]uint64, data), meta: make([]byte, meta.Bytes())}
	return &Disk{w: w, base: data, now: c, stable: c.clone(), Min: 50e3, Max: 400e3}
}

func (c *content) apply(x *write) {
	if x.data != nil {
		copy(c.data[x.sector:], x.data)
	}
	if x.meta != nil {
		copy(c.meta[x.off:], x.meta)
	}
	if x.sums != nil {
		copy(c.sums[x.off:], x.sums)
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

// begin records that an I/O is in flight. The caller calls land when the I/O ends.
func (d *Disk) begin(x *write) *write {
	x.covers = len(d.cache)
	if d.w.now < d.reportsLossAt { // The package disk fails a flush if an earlier one that is still under way fails.
		x.covers, x.overtaken = 0, true
	}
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

// powerCut loses a random part of the writes that are not stable. A durable write of meta data that is in flight can
// reach the disk only if it has first flushed the writes that completed before it began.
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

// dropCache empties the cache. None, some or all of the cached sectors become stable, and the rest are lost.
func (d *Disk) dropCache() {
	keep := d.w.rng.Intn(3) // 0 keeps nothing, 1 keeps random sectors, and 2 keeps everything.
	for i := range d.cache {
		d.tear(&d.cache[i], keep)
	}
	d.now, d.cache = d.stable.clone(), nil
}

// failFlush is called when a flush fails, also one that is part of a durable write.
// The error is reported reportsAfter nanoseconds later.
func (d *Disk) failFlush(reportsAfter int64) {
	d.suspect()
	d.trust.hasFailed = true
	if d.forgets != nil && d.Volatile {
		d.w.Cover["a failed flush drops the cache"]++
		d.forgets()
		d.reportsLossAt = d.w.now + reportsAfter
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
	for i := 0; i < len(x.sums); i += unit.SectorSize {
		if takes() {
			copy(d.stable.sums[x.off+uint64(i):], x.sums[i:i+unit.SectorSize])
		}
	}
}

// processKilled ends the I/O that a killed daemon had in flight. At random, the kernel either finishes each operation
// or had never begun it.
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

// ReadAt implements mdfile.Device. It can read only the meta data.
func (d *Disk) ReadAt(p []byte, off int64) (int, error) {
	at := off - int64(d.base.Bytes())
	if at < 0 || at+int64(len(p)) > int64(len(d.now.meta)) {
		return 0, io.ErrUnexpectedEOF
	}
	return copy(p, d.now.meta[at:]), nil
}

// WriteAt implements mdfile.Device.
func (d *Disk) WriteAt(p []byte, off int64) (int, error) {
	at := off - int64(d.base.Bytes())
	if at < 0 || at+int64(len(p)) > int64(len(d.now.meta)) {
		return 0, io.ErrShortWrite
	}
	d.complete(write{off: uint64(at), meta: append([]byte(nil), p...)})
	return len(p), nil
}

// Sync implements mdfile.Device.
func (d *Disk) Sync() error {
	d.flush(len(d.cache))
	return nil
}
