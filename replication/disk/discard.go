package disk

import (
	"bytes"

	"golang.org/x/sys/unix"
)

// A discard ends with zeroes, on every disk: replicas would differ else, and what
// was deleted could be read on the other node. What the kernel promises for that:
//
//	REQ_OP_DISCARD       nothing. Parts of granules are left as they are; whole ones
//	                     read as zeroes on dm-thin and most SSDs, as noise on dm-crypt
//	REQ_OP_WRITE_ZEROES  zeroes, with space given back at best. dm-thin and dm-crypt
//	                     have none, and many disks keep the space
//	a hole in a file     zeroes
//
// So a device that is known to zero by unmapping is asked for zeroes, and nothing is read.
// On all others whole granules are discarded, and read: from the first byte that is not zero
// on, zeroes are written. The parts of granules at both ends are zeroed in any case.
// A mirror with a member that cannot discard gets zeroes alone, because the read may go to another member.
//
// In a thin pool that does not zero new chunks, the zeroes last only until the next write
// to their chunk. We accept that, as DRBD does, because written zeroes would fill the pool.

// scratchSize is how much of what was discarded is looked at in one go.
const scratchSize = 256 << 10

// stage is where a discard stands; its operation does one after the other.
type stage uint8

const (
	noStage    stage = iota // no discard, or one that is a zeroing
	discarding              // the whole granules
	looking                 // reading them, a chunk at a time
	zeroingEnd              // what is behind them, or all from the first that is not zero on
	zeroingStart

	// The following stages are those of FindHole and Clear.
	findingHole // A FindHole waits for its survey.
	foundData   // A FindHole has found no hole.
	clearing    // A Clear waits for its survey.
	unmapping   // A Clear discards the whole granules.
	checking    // A Clear reads a part of its range.
	overwriting // A Clear writes zeroes over that part.
)

// span is a range of bytes.
type span struct{ from, end uint64 }

// granules returns the whole granules in a range; none: from is end.
func (l *Limits) granules(s span) span {
	size := uint64(max(l.DiscardGranularity, l.LogicalBlock, sectorSize))
	past := func(at uint64) uint64 { return (at + size - uint64(l.DiscardAlignment)%size) % size } // the last boundary
	first, end := s.from, s.end
	if n := past(first); n > 0 {
		first += size - n
	}
	if n := past(end); first+n <= end {
		return span{first, end - n}
	}
	return span{}
}

// Discard makes n bytes from off of the data device read as zero, and gives their
// space back where the device can.
func (d *Device) Discard(id uint64, off, n uint64, fua bool) {
	f := d.data
	all := span{off, off + n}
	whole := f.limits.granules(all)
	unmaps := f.limits.unmapsZeroes && !f.noPunch.Load()
	if !f.block || unmaps || !f.limits.Discard || f.noDiscard.Load() || whole.from == whole.end {
		d.WriteZeroes(id, off, n, true, fua)
		return
	}
	o := d.start(id, f, opDiscard, off, n)
	if o.errno == 0 {
		o.stage, o.all, o.inner = discarding, all, whole
		o.off, o.n = whole.from, whole.end-whole.from
	}
	o.fua = fua
	d.submit(o)
}

// nextStage goes on with a discard. It returns false when it has ended.
func (d *Device) nextStage(o *op) bool {
	d.tellProgress(o)
	if o.stage >= findingHole {
		return d.nextClearStage(o)
	}
	switch o.stage {
	case discarding:
		if o.errno != 0 {
			d.distrust(o)
			return d.zero(o, zeroingEnd, span{o.inner.from, o.all.end})
		}
		o.stage, o.off = looking, o.inner.from
		d.look(o)
		return true
	case looking:
		if o.errno != 0 || !bytes.Equal(o.mem, d.zeros[:len(o.mem)]) {
			d.distrust(o)
			d.looked(o)
			return d.zero(o, zeroingEnd, span{o.off, o.all.end})
		}
		if o.off += o.n; o.off < o.inner.end {
			d.look(o)
			return true
		}
		d.looked(o)
		return d.zero(o, zeroingEnd, span{o.inner.end, o.all.end})
	case zeroingEnd:
		return o.errno == 0 && d.zero(o, zeroingStart, span{o.all.from, o.inner.from})
	}
	return false
}

// distrust has zeroes written from now on: a device that does not discard, or returns
// something else than zeroes afterwards, will do so again.
func (d *Device) distrust(o *op) {
	if o.errno != int32(unix.EINVAL) {
		o.file.noDiscard.Store(true)
	}
	o.errno = 0
}

// zero begins the stage that zeroes a range. There may be nothing to do in it.
func (d *Device) zero(o *op, s stage, r span) bool {
	o.stage = s
	if r.from == r.end {
		return d.nextStage(o)
	}
	o.code, o.mem, o.off, o.n = opPunch, nil, r.from, r.end-r.from
	d.possible(o).begin(mainPart)
	d.queueZeroing(o)
	return true
}

// look reads the next chunk of what was discarded. There is one buffer for that:
// others wait for it.
func (d *Device) look(o *op) {
	if d.looker != nil && d.looker != o {
		d.lookers.push(o)
		return
	}
	d.looker = o
	o.code, o.n = opRead, min(o.inner.end-o.off, uint64(len(d.scratch.Bytes())))
	o.mem = d.scratch.Bytes()[:o.n]
	o.begin(mainPart)
	d.queue(o)
}

// looked gives the buffer to who waits for it.
func (d *Device) looked(o *op) {
	d.looker, o.mem = nil, nil
	if next := d.lookers.head; next != nil {
		d.lookers.pop()
		d.look(next)
	}
}
