package sumcrash

import (
	"cmp"
	"slices"

	"github.com/urbd/urbd/replication/checksum"
)

// This file does the Guard's I/O. An operation first lands, which is when the disk reads or writes, and is reported later.

const (
	errIO      = 5  // EIO
	errNoHole  = 6  // ENXIO
	errNoSpace = 28 // ENOSPC
)

// flight is an operation that the disk has not reported.
type flight struct {
	*checksum.IO
	isPastGuard bool // It is an application's flush.
	isSlow      bool // Most other operations overtake it.
	hasLanded   bool
	errno       int32
	write       int // Its number, once it has changed sectors.

	// A flush covers the writes up to this number, except for those that were not reported when it began.
	covers     int
	unreported []int
	isDoomed   bool // The flush has met the loss of the cache.
	hasDropped bool // This operation has dropped the cache.
}

// Issue implements checksum.Host.
func (l *life) Issue(x *checksum.IO) {
	if x.IsOwn && l.isStopped {
		failf("the Guard has I/O of its own after its stop")
	}
	switch end := cmp.Or(l.movingTo, &l.plan).End; {
	case x.IsReplacement():
		l.judgeReplacement(x)
	case x.IsOwn && x.Kind == checksum.Write && (x.Off < l.plan.Start || x.Off+uint64(x.Bytes) > end):
		failf("the Guard writes at %d, outside of its area %+v", x.Off, l.plan.Area)
	case x.IsOwn && x.Kind == checksum.Write:
		l.areaWrites++
	}
	for _, f := range l.flying {
		if f.IsReplacement() && isChange(x.Kind) && overlap(&f.Request, &x.Request) || x.IsReplacement() && isChange(f.Kind) && overlap(&f.Request, &x.Request) {
			failf("a peer's copy and another write of block %d are at the disk at once", x.Off/blockBytes)
		}
	}
	f := l.launch(x)
	if l.chance(l.faults.atOnce) {
		l.land(f)
		l.report(f)
	}
}

func (l *life) launch(x *checksum.IO) *flight {
	f := &flight{IO: x, isSlow: l.chance(0.1), covers: l.disk.writes, isDoomed: l.hasUnreportedLoss()}
	for _, other := range l.flying {
		if x.Kind == checksum.Flush {
			f.unreported = append(f.unreported, other.write)
		}
	}
	l.flying = append(l.flying, f)
	l.tracef("  issue %s", l.describe(f))
	return f
}

func (l *life) hasUnreportedLoss() bool {
	return slices.ContainsFunc(l.flying, func(f *flight) bool { return f.hasDropped })
}

func (l *life) hasWork() bool { return len(l.flying)+len(l.questions) > 0 }

// work takes one operation or one question a step further. Peers are slower than the disk.
func (l *life) work() {
	if len(l.questions) > 0 && (len(l.flying) == 0 || l.chance(0.2)) {
		l.answer(l.questions[l.dice.IntN(len(l.questions))])
		return
	}
	f := l.flying[l.dice.IntN(len(l.flying))]
	switch {
	case f.isSlow && l.chance(0.9):
	case f.hasLanded:
		l.report(f)
	default:
		l.land(f)
	}
}

func (l *life) land(f *flight) {
	f.hasLanded = true
	switch f.Kind {
	case checksum.Read:
		l.landRead(f)
	case checksum.FindHole:
		if l.hasData(&f.Request) {
			f.errno = errNoHole
		}
	case checksum.Flush:
		if f.isDoomed || l.chance(l.faults.flush) {
			f.errno = errIO
			l.mayDropCache(f)
		} else {
			l.disk.flush(func(write int) bool { return write <= f.covers && !slices.Contains(f.unreported, write) })
		}
	default:
		l.landChange(f)
	}
	l.tracef("  land %s: errno %d", l.describe(f), f.errno)
}

// hasData reports whether a range has a block that is not zero. Behind the volume lie the meta data of a smaller disk.
func (l *life) hasData(r *checksum.Request) bool {
	isData := func(n uint64) bool { b := l.disk.blocks[n]; return b != nil && !b.isZero(true) }
	first, end := touched(r)
	for n := max(first, l.end); n < end; n++ {
		if isData(n) {
			return true
		}
	}
	return slices.ContainsFunc(l.usedIn(r), isData)
}

