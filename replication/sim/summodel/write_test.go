package summodel

// This file has the writes of applications and resyncs. One write is under way at a time.

type writeKind uint8

const (
	wholeWrite     writeKind = iota
	partialWrite             // This writes only the first sector.
	uncheckedWrite           // A resync's source had no checksum for the block, so the target stores none.
	writeZeroes
	discard
)

func (k writeKind) String() string {
	return [...]string{"write", "partial write", "write without a checksum", "write-zeroes", "discard"}[k]
}

func (k writeKind) sectors() int {
	if k == partialWrite {
		return 1
	}
	return 2
}

type write struct {
	stage   writeStage
	kind    writeKind
	block   uint8
	version version
	entry   entry // The block gets this entry when the write ends.
}

type writeStage uint8

const (
	started writeStage = iota + 1
	firstSectorWritten
	writeAwaitsChecksum // A disk without a cache answers a write only when its checksum is stable.
	writeIsStoringChecksum
)

func (w write) isAtDisk(b int) bool {
	return (w.stage == started || w.stage == firstSectorWritten) && int(w.block) == b
}

func (r *run) startWrite() bool {
	d := &r.daemon
	if !r.isServing() || d.write.stage != 0 || r.used.writes == r.writes {
		return false
	}
	b := r.choose(r.blocks)
	w := write{stage: started, block: uint8(b), version: version(r.used.writes + 1)}
	if len(r.kinds) > 0 {
		w.kind = r.kinds[r.choose(len(r.kinds))]
	}
	if w.kind == writeZeroes || w.kind == discard {
		w.version = zeroes
	}
	w.entry = r.entryAfter(b, w)
	if w.entry == noEntry || d.fetch.isFor(b) && d.fetch.stage != asking {
		return false
	}
	r.open()
	r.say("a %v of block %d starts, with %v", w.kind, b, w.version)
	if d.fetch.isFor(b) && r.bug != writeKeepsFetch {
		r.say("it cancels the fetch")
		d.fetch = fetch{}
	}
	if r.bug != notesAfterWrite {
		r.shared.notes[b] = w.entry
	}
	r.used.writes++
	d.write = w
	r.judge.writeStarts(b, w)
	return true
}

// entryAfter returns the entry that a write leaves, or noEntry if the write has to wait.
func (r *run) entryAfter(b int, w write) entry {
	switch {
	case w.kind == partialWrite:
		return r.entryAfterPart(b, contentOf(w.version, r.disk.block(b).sector(1)))
	case r.bug == keepsOldChecksum && (w.kind == discard || w.kind == uncheckedWrite):
		return r.daemon.entries[b]
	case w.kind == discard:
		return discarded
	case w.kind == uncheckedWrite:
		return noChecksum
	}
	return checksumOf(contentOf(w.version, w.version))
}

// entryAfterPart checks the old block. A suspect block has to be replaced or adopted first, as for a read.
func (r *run) entryAfterPart(b int, merged content) entry {
	v := r.verdict(b)
	switch {
	case v == matches || r.bug == partSkipsCheck:
		return checksumOf(merged)
	case v == unchecked || v == suspect && r.bug == partSkipsFetch:
		return noChecksum
	case v == corrupt && (r.bug == fixedTaintFailsReads || r.bug == fixedTaintIsAdopted):
		return fixedTaint
	case v == corrupt:
		return taintOf(merged)
	}
	return noEntry
}

func (r *run) continueWrite() bool {
	w := &r.daemon.write
	b := int(w.block)
	if !w.isAtDisk(b) {
		return false
	}
	if w.stage == started && w.kind.sectors() == 2 {
		r.say("the first sector is written")
		r.disk.data[b][0].write(w.version)
		w.stage = firstSectorWritten
		return true
	}
	r.say("the %v ends", w.kind)
	r.disk.data[b][w.kind.sectors()-1].write(w.version)
	r.daemon.entries[b], r.daemon.isDirty[b], r.shared.notes[b] = w.entry, true, w.entry
	r.judge.writeEnds(b, *w)
	*w = write{}
	switch {
	case r.hasNoCache && r.bug == answersBeforeChecksum:
		r.judge.flushStarts(*w)
		r.judge.flushCounts()
	case r.hasNoCache:
		w.stage = writeAwaitsChecksum
	}
	return true
}
