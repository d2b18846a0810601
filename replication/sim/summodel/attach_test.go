package summodel

// This file has the attach, which decides how far the stored checksums count, and the clean detach.

// detach follows the close of the region. It matters only where another release may come next.
func (r *run) detach() bool {
	if !r.isIdle() || r.disk.isOpen || r.used.switches == r.switches {
		return false
	}
	r.say("the disk is detached")
	r.shared = shared{}
	r.stopDaemon()
	return true
}

// stopDaemon leaves the shared memory, if the label has its number.
func (r *run) stopDaemon() {
	r.daemon = daemon{}
	if !r.shared.isValid {
		r.shared = shared{}
	}
}

func (r *run) attach() bool {
	if r.daemon.isRunning {
		return false
	}
	if r.used.switches < r.switches && r.either() {
		r.switchRelease()
	}
	if r.is06 {
		r.attach06()
		return true
	}
	d, x := &r.daemon, r.inheritIndex()
	*d = daemon{isRunning: true, entries: r.loadPage(x)}
	isLogWhole := r.replayLog()
	if !isLogWhole && r.disk.isOpen {
		x.trust = untrusted
	}
	r.applyNotes()
	r.shared.index = x
	r.say("an attach finds the page %v", x.trust)
	if !r.disk.isOpen && x == r.disk.index.read() && d.entries == x.page {
		if d.logged > 0 {
			r.voidLog()
		}
		d.writtenIndex, d.isDistrustStable = x, x.trust == untrusted
		r.endAttach()
		return true
	}
	r.open()
	d.writtenIndex.trust = unknown
	r.beginFlush(forAttach)
	return true
}

// endAttach writes the label and the mark. Until then, a crash leaves the next attach the same reasons to doubt the page.
func (r *run) endAttach() {
	r.say("the attach ends")
	r.disk.isThisBoot, r.disk.hasMark, r.shared.isValid = true, true, true
}

// inheritIndex returns the index that counts, with the state that the page has from now on.
func (r *run) inheritIndex() index {
	x := r.disk.index.read()
	isOf06 := !r.disk.hasMark && r.bug != ignoresMark
	switch {
	case x.trust == unknown && r.bug == tornIndexCounts:
		x.trust = unconfirmed
	case x.trust == unknown:
		x.trust = untrusted
	case isOf06 && (r.disk.isOpen || x.trust == unconfirmed && r.bug != unconfirmedOutlasts06):
		x.trust = untrusted
	case !r.disk.isOpen:
		x = r.checkHash(x)
	case !r.disk.isThisBoot: // The power was cut. Flushes have stored the page without its hash, so the hash says nothing.
		x.trust = max(x.trust, unconfirmed)
	case !r.shared.isValid && r.bug == lostMemoryIsPowerCut:
		x.trust = max(x.trust, unconfirmed)
	case !r.shared.isValid:
		x.trust = untrusted
	case r.bug == hashDiesWithDaemon:
		x.trust = r.shared.index.trust
	default:
		x = r.checkHash(r.shared.index)
	}
	return x
}

func (r *run) checkHash(x index) index {
	if r.loadPage(x) != x.page && r.bug != skipsPageHash {
		x.trust = untrusted
	}
	return x
}

func (r *run) loadPage(x index) page {
	if x.page.uniform() != noEntry {
		return x.page
	}
	return r.disk.readPage()
}

// replayLog applies the records in their order, and reports whether none is damaged. The records that 0.6 has left lying do
// not count, but they are voided like the others.
func (r *run) replayLog() (isWhole bool) {
	d := &r.daemon
	isWhole = true
	counts := r.disk.hasMark || r.bug == replaysAfter06
	for n := range r.records {
		rec := r.disk.log[n].read()
		if rec.entry != noEntry {
			d.logged = uint8(n + 1)
		}
		switch {
		case !counts:
		case rec.entry == noEntry:
			counts = r.bug != replayStopsAtGap
		case rec.entry == garbage:
			isWhole = r.bug == replaySkipsDamage
		default:
			d.entries[rec.block] = rec.entry
		}
	}
	return isWhole
}

// applyNotes reads each block that has a note. Its write may not have ended, or the disk may have dropped it in a flush
// whose failure nobody saw. So a note that does not match leaves the block without a checksum.
func (r *run) applyNotes() {
	for b, note := range r.shared.notes {
		switch {
		case note == noEntry || r.bug == notesDieWithDaemon:
		case note < checksumBit || note.content() == r.disk.block(b) || r.bug == trustsNotes:
			r.daemon.entries[b] = note
		default:
			r.daemon.entries[b] = noChecksum
		}
	}
}

// switchRelease changes between 0.6 and the new release. A disk that 0.6 has closed keeps its trusted checksums.
func (r *run) switchRelease() {
	r.used.switches++
	r.is06, r.shared = !r.is06, shared{}
	r.judge.distrust()
	x := r.checkHash(r.disk.index.read())
	if !r.is06 && !r.disk.isOpen && x.trust == trusted {
		r.judge.trustAsStored(x.page)
	}
	for b, sectors := range r.disk.data { // 0.6 serves without a flush, so an interrupted replacement is an unflushed write.
		if r.is06 && sectors[0].last+sectors[1].last > 0 {
			r.judge.blocks[b].isUnflushed = true
		}
	}
}

// attach06 is an outline of release 0.6. It knows no log and no notes, and calls each page a hint that is not trusted. It
// writes the superblock at each attach, but the label only when a region opens or closes.
func (r *run) attach06() {
	x := r.checkHash(r.disk.index.read())
	switch {
	case r.disk.isOpen:
		x.trust = untrusted
	case x.trust == unconfirmed && r.bug == unconfirmedIsNoHint:
		x.trust = trusted
	case x.trust != trusted:
		x.trust = untrusted
	}
	r.say("0.6 attaches, and finds the page %v", x.trust)
	r.daemon = daemon{isRunning: true, entries: r.loadPage(x), writtenIndex: index{trust: unknown}}
	r.shared.index = x
	r.disk.hasMark = r.disk.hasMark && r.bug == markInLabel
}