func (l *life) landRead(f *flight) {
	l.disk.read(f.Off, f.Mem, true)
	isSecond := l.isSecondRead(f)
	if isSecond {
		l.noteSecondRead(f)
	}
	switch {
	case l.chance(l.faults.read):
		f.errno = errIO
		copy(f.Mem, litter)
		l.noteFailedRead(f)
	case !isSecond && !l.isBackfilling(&f.Request) && l.chance(l.faults.misread):
		f.Mem[valueBytes+l.dice.IntN(24)] ^= 1
		l.tracef("  misread")
		l.noteMisread(f)
	}
}

func (l *life) isSecondRead(f *flight) bool {
	return f.Kind == checksum.Read && &f.Mem[0] == &l.memory.scratch[blockBytes]
}

// landChange does a write, a discard or a zeroing. One that fails may reach any of its sectors.
func (l *life) landChange(f *flight) {
	share := 1.0
	if l.chance(l.faults.write) {
		f.errno, share = []int32{errIO, errNoSpace}[l.dice.IntN(2)], []float64{0, 0.5, 1}[l.dice.IntN(3)]
	}
	l.change(f, share, f.FUA && f.errno == 0)
	if f.FUA && f.errno == errIO { // A disk without FUA of its own has failed a flush.
		l.mayDropCache(f)
	}
}

// change has a share of an operation's sectors changed.
func (l *life) change(f *flight, share float64, isDurable bool) {
	l.disk.writes++
	f.write = l.disk.writes
	blocks := l.usedIn(&f.Request)
	if f.IsOwn {
		blocks = nil
		for n, end := touched(&f.Request); n < end; n++ {
			blocks = append(blocks, n)
		}
	}
	for _, n := range blocks {
		for off := max(n*blockBytes, f.Off); off < min((n+1)*blockBytes, f.Off+uint64(f.Bytes)); off += sectorBytes {
			switch {
			case share < 1 && !l.chance(share):
			case f.IsOwn:
				l.disk.put(off, f.Mem[off-f.Off:][:sectorBytes], isDurable)
			case f.Kind == checksum.Write:
				l.disk.put(off, f.Mem[off-f.Off:][:valueBytes], isDurable)
			case f.Kind == checksum.Clear: // This leaves whatever the disk likes.
				l.disk.put(off, l.newValue(), isDurable)
			default:
				l.disk.put(off, nil, isDurable)
			}
		}
	}
}

// mayDropCache follows a failed flush. All flushes fail until that one is reported, as they do in the package disk.
func (l *life) mayDropCache(f *flight) {
	if l.chance(0.3) {
		return
	}
	l.tracef("  the cache is dropped")
	l.Cover["a cache is dropped"]++
	l.doubtOpenRegions()
	l.disk.dropCache()
	f.hasDropped = true
	for _, other := range l.flying {
		other.isDoomed = true
		if l.isSecondRead(other) { // The peers' copies follow the truth, which has just changed.
			l.noteSecondRead(other)
		}
	}
	for _, r := range l.requests {
		r.mayBeStale = true
	}
}

func (l *life) report(f *flight) {
	l.tracef("  report %s", l.describe(f))
	l.excuseError(f)
	if f.IsOwn && f.Off == l.plan.LabelAt() && f.errno == 0 {
		l.mayLabelBeOld = false
	}
	l.flying = slices.DeleteFunc(l.flying, func(other *flight) bool { return other == f })
	if !f.isPastGuard {
		l.guard.Done(f.IO, f.errno)
	} else if f.errno != 0 {
		l.guard.CacheLost()
	}
}

// interrupt ends the operations in flight at a crash. Each change reaches the cache, or does not.
func (l *life) interrupt() {
	for _, f := range l.flying {
		isChange := f.Kind != checksum.Read && f.Kind != checksum.FindHole && f.Kind != checksum.Flush
		if isChange && !f.hasLanded && l.chance(0.5) {
			l.change(f, 1, false)
		}
	}
	l.flying, l.questions, l.requests = nil, nil, nil
}

// FlushFailed implements checksum.Host.
func (l *life) FlushFailed() { l.untoldFlushes-- }

// Now implements checksum.Host.
func (l *life) Now() int64 { return l.now }
