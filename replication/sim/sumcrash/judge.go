package sumcrash

import (
	"bytes"
	"slices"

	"github.com/urbd/urbd/replication/checksum"
)

// This file judges the end of each request.

// Mismatch implements checksum.Host.
func (l *life) Mismatch(off uint64) {
	if !slices.Contains(l.mayFail, off/blockBytes) {
		failf("false alarm: block %d fails its sum", off/blockBytes)
	}
	l.Cover["a corrupt block is refused"]++
	for _, r := range l.requests {
		r.hasMismatch = r.hasMismatch || overlap(&r.Request, &checksum.Request{Off: off, Bytes: blockBytes})
	}
}

func (l *life) judge(r *request, result checksum.Result) {
	if isChange(r.Kind) {
		l.noteChange(r, result.Errno)
	}
	hasData := func(n uint64) bool { return !l.disk.block(n).isZero(false) }
	switch {
	case result.Errno == checksum.ErrnoMismatch && r.Kind == checksum.BackfillPage:
		if !r.wasCorrupt && len(r.misread) == 0 && !r.mayBeStale {
			failf("false alarm: request %d finds a corrupt block", r.ID)
		}
	case result.Errno == checksum.ErrnoMismatch && !r.hasMismatch:
		failf("request %d ends with a mismatch, and no block of it was named", r.ID)
	case result.Errno == checksum.ErrnoStopped && l.isStopping:
	case result.Errno == checksum.ErrnoMismatch, result.Errno == errNoHole && r.Kind == checksum.FindHole:
	case result.Errno != 0:
		if !l.hadErrors {
			failf("request %d ends with errno %d, and the disk has failed nothing", r.ID, result.Errno)
		}
	case r.Kind == checksum.Read, r.Kind == checksum.Examine, r.Kind == checksum.Backfill:
		l.judgeRead(r, result)
	case r.Kind == checksum.Vouch:
		l.judgeOpinion(r, result.Opinion)
	case r.Kind == checksum.BackfillPage:
		l.judgeLesson(r, result)
	case r.Kind == checksum.FindHole && slices.ContainsFunc(r.hadSums, hasData):
		failf("one of the blocks %d has a sum of data, and is taken for a hole", r.hadSums)
	case r.Kind == checksum.Probe && slices.ContainsFunc(r.hadSums, hasData) && !result.HasAny:
		failf("one of the blocks %d has a sum of data, and a probe finds none", r.hadSums)
	case r.Kind == checksum.Lookup:
		l.judgeSums(r)
	}
	for _, n := range l.usedIn(&l.told) {
		l.known[n].isTold, l.known[n].hasParted = true, true
	}
	l.told = checksum.Request{}
}

// served returns what a read has brought of a block, and reports whether that is what was written.
func (l *life) served(r *request, n uint64) (data []byte, isRight bool) {
	from, end := max(n*blockBytes, r.Off), min((n+1)*blockBytes, r.Off+uint64(r.Bytes))
	l.disk.read(from, l.buffer[:end-from], false)
	data = r.Mem[from-r.Off : end-r.Off]
	return data, bytes.Equal(data, l.buffer[:end-from])
}

