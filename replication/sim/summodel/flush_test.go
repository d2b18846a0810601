package summodel

import "slices"

// This file has the one procedure that makes writes and checksums stable. One flush is under way at a time, beside writes,
// reads and fetches. The judge counts every flush, whatever its purpose is.

type flush struct {
	purpose  purpose
	stage    flushStage      // This stage comes next.
	usesPage bool            // The checksums go to the page, and not to the log.
	covers   [maxBlocks]bool // These entries were dirty at the start.
}

type purpose uint8

const (
	forRequest purpose = iota + 1 // An application, the core or a fetch needs the flush.
	forClose
	forAttach
	forScrub // The page gets the checksums that a scrub has learnt.
	forTrust // The index gets to say that the page is trusted.
)

// flushStage is one operation of the disk. A flush first writes the records or the page, and then goes through those of the
// stages that it needs.
type flushStage uint8

const (
	flushPage flushStage = iota + 1
	writeIndex
	flushDataDisk
	flushMetaDisk
	voidLog
	writeLabel
	flushEnded
)

func (r *run) needs(s flushStage) bool {
	d := &r.daemon
	switch s {
	case flushPage: // The index must not name a stored page while the medium may have one from before the page was uniform.
		mayBeStale := d.writtenIndex.page.uniform() != noEntry || d.writtenIndex.trust == unknown
		return r.needs(writeIndex) && mayBeStale && r.shared.index.page.uniform() == noEntry && r.bug != indexBesidePage
	case writeIndex:
		return d.flush.usesPage && r.isIndexDue()
	case flushMetaDisk:
		return r.isExternal && (r.bug != skipsMetaDisk || d.flush.purpose != forRequest)
	case voidLog:
		return d.flush.usesPage && d.logged > 0 && (r.bug != pageCountsBesideRecords || d.flush.purpose != forRequest)
	case writeLabel:
		return d.flush.purpose == forClose || d.flush.purpose == forAttach
	}
	return true
}

// isIndexDue reports whether the flush writes the index. A new hash alone is no reason while the region stays open.
func (r *run) isIndexDue() bool {
	was, is := r.daemon.writtenIndex, r.shared.index
	switch {
	case r.bug == distrustsInMemory && is.trust == untrusted && r.daemon.flush.purpose != forClose:
		return false
	case r.needs(writeLabel) || was.trust != is.trust:
		return true
	case r.bug == indexMissesUniform && is.page.uniform() != noEntry:
		return false
	case r.bug == indexStaysUniform && is.page.uniform() == noEntry:
		return false
	}
	return was.page.uniform() != is.page.uniform()
}

func (r *run) startFlush() bool {
	d := &r.daemon
	isDistrustDue := r.shared.index.trust == untrusted && !d.isDistrustStable && !r.is06
	isUseful := slices.Contains(d.isDirty[:], true) || d.fetch.stage == fetchAwaitsFlush || isDistrustDue
	if !d.isRunning || d.flush.purpose != 0 || !isUseful {
		return false
	}
	r.open()
	r.say("a flush starts")
	r.beginFlush(forRequest)
	return true
}

func (r *run) beginFlush(p purpose) {
	d := &r.daemon
	r.judge.flushStarts(d.write)
	d.flush, d.isDirty = flush{purpose: p, covers: d.isDirty}, [maxBlocks]bool{}
	if d.fetch.stage == fetchAwaitsFlush {
		d.fetch.stage = fetchIsFlushing
	}
	if d.write.stage == writeAwaitsChecksum {
		d.write.stage = writeIsStoringChecksum
	}
	isStored := true
	switch {
	case p == forRequest && (r.is06 || r.bug == flushSkipsChecksums):
	case p == forAttach && r.bug == attachSkipsChecksums:
	case r.mayUseLog():
		isStored = r.writeRecords()
	default:
		d.flush.usesPage = true
		isStored = r.writePage()
	}
	if isStored || r.bug == ignoresFailedWrite {
		r.advanceFlush()
	} else {
		r.abortFlush()
	}
}

func (r *run) mayUseLog() bool {
	d, used := &r.daemon, int(r.daemon.logged)
	for _, isCovered := range d.flush.covers {
		if isCovered {
			used++
		}
	}
	mayBeLazy := d.flush.purpose == forRequest || d.flush.purpose == forClose && r.bug == closeLeavesRecords && !r.is06
	return mayBeLazy && r.records > 0 && used <= r.records && d.writtenIndex.trust == r.shared.index.trust
}

// writeRecords reports whether all records were written. A failed write leaves a gap in the log.
func (r *run) writeRecords() bool {
	d := &r.daemon
	for b, isCovered := range d.flush.covers {
		if !isCovered {
			continue
		}
		n := d.logged
		d.logged++
		hasFailed := r.fails()
		if !hasFailed || r.either() {
			r.say("record %d gets %v for block %d", n, d.entries[b], b)
			r.disk.log[n].write(record{uint8(b), d.entries[b]})
		}
		if hasFailed {
			r.say("the write of record %d fails", n)
			return false
		}
	}
	return true
}

