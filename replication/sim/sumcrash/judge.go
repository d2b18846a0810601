package sumcrash

import (
	"bytes"
	"maps"
	"slices"

	"github.com/urbd/urbd/replication/checksum"
)

// This file knows which blocks must have a sum, and judges the end of each request.

// indexSpacing is the distance between two indexes, in blocks.
const indexSpacing = 1 + regionBlocks/pageBlocks

func (l *life) indexOf(region uint64) *block {
	return l.disk.block(l.plan.Start/blockBytes + region*indexSpacing)
}

// blocksOf returns the blocks whose sums depend on the index or the page at off.
func (l *life) blocksOf(off uint64) []uint64 {
	if off == l.plan.LabelAt() {
		return nil
	}
	n := (off - l.plan.Start) / blockBytes
	first := n / indexSpacing * regionBlocks
	if page := n % indexSpacing; page > 0 {
		return l.usedBetween(first+(page-1)*pageBlocks, first+page*pageBlocks)
	}
	return l.usedBetween(first, first+regionBlocks)
}

func (l *life) excuse(blocks []uint64) {
	for _, n := range blocks {
		delete(l.hasSum, n)
	}
	for _, r := range l.requests {
		r.hadSums = slices.DeleteFunc(r.hadSums, func(n uint64) bool { return slices.Contains(blocks, n) })
	}
}

// excuseOpenRegions lets the Guard forget the regions that a power cut could leave without an index.
func (l *life) excuseOpenRegions() {
	isOpen := func(n uint64) bool { return !l.indexOf(n / regionBlocks).isStableIndex() }
	maps.DeleteFunc(l.hasSum, func(n uint64, _ bool) bool { return isOpen(n) })
	for _, r := range l.requests {
		r.isUpset, r.hadSums = true, slices.DeleteFunc(r.hadSums, isOpen)
	}
}

// excuseError is called before an operation is reported.
func (l *life) excuseError(f *flight) {
	if f.errno == 0 || f.Kind == checksum.FindHole {
		return
	}
	l.hadErrors = true
	if f.Kind == checksum.Flush && !f.isPastGuard {
		l.untoldFlushes++
	}
	if f.Kind == checksum.Flush || f.FUA && f.errno != errNoSpace {
		l.excuseOpenRegions()
	}
	if f.Off >= l.plan.Start {
		l.excuse(l.blocksOf(f.Off))
		for _, r := range l.requests {
			r.isUpset = true
		}
	}
}

func (l *life) noteFailedRead(f *flight) {
	for _, r := range l.requests {
		r.hasBadEdge = r.hasBadEdge || f.IsOwn && overlap(&r.Request, &f.Request)
	}
}

func (l *life) noteMisread(f *flight) {
	if f.Off >= l.plan.Start {
		l.hadErrors = true
		l.excuse(l.blocksOf(f.Off))
	}
	for _, r := range l.requests {
		r.misread = append(r.misread, f.Off/blockBytes, (f.Off+sectorBytes-1)/blockBytes)
	}
}

// noteSecondRead remembers which blocks may fail their sums now.
func (l *life) noteSecondRead(f *flight) {
	l.mayFail = l.mayFail[:0]
	for _, n := range l.usedIn(&f.Request) {
		if l.disk.block(n).isRotten() || l.hasUnreportedLoss() {
			l.mayFail = append(l.mayFail, n)
		}
	}
}

// Mismatch implements checksum.Host.
func (l *life) Mismatch(off uint64) {
	if !slices.Contains(l.mayFail, off/blockBytes) {
		failf("false alarm: block %d fails its sum", off/blockBytes)
	}
	l.Cover["a rotten block is refused"]++
	for _, r := range l.requests {
		r.hasMismatch = r.hasMismatch || overlap(&r.Request, &checksum.Request{Off: off, Bytes: blockBytes})
	}
}

func (l *life) noteStart(r *request) {
	for _, other := range l.requests {
		if overlap(&r.Request, &other.Request) {
			r.isOverlaid = r.isOverlaid || isChange(other.Kind)
			other.isOverlaid = other.isOverlaid || isChange(r.Kind)
		}
	}
	if isChange(r.Kind) {
		l.excuse(l.usedIn(&r.Request))
	}
	for _, n := range l.usedIn(&r.Request) {
		if l.hasSum[n] {
			r.hadSums = append(r.hadSums, n)
		}
	}
}

