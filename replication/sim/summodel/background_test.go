package summodel

import "slices"

// This file has the background work: the region opens and closes, the page enters and leaves the cache, and a scrub makes
// the page trusted again.

// open precedes each change of the region.
func (r *run) open() {
	if !r.disk.isOpen {
		r.say("the region opens")
		r.setOpen(true)
	}
}

func (r *run) setOpen(isOpen bool) {
	r.disk.isOpen = isOpen
	if r.is06 && r.bug == markInLabel {
		r.disk.hasMark = false
	}
}

// openForNeighbor stands for a write to another page of the region.
func (r *run) openForNeighbor() bool {
	if !r.isServing() || r.disk.isOpen {
		return false
	}
	r.open()
	return true
}

func (r *run) startClose() bool {
	if !r.isIdle() || !r.disk.isOpen {
		return false
	}
	r.say("the region begins to close")
	r.beginFlush(forClose)
	return true
}

// writeLabel ends an attach or a close. The region stays open if anything has changed since the close began.
func (r *run) writeLabel() {
	d := &r.daemon
	switch {
	case d.flush.purpose == forAttach:
		r.endAttach()
	case d.write == write{} && d.fetch == fetch{} && !slices.Contains(d.isDirty[:], true):
		r.say("the region closes")
		r.setOpen(false)
	}
}

// storePageLazily writes the page without a flush. Its entries stay dirty, because the log may have older records.
func (r *run) storePageLazily() bool {
	d := &r.daemon
	if !d.isRunning || d.flush.purpose != 0 || !r.disk.isOpen || d.entries == r.shared.index.page {
		return false
	}
	r.say("the page is stored in the background")
	r.writePage()
	return true
}

// reloadPage reads a page again that has left the cache. That changes something only if the disk has another page.
func (r *run) reloadPage() bool {
	d, x := &r.daemon, &r.shared.index
	isStored := d.entries == x.page && x.page.uniform() == noEntry && !slices.Contains(d.isDirty[:], true)
	if !r.isIdle() || !isStored || r.disk.readPage() == x.page {
		return false
	}
	d.entries = r.disk.readPage()
	if r.bug != skipsPageHash {
		x.trust = untrusted
	}
	r.say("the page is read again, and is %v", x.trust)
	return true
}

// startScrub follows a read of the whole page in which all disks were equal. The blocks that lack a checksum get one.
func (r *run) startScrub() bool {
	d := &r.daemon
	if !r.isIdle() || r.shared.index.trust == trusted && !slices.Contains(d.entries[:], noChecksum) {
		return false
	}
	for b := range r.blocks {
		if r.verdict(b) != matches && r.verdict(b) != unchecked {
			return false
		}
	}
	r.open()
	for b := range r.blocks {
		r.say("a scrub finds %v in block %d", r.disk.block(b), b)
		r.served(b, false)
		d.entries[b], d.isDirty[b] = checksumOf(r.disk.block(b)), true
	}
	r.judge.isScrubbing = true
	if r.bug == trustsBeforePageIsStable {
		r.trustPage()
	} else {
		r.beginFlush(forScrub)
	}
	return true
}

// trustPage follows the flush that has made the page of a scrub stable.
func (r *run) trustPage() {
	r.say("the page becomes trusted")
	r.shared.index.trust, r.daemon.isDistrustStable = trusted, false
	r.beginFlush(forTrust)
}