// writePage reports whether the page was written. A uniform page needs no write.
func (r *run) writePage() bool {
	entries := r.daemon.entries
	r.shared.index.page = entries
	if entries.uniform() != noEntry {
		return true
	}
	hasFailed := r.fails()
	for b := range r.blocks {
		if !hasFailed || r.either() {
			r.say("the page gets %v for block %d", entries[b], b)
			r.disk.page[b].write(entries[b])
		}
	}
	if hasFailed {
		r.say("the write of the page fails")
		r.distrustAfterFailure()
	}
	return !hasFailed
}

func (r *run) continueFlush() bool {
	f := &r.daemon.flush
	isDone := true
	switch f.stage {
	case flushPage, flushMetaDisk:
		isDone = r.flushDisk(!r.isExternal, true)
	case writeIndex:
		isDone = r.writeIndex()
	case flushDataDisk:
		isDone = r.flushDisk(true, !r.isExternal)
	case voidLog:
		r.voidLog()
	case writeLabel:
		r.writeLabel()
	default:
		return false
	}
	if isDone {
		r.advanceFlush()
	} else {
		r.abortFlush()
	}
	return true
}

func (r *run) advanceFlush() {
	f := &r.daemon.flush
	if r.bug == voidsBeforePageIsStable && r.needs(voidLog) {
		r.voidLog()
	}
	f.stage++
	for !r.needs(f.stage) {
		f.stage++
	}
	if f.stage == flushEnded {
		r.endFlush()
	}
}

// writeIndex reports whether the index was written.
func (r *run) writeIndex() bool {
	x := r.shared.index
	if x.trust == unconfirmed && r.daemon.flush.purpose == forClose && r.bug == closeForgetsPowerCut {
		x.trust = trusted
	}
	hasFailed := r.fails()
	if !hasFailed || r.either() {
		if r.isNarrating {
			r.say("the index is written as %v", x)
		}
		r.disk.index.write(x)
	}
	r.daemon.writtenIndex = x
	if hasFailed {
		r.say("the write of the index fails")
		r.distrustAfterFailure()
	}
	return !hasFailed
}

// flushDisk flushes the disk that has the data, the meta data or both, and reports whether that has succeeded. A failed
// flush may drop the cache, and the daemon may crash before it hears of the failure.
func (r *run) flushDisk(hasData, hasMeta bool) bool {
	d := &r.daemon
	isWriting := d.write.isAtDisk(int(d.write.block)) || d.fetch.stage == replacing
	hasFailed := !isWriting && r.fails()
	if !hasFailed {
		if hasData {
			r.say("the disk is flushed")
			r.disk.flushData()
		} else {
			r.say("the meta disk is flushed")
		}
		if hasMeta {
			r.disk.flushMeta()
		}
		return true
	}
	r.say("the disk fails the flush")
	dropsCache := r.either()
	if dropsCache && hasData {
		r.dropData()
		r.judge.cacheMayBeLost()
	}
	if dropsCache && hasMeta {
		r.dropMeta()
	}
	r.judge.distrust()
	switch {
	case r.used.daemonCrashes < r.daemonCrashes && r.either():
		r.crashDaemon()
	case r.bug != failedFlushKeepsTrust:
		r.distrustAfterFailure()
	}
	return false
}

func (r *run) distrustAfterFailure() {
	r.judge.distrust()
	r.shared.index.trust, r.daemon.writtenIndex = untrusted, index{trust: unknown}
}

// voidLog stands for a durable write of the label, which gets a new number for the records that count.
func (r *run) voidLog() {
	r.say("the records are voided")
	r.disk.log, r.daemon.logged = [maxRecords]sector[record]{}, 0
}

func (r *run) endFlush() {
	d := &r.daemon
	r.say("the flush counts")
	r.judge.flushCounts()
	for b := range r.blocks {
		if !d.isDirty[b] && !d.write.isAtDisk(b) || r.bug == flushDropsLaterNotes {
			r.shared.notes[b] = noEntry
		}
	}
	if d.fetch.stage == fetchIsFlushing {
		d.fetch = fetch{}
	}
	if d.write.stage == writeIsStoringChecksum {
		d.write = write{}
	}
	d.isDistrustStable = d.writtenIndex.trust == untrusted || r.bug == distrustsInMemory
	purpose := d.flush.purpose
	d.flush = flush{}
	switch {
	case purpose == forScrub:
		r.trustPage()
	case purpose == forTrust && !r.is06 && !r.disk.hasDamage():
		r.judge.scrubEnds()
	}
}

// abortFlush leaves all that the flush should have stored to the next one. A failed attach is tried again from its start.
func (r *run) abortFlush() {
	d := &r.daemon
	r.judge.flushEnds()
	if d.flush.purpose == forAttach {
		r.stopDaemon()
		return
	}
	for b, isCovered := range d.flush.covers {
		d.isDirty[b] = d.isDirty[b] || isCovered
	}
	if d.fetch.stage == fetchIsFlushing {
		d.fetch.stage = fetchAwaitsFlush
	}
	if d.write.stage == writeIsStoringChecksum {
		d.write.stage = writeAwaitsChecksum
	}
	d.flush = flush{}
}
