package disk

import (
	"bytes"
	"math/bits"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/uring"
)

// This file implements the discard. A discarded range has to read as zeroes on every disk. Otherwise the replicas would
// differ, and deleted data could be read on another node. A granule is the unit in which a device deallocates. The
// kernel guarantees only this:
//
//	REQ_OP_DISCARD       nothing. Parts of granules are left as they are; whole ones
//	                     read as zeroes on dm-thin and most SSDs, as noise on dm-crypt
//	REQ_OP_WRITE_ZEROES  zeroes, with space given back at best. dm-thin and dm-crypt
//	                     have none, and many disks keep the space
//	a hole in a file     zeroes
//
// A discard also takes no room on a thin disk, where zeroes that are written do. So it has two steps:
//
//  1. The whole granules are given back. A file, and a device that is known to zero by unmapping, is asked for
//     zeroes there. Any other device gets a discard, if it takes one.
//  2. All that is not known to be zero by now is read. Zeroes are written only over the blocks that have other
//     data, because those blocks have their room already.
//
// On a mirror the next read may go to another member. So a read counts there only for granules that all members
// have discarded, and the rest is zeroed without a read.
//
// In a thin pool that does not zero new chunks, the zeroes last only until the next write
// to their chunk. We accept that, as DRBD does, because written zeroes would fill the pool.

// scratchSize is how many bytes of a discarded range are read back at a time.
const scratchSize = 256 << 10

// stage is the current step of a discard, a FindHole or a Clear.
type stage uint8

const (
	noStage     stage = iota // It is no discard, or one that has become a plain zeroing.
	punching                 // It asks for zeroes in the whole granules.
	discarding               // It discards the whole granules.
	readingBack              // It reads a part of its range.
	overwriting              // It writes zeroes over blocks of that part.
	zeroing                  // It zeroes a part of a mirror that it has not read.

	// The following stages are those of FindHole and Clear.
	findingHole // A FindHole waits for its survey.
	foundData   // A FindHole has found no hole.
	clearing    // A Clear waits for its survey.
)

// span is a range of bytes.
type span struct{ from, end uint64 }

// granules returns the part of s that consists of whole discard granules. It may be empty.
func (l *Limits) granules(s span) span {
	size := uint64(max(l.DiscardGranularity, l.LogicalBlock, sectorSize))
	past := func(at uint64) uint64 { return (at + size - uint64(l.DiscardAlignment)%size) % size } // The distance from the previous boundary.
	first, end := s.from, s.end
	if n := past(first); n > 0 {
		first += size - n
	}
	if n := past(end); first+n <= end {
		return span{first, end - n}
	}
	return span{}
}

// discarded is the progress of a discard.
type discarded struct {
	all         span   // The whole range.
	deallocated span   // The granules that have been deallocated. It may be empty.
	isZero      bool   // Those granules are zeroes for certain, and need not be read.
	part        span   // The part that was read or zeroed last. All before it is done.
	dirty       uint64 // A bit for each block of that part over which zeroes have yet to be written.
}

// Discard makes n bytes from off of the data device read as zero, and deallocates them where the device can. It never
// allocates space.
func (d *Device) Discard(id uint64, off, n uint64, fua bool) {
	o := d.start(id, d.data, opDiscard, off, n)
	o.fua = fua
	if o.errno != 0 || n == 0 {
		d.submit(o)
		return
	}
	d.busy++
	o.all = span{off, off + n}
	d.deallocate(o)
	d.pump()
}

// deallocate begins the first step of a discard, or the second step if the device cannot deallocate.
func (d *Device) deallocate(o *op) {
	f := o.file
	o.deallocated = o.all
	if f.block {
		o.deallocated = f.limits.granules(o.all)
	}
	hasGranules := o.deallocated.from != o.deallocated.end
	switch {
	case hasGranules && (!f.block || f.limits.unmapsZeroes) && !f.noPunch.Load():
		o.stage, o.code = punching, opPunch
	case hasGranules && f.block && f.limits.Discard && !f.noDiscard.Load():
		o.stage, o.code = discarding, opDiscard
	default:
		o.deallocated = span{}
		d.wipe(o, o.all.from)
		return
	}
	o.off, o.n = o.deallocated.from, o.deallocated.end-o.deallocated.from
	o.begin(mainPart)
	d.queue(o)
}

// nextStage goes on with a discard, a Clear or a FindHole. It returns false when that has ended.
func (d *Device) nextStage(o *op) bool {
	d.reportProgress(o)
	switch o.stage {
	case findingHole, clearing:
		d.endSurvey(o)
		return true
	case foundData:
		o.errno = NoHole
		return false
	case punching:
		if isUnsupported(unix.Errno(o.errno)) { // A driver may withdraw its write-zeroes at any time.
			o.errno = 0
			o.file.noPunch.Store(true)
			d.deallocate(o)
			return true
		}
		o.isZero = true
		return o.errno == 0 && d.wipe(o, o.all.from)
	case discarding:
		if o.errno != 0 {
			d.distrust(o)
		}
		return d.wipe(o, o.all.from)
	case readingBack:
		o.dirty = d.dirtyBlocks(o)
		d.endReadBack(o)
		if o.dirty != 0 && o.deallocated.has(o.part.from) {
			d.distrust(o)
			if o.file.isMirror {
				return d.wipe(o, o.part.from)
			}
		}
		o.errno = 0 // A block that cannot be read is overwritten.
	}
	return o.errno == 0 && (d.overwrite(o) || d.wipe(o, o.part.end))
}

