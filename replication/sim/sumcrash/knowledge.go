package sumcrash

import (
	"slices"

	"github.com/urbd/urbd/replication/checksum"
)

// This file knows what the Guard must have of each block, and which events excuse a loss.

// indexSpacing is the distance between two indexes, in blocks.
const indexSpacing = 1 + regionBlocks/pageBlocks

// knowledge is what the judges know of a block of a place.
type knowledge struct {
	isRight  bool // The Guard must have its sum, at least as a hint.
	isStored bool // That sum was stable once, so it has to outlast a crash as a hint.

	isUnlisted    bool // It may have data although its entry is that of an empty block. So a Relearn may pass it by.
	mayBeDisputed bool
	wasRefused    bool // A second read has found corruption since it was last written whole.
	mayBeTainted  bool // A part of it was written after that, so it may fail its sum whatever it has.
	hasParted     bool // It was written or served unverified below this Guard, so a target's copy does not count.
	isTold        bool // It was served unverified below this Guard.
}

// hasSum reports whether a block must have a sure sum.
func (l *life) hasSum(n uint64) bool { return l.known[n].isRight && !l.mayBeHinted[n/pageBlocks] }

// forget lets the Guard lose the entry of a block. Corruption that reads as zeroes could fit a stale entry, so it ends.
func (l *life) forget(n uint64) {
	l.known[n].isRight, l.known[n].isStored = false, false
	if b := l.disk.blocks[n]; b != nil && b.isCorrupt() && b.hasZeroCorruption {
		b.heal()
		for _, r := range l.requests {
			r.misread = append(r.misread, n)
		}
	}
	for _, r := range l.requests {
		r.hadSums, r.hadHints = without(r.hadSums, n), without(r.hadHints, n)
	}
}

func without(blocks []uint64, n uint64) []uint64 {
	return slices.DeleteFunc(blocks, func(other uint64) bool { return other == n })
}

func (l *life) forgetAll(blocks []uint64) {
	for _, n := range blocks {
		l.forget(n)
	}
}

// doubt lets the Guard make hints of the pages of some blocks, and lose what it has not stored. A zeroed block may lose its
// entry too, because only the index has a page in which all blocks are zero.
func (l *life) doubt(blocks []uint64) {
	for _, n := range blocks {
		l.mayBeHinted[n/pageBlocks] = true
		if !l.known[n].isStored || l.disk.block(n).isZero(false) {
			l.forget(n)
		}
		for _, r := range l.requests {
			r.hadSums = without(r.hadSums, n)
		}
	}
	for _, r := range l.requests {
		r.isUpset = true
	}
}

func (l *life) lose(blocks []uint64) {
	l.doubt(blocks)
	l.forgetAll(blocks)
}

// label reads the label that the disk has now. Without a label every region counts as open.
func (l *life) label() (isOpen func(block uint64) bool) {
	l.disk.read(l.plan.LabelAt(), l.buffer[:], false)
	label, ok := checksum.DecodeLabel(l.plan.Area, l.buffer[:])
	return func(block uint64) bool { return !ok || l.movingTo != nil || label.IsOpen(block*blockBytes) }
}

// doubtOpenRegions follows a crash, or a flush that has failed.
func (l *life) doubtOpenRegions() {
	isOpen := l.label()
	l.doubt(slices.DeleteFunc(slices.Clone(l.used), func(n uint64) bool { return !isOpen(n) }))
	if l.movingTo != nil {
		l.forgetAll(l.used)
	}
}

// blocksOf returns the blocks whose sums depend on the index or the page at off.
func (l *life) blocksOf(off uint64) (blocks []uint64, isIndex bool) {
	n := (off - l.plan.Start) / blockBytes
	first := n / indexSpacing * regionBlocks
	if page := n % indexSpacing; page > 0 {
		return l.usedBetween(first+(page-1)*pageBlocks, first+page*pageBlocks), false
	}
	return l.usedBetween(first, first+regionBlocks), true
}

// excuseAreaFault follows an operation on an index, a page or the label that has failed, or was misread.
func (l *life) excuseAreaFault(f *flight) {
	l.hadErrors = true
	l.errors++
	switch blocks, isIndex := l.blocksOf(f.Off); {
	case l.movingTo != nil:
		l.lose(l.used)
		for _, n := range l.used { // The index may stay behind, and the new area have zeroes in its place.
			l.known[n].isUnlisted = true
		}
	case f.Off == l.plan.LabelAt():
		l.doubt(nil)
		l.mayLabelBeOld = true
	case isIndex, f.Kind == checksum.Write:
		l.doubt(blocks)
	default:
		l.lose(blocks)
	}
}