func (l *life) judgeRead(r *request, result checksum.Result) {
	if r.mayBeStale || r.isOverlaid && r.sharedEnd == 0 {
		return
	}
	mayLack := r.isOverlaid || r.Bytes > placeBlocks*blockBytes
	for _, n := range l.usedIn(&r.Request) {
		if r.isOverlaid && r.sharedFirst <= n && n < r.sharedEnd {
			continue
		}
		data, isRight := l.served(r, n)
		isWhole, hadHint := covers(&r.Request, n), slices.Contains(r.hadHints, n)
		isChecked := (isWhole || !r.hasBadEdge) && !l.isStopping
		hasSum := isChecked && slices.Contains(r.hadSums, n)
		isDoubted := isChecked && (hadHint || !isZero(data))
		switch {
		case isRight && hasSum:
			l.Cover["a block with a sum is served"]++
		case isRight && hadHint:
			l.Cover["a block with a hint is served"]++
		case isRight:
		case hasSum:
			failf("request %d serves wrong data of block %d, which has a sum", r.ID, n)
		case l.faults.corruption == 0 && !slices.Contains(r.misread, n) && !r.isOverlaid:
			failf("request %d serves wrong data of block %d, which the disk has read rightly", r.ID, n)
		case !isDoubted || r.isOverlaid:
		case r.Kind != checksum.Read:
			if isWhole && !result.Lacks {
				failf("request %d has wrong data of block %d, and no doubt", r.ID, n)
			}
		case !r.isUpset && l.isHelped(n, hadHint):
			failf("request %d serves wrong data of block %d, and a peer has a better copy", r.ID, n)
		case !covers(&l.told, n):
			failf("request %d serves wrong data of block %d, and does not tell of its doubt", r.ID, n)
		}
		mayLack = mayLack || isWhole && (!hadHint || !isRight)
	}
	if result.Lacks && !mayLack {
		failf("request %d says that a sum is lacking, and none may be", r.ID)
	}
	if r.Kind != checksum.Backfill || r.isOverlaid || r.isUpset || r.hasMismatch || l.isStopping {
		return
	}
	for _, n := range l.usedIn(&r.Request) {
		if covers(&r.Request, n) && !l.disk.block(n).isZero(false) && !result.Lacks {
			l.known[n].isRight = true
		}
	}
	if result.Lacks && !l.hadErrors && l.faults.corruption == 0 {
		failf("request %d has not learnt all sums, and nothing has disturbed it", r.ID)
	}
}

func (l *life) judgeOpinion(r *request, o checksum.Opinion) {
	if r.isOverlaid || r.mayBeStale || l.isStopping {
		return
	}
	for _, n := range l.usedIn(&r.Request) {
		data, isRight := l.served(r, n)
		bit := uint64(1) << (n - r.Off/blockBytes)
		switch isVouched, isCorrupt := o.Vouched&bit != 0, o.Corrupt&bit != 0; {
		case isRight && isCorrupt && !l.known[n].mayBeTainted, !isRight && isVouched && !isZero(data):
			failf("request %d has the wrong opinion of block %d", r.ID, n)
		case isRight && !isVouched && slices.Contains(r.hadHints, n), !isRight && !isCorrupt && slices.Contains(r.hadSums, n):
			failf("request %d has no opinion of block %d", r.ID, n)
		}
	}
}

// judgeLesson judges a Relearn. When nothing is left, each block with data has a sure sum.
func (l *life) judgeLesson(r *request, result checksum.Result) {
	used := l.usedIn(&r.Request)
	if result.IsDisputed {
		l.Cover["a block is disputed"]++
		if !r.wasCorrupt && len(r.misread) == 0 && !r.mayBeStale && !slices.ContainsFunc(used, func(n uint64) bool { return l.known[n].mayBeDisputed }) {
			failf("request %d finds a dispute, and all copies are equal", r.ID)
		}
	}
	if result.Lacks || r.isOverlaid || r.isUpset || r.mayBeStale {
		return
	}
	l.Cover["a page is learnt"]++
	delete(l.mayBeHinted, r.Off/checksum.PageBytes)
	for _, n := range used {
		if k := l.known[n]; !k.isUnlisted && !k.mayBeTainted && !l.disk.block(n).isZero(false) {
			k.isRight = true
		}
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
		case l.disk.sumOf(n, l.buffer[:]) != sum && !l.hasUnreportedLoss() && !r.mayBeStale && !l.known[n].mayBeTainted:
			failf("false alarm: block %d has a sum that does not fit it", n)
		default:
			l.sumsSeen[n] = sum
		}
	}
}

func (d *disk) sumOf(block uint64, buffer []byte) checksum.Sum {
	d.read(block*blockBytes, buffer, false)
	return checksum.Of(buffer)
}