func (s span) has(at uint64) bool { return s.from <= at && at < s.end }

// distrust disables discards on a device whose discard has failed or has left other data than zeroes, because it would
// do so again. A device that is known to be thin is exempt, since its pool may be read-only just for a while.
func (d *Device) distrust(o *op) {
	if o.errno != int32(unix.EINVAL) && !d.surveys.known.zeroesStay {
		o.file.noDiscard.Store(true)
	}
	o.errno, o.deallocated = 0, span{}
}

// wipe continues the second step of a discard at the byte at: it reads the next part back, or zeroes it without a read.
// It returns false if nothing is left.
func (d *Device) wipe(o *op, at uint64) bool {
	if o.isZero && o.deallocated.has(at) {
		at = o.deallocated.end
	}
	if at == o.all.end {
		return false
	}
	o.part, o.dirty = span{at, o.all.end}, 0
	isDeallocated := o.deallocated.has(at)
	if isDeallocated {
		o.part.end = o.deallocated.end
	} else if at < o.deallocated.from {
		o.part.end = o.deallocated.from
	}
	if (isDeallocated || !o.file.isMirror) && d.makeScratch() == nil {
		o.stage, o.part.end = readingBack, min(o.part.end, at+scratchSize-o.file.limits.intoBlock(at))
		d.readBack(o)
		return true
	}
	o.stage, o.code, o.off, o.n = zeroing, opPunch, at, o.part.end-at
	d.chooseZeroMethod(o).begin(mainPart)
	d.queueZeroing(o)
	return true
}

// allocationBlock is the smallest unit in which a disk is taken to allocate its room.
func (l *Limits) allocationBlock() uint64 { return uint64(max(pageSize, l.LogicalBlock)) }

var _ [64 - scratchSize/pageSize]struct{} // The field dirty has a bit for each block of the scratch buffer.

// intoBlock returns how far byte at lies behind the start of its allocation block.
func (l *Limits) intoBlock(at uint64) uint64 {
	size := l.allocationBlock()
	return (at + size - uint64(l.DiscardAlignment)%size) % size
}

// blockStart returns where block i of a discard's current part begins. The first and the last block may be cut short.
func (o *op) blockStart(i int) uint64 {
	if i == 0 {
		return o.part.from
	}
	l := &o.file.limits
	return min(o.part.from+uint64(i)*l.allocationBlock()-l.intoBlock(o.part.from), o.part.end)
}

// dirtyBlocks returns a bit for each block that a read has not shown to be zeroes.
func (d *Device) dirtyBlocks(o *op) (dirty uint64) {
	for i := 0; o.blockStart(i) < o.part.end; i++ {
		block := o.mem[o.blockStart(i)-o.part.from : o.blockStart(i+1)-o.part.from]
		if o.errno != 0 || !bytes.Equal(block, d.zeros[:len(block)]) {
			dirty |= 1 << i
		}
	}
	return dirty
}

// overwrite writes zeroes over the next run of dirty blocks. It returns false if there is none.
func (d *Device) overwrite(o *op) bool {
	if o.dirty == 0 {
		return false
	}
	first := bits.TrailingZeros64(o.dirty)
	end := first + bits.TrailingZeros64(^(o.dirty >> first))
	o.dirty = o.dirty >> end << end
	o.stage, o.code, o.off, o.n = overwriting, opWriteZeros, o.blockStart(first), o.blockStart(end)-o.blockStart(first)
	o.begin(mainPart)
	d.queue(o)
	return true
}

// makeScratch allocates the buffer into which discarded ranges are read, unless it exists.
func (d *Device) makeScratch() (err error) {
	if d.scratch == nil {
		d.scratch, err = uring.NewMem(scratchSize, uring.MemOptions{})
	}
	return err
}

// readBack reads the current part of a discard into the scratch buffer, or waits until that buffer is free.
func (d *Device) readBack(o *op) {
	if d.scratchUser != nil && d.scratchUser != o {
		d.scratchWaiters.push(o)
		return
	}
	d.scratchUser = o
	o.code, o.off, o.n = opRead, o.part.from, o.part.end-o.part.from
	o.mem = d.scratch.Bytes()[:o.n]
	o.begin(mainPart)
	d.queue(o)
}

// endReadBack passes the scratch buffer to the next operation that waits for it.
func (d *Device) endReadBack(o *op) {
	d.scratchUser, o.mem = nil, nil
	if next := d.scratchWaiters.head; next != nil {
		d.scratchWaiters.pop()
		d.readBack(next)
	}
}