func (l *life) judge(r *request, result checksum.Result) {
	switch {
	case result.Errno == checksum.ErrnoMismatch && !r.hasMismatch:
		failf("request %d ends with a mismatch, and no block of it was named", r.ID)
	case result.Errno == checksum.ErrnoStopped && l.isStopping:
	case result.Errno == checksum.ErrnoMismatch, result.Errno == errNoHole && r.Kind == checksum.FindHole:
	case result.Errno != 0:
		if !l.hadErrors {
			failf("request %d ends with errno %d, and the disk has failed nothing", r.ID, result.Errno)
		}
	case r.Kind == checksum.Read, r.Kind == checksum.Examine, r.Kind == checksum.Learn:
		l.judgeRead(r, result)
	case r.Kind == checksum.FindHole && len(r.hadSums) > 0:
		failf("block %d has a sum, and is taken for a hole", r.hadSums[0])
	case r.Kind == checksum.Probe && len(r.hadSums) > 0 && !result.HasAny:
		failf("block %d has a sum, and a probe finds none", r.hadSums[0])
	case r.Kind == checksum.Lookup:
		l.judgeSums(r)
	case r.Kind == checksum.Write && !r.isOverlaid && !r.isUpset && !l.isStopping:
		for _, n := range l.usedIn(&r.Request) {
			if covers(&r.Request, n) {
				l.hasSum[n] = true
			}
		}
	}
}

func (l *life) judgeRead(r *request, result checksum.Result) {
	if r.isOverlaid || r.mayBeStale {
		return
	}
	mayLack := false
	for _, n := range l.usedIn(&r.Request) {
		from, end := max(n*blockBytes, r.Off), min((n+1)*blockBytes, r.Off+uint64(r.Bytes))
		l.disk.read(from, l.buffer[:end-from], false)
		isRight, isWhole := bytes.Equal(r.Mem[from-r.Off:end-r.Off], l.buffer[:end-from]), covers(&r.Request, n)
		isChecked := slices.Contains(r.hadSums, n) && (isWhole || !r.hasBadEdge)
		switch {
		case isRight && isChecked:
			l.Cover["a block with a sum is served"]++
		case isRight:
		case isChecked:
			failf("request %d serves wrong data of block %d, which has a sum", r.ID, n)
		case l.faults.rot == 0 && !slices.Contains(r.misread, n):
			failf("request %d serves wrong data of block %d, which the disk has read rightly", r.ID, n)
		}
		mayLack = mayLack || isWhole && !isChecked && !isZero(r.Mem[from-r.Off:end-r.Off])
	}
	if result.Lacks && !mayLack {
		failf("request %d says that a sum is lacking, and none may be", r.ID)
	}
	if r.Kind != checksum.Learn || r.isUpset || r.hasMismatch || l.isStopping {
		return
	}
	for _, n := range l.usedIn(&r.Request) {
		if covers(&r.Request, n) && !l.disk.block(n).isZero(false) && !result.Lacks {
			l.hasSum[n] = true
		}
	}
	if result.Lacks && !l.hadErrors && l.faults.rot == 0 {
		failf("request %d has not learnt all sums, and nothing has disturbed it", r.ID)
	}
}

// judgeSums judges the answer to a Lookup.
func (l *life) judgeSums(r *request) {
	first, _ := touched(&r.Request)
	for _, n := range l.usedIn(&r.Request) {
		switch sum := checksum.At(r.Mem, int(n-first)); {
		case sum == checksum.Unknown && slices.Contains(r.hadSums, n):
			failf("block %d has lost its sum without a cause", n)
		case sum == checksum.Unknown:
		case l.disk.sumOf(n, l.buffer[:]) != sum && !l.hasUnreportedLoss() && !r.mayBeStale:
			failf("false alarm: block %d has a sum that does not fit it", n)
		default:
			l.sumsSeen[n] = true
		}
	}
}

func (d *disk) sumOf(block uint64, buffer []byte) checksum.Sum {
	d.read(block*blockBytes, buffer, false)
	return checksum.Of(buffer)
}