// excuseError is called before an operation is reported.
func (l *life) excuseError(f *flight) {
	if f.errno == 0 || f.Kind == checksum.FindHole {
		return
	}
	l.hadErrors = true
	l.errors++
	if f.Kind == checksum.Flush || f.FUA && f.errno != errNoSpace {
		l.doubtOpenRegions()
		if f.IsOwn {
			l.untoldFlushes++
		}
	}
	if f.Off >= l.plan.Start {
		l.excuseAreaFault(f)
	}
}

func (l *life) noteFailedRead(f *flight) {
	for _, r := range l.requests {
		r.hasBadEdge = r.hasBadEdge || f.IsOwn && overlap(&r.Request, &f.Request)
	}
}

func (l *life) noteMisread(f *flight) {
	if f.Off >= l.plan.Start {
		l.excuseAreaFault(f)
	}
	for _, r := range l.requests {
		r.misread = append(r.misread, f.Off/blockBytes, (f.Off+sectorBytes-1)/blockBytes)
	}
}

// noteSecondRead remembers which blocks may fail their sums now.
func (l *life) noteSecondRead(f *flight) {
	l.mayFail = l.mayFail[:0]
	for _, n := range l.usedIn(&f.Request) {
		if k := l.known[n]; l.disk.block(n).isCorrupt() || l.hasUnreportedLoss() || k.mayBeTainted {
			l.mayFail, k.wasRefused = append(l.mayFail, n), true
		}
	}
}

func (l *life) noteStart(r *request) {
	for _, other := range l.requests {
		if overlap(&r.Request, &other.Request) {
			r.meet(other)
			other.meet(r)
		}
	}
	for _, n := range l.usedIn(&r.Request) {
		k := l.known[n]
		if isChange(r.Kind) {
			l.forget(n)
			k.hasParted, k.isUnlisted = true, k.isUnlisted || r.Kind == checksum.Clear
		}
		if k.isRight {
			r.hadHints = append(r.hadHints, n)
		}
		if l.hasSum(n) {
			r.hadSums = append(r.hadSums, n)
		}
		r.wasCorrupt = r.wasCorrupt || l.disk.block(n).isCorrupt()
	}
}

// meet notes a request that overlaps r in time and place.
func (r *request) meet(other *request) {
	if isChange(other.Kind) {
		first, end := touched(&other.Request)
		if !r.isOverlaid {
			r.sharedFirst, r.sharedEnd = first, end
		}
		r.isOverlaid, r.sharedFirst, r.sharedEnd = true, min(first, r.sharedFirst), max(end, r.sharedEnd)
	}
}

// noteChange follows the end of a change.
func (l *life) noteChange(r *request, errno int32) {
	isInRange := r.Kind != checksum.Write && r.Kind != checksum.Forget
	for _, n := range l.usedIn(&r.Request) {
		if k := l.known[n]; !covers(&r.Request, n) {
			k.mayBeTainted = k.wasRefused
		} else if errno == 0 && !l.isStopping {
			k.wasRefused, k.mayBeTainted = false, false
		}
		page := checksum.Request{Off: n / pageBlocks * checksum.PageBytes, Bytes: checksum.PageBytes}
		first, end := touched(&r.Request)
		isShared := r.isOverlaid && r.sharedFirst <= n && n < r.sharedEnd
		// A request that takes a page as a whole does not read it, and so can only make a hint of all of it.
		if takesPage := isInRange && first*blockBytes <= page.Off && page.Off+checksum.PageBytes <= end*blockBytes; takesPage &&
			(errno != 0 || r.isOverlaid || r.isUpset || page.Off < r.Off || page.Off+checksum.PageBytes > r.Off+uint64(r.Bytes)) {
			l.doubt([]uint64{n})
		} else if (r.Kind == checksum.Write || r.Kind == checksum.WriteZeroes) && covers(&r.Request, n) && errno == 0 && !isShared &&
			!r.isUpset && !l.isStopping {
			l.known[n].isRight = true
			l.known[n].isUnlisted = l.known[n].isUnlisted && l.hasUnreportedLoss()
		}
	}
}

// noteStored follows a time in which the Guard has had to store all sums. The disk is flushed.
func (l *life) noteStored() {
	for _, k := range l.known {
		k.isStored = k.isRight
	}
}
