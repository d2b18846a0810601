package summodel

// This file has the judge. It follows what a plain disk with a volatile cache may contain, and keeps its own list of the
// blocks whose corruption may get out. The daemon never reads the judge's state.

// violation is a broken property.
type violation string

const (
	lostWrite  violation = "a write is lost or undone"
	failedRead violation = "a read fails on a good block"
	leak       violation = "corruption gets out"
	falseAlarm violation = "a good block raises an alarm"
)

// exception is one of the three cases in which corruption may get out.
type exception uint8

const (
	noException exception = iota
	unflushedAtCrash
	noCopyInReach
	noTrustedChecksum
)

// possible has, for each sector of a block, a bit for each version that the sector may have.
type possible [2]uint8

func only(c content) possible { return possible{1 << c.sector(0), 1 << c.sector(1)} }

// truth is what the judge knows of one block.
type truth struct {
	now        possible // A read may return this.
	afterCut   possible // A read may return this after a power cut.
	afterFlush possible // This becomes afterCut when the flush under way counts.

	isUnflushed bool // No flush has covered the last write.
	isUncovered bool // The flush under way does not cover the last write.
	exception   exception
}

type judge struct {
	blocks [maxBlocks]truth

	isFlushing   bool
	wasOpenAtCut bool // The region was open at a power cut, and no scrub has confirmed the page since.
	mayDistrust  bool // One of the design's reasons for an untrusted page has occurred, and no scrub has followed.
	isScrubbing  bool // A scrub has begun since the last such reason.
}

func (j *judge) writeStarts(b int, w write) {
	t := &j.blocks[b]
	for n := range w.kind.sectors() {
		t.now[n] |= 1 << w.version
		t.afterCut[n] |= 1 << w.version
		if j.isFlushing {
			t.afterFlush[n] |= 1 << w.version
		}
	}
	t.isUnflushed, t.isUncovered = true, j.isFlushing
}

func (j *judge) writeEnds(b int, w write) {
	t := &j.blocks[b]
	for n := range w.kind.sectors() {
		t.now[n] = 1 << w.version
	}
	switch {
	case j.mayDistrust || w.kind == discard || w.kind == uncheckedWrite:
		t.exception = noTrustedChecksum
	case w.kind != partialWrite:
		t.exception = noException
	}
}

// flushStarts takes the write under way, which the flush does not cover.
func (j *judge) flushStarts(w write) {
	j.isFlushing = true
	for b := range j.blocks {
		t := &j.blocks[b]
		t.afterFlush, t.isUncovered = t.now, w.isAtDisk(b)
	}
}

func (j *judge) flushCounts() {
	for b := range j.blocks {
		t := &j.blocks[b]
		t.afterCut, t.isUnflushed = t.afterFlush, t.isUncovered
		if !t.isUnflushed {
			t.afterCut = t.now
		}
	}
	j.flushEnds()
}

func (j *judge) flushEnds() {
	j.isFlushing = false
	for b := range j.blocks {
		j.blocks[b].afterFlush, j.blocks[b].isUncovered = possible{}, false
	}
}

// cacheMayBeLost follows a power cut or a failed flush.
func (j *judge) cacheMayBeLost() {
	for b := range j.blocks {
		j.blocks[b].now = j.blocks[b].afterCut
	}
}

func (j *judge) crash() {
	j.flushEnds()
	j.isScrubbing = false
	for b := range j.blocks {
		t := &j.blocks[b]
		if t.isUnflushed && t.exception == noException {
			t.exception = unflushedAtCrash
		}
	}
}

func (j *judge) powerCut(isOpen bool) {
	j.crash()
	j.cacheMayBeLost()
	j.wasOpenAtCut = j.wasOpenAtCut || isOpen
	for b := range j.blocks {
		j.blocks[b].isUnflushed = false
	}
}

func (j *judge) forgetPowerCuts() {
	for b := range j.blocks {
		j.blocks[b].afterCut, j.blocks[b].afterFlush = possible{}, possible{}
	}
}

// distrust follows each event for which the design lets a page become untrusted.
func (j *judge) distrust() {
	j.mayDistrust, j.isScrubbing = true, false
	for b := range j.blocks {
		j.blocks[b].exception = noTrustedChecksum
	}
}

// trustAsStored follows an upgrade, which must not cost any checksum that 0.6 was sure of.
func (j *judge) trustAsStored(p page) {
	j.mayDistrust = false
	for b, e := range p {
		if e&checksumBit != 0 && !e.content().isCorrupt() {
			j.blocks[b].exception = noException
		}
	}
}

func (j *judge) scrubEnds() {
	if j.isScrubbing {
		j.mayDistrust, j.wasOpenAtCut, j.isScrubbing = false, false, false
	}
}

// rightCopy returns the newest content that a good peer may have.
func (j *judge) rightCopy(b int) content {
	var newest [2]version
	for n, versions := range j.blocks[b].now {
		for v := range junk {
			if versions>>v&1 != 0 {
				newest[n] = v
			}
		}
	}
	return contentOf(newest[0], newest[1])
}

// noCopyHelps follows a fetch in which no peer has sent the right copy of a corrupt block.
func (j *judge) noCopyHelps(b int) {
	if j.wasOpenAtCut && j.blocks[b].exception == noException {
		j.blocks[b].exception = noCopyInReach
	}
}

// served judges a block that goes to an application, a resync, a backup or a scrub. What was seen must not change later,
// unless a write was unflushed.
func (r *run) served(b int, hasMatched bool) {
	t, c := &r.judge.blocks[b], r.disk.block(b)
	for n := range 2 {
		v := c.sector(n)
		switch {
		case v == junk && (t.exception == noException || t.exception == r.forbidden):
			r.violation = leak
		case v == junk:
		case t.now[n]>>v&1 == 0:
			r.violation = lostWrite
		case t.isUnflushed:
			t.now[n] = 1 << v
		default:
			t.now[n], t.afterCut[n] = 1<<v, 1<<v
		}
	}
	hasStableChecksum := hasMatched && !r.judge.mayDistrust && !r.judge.isScrubbing
	if hasStableChecksum && !c.isCorrupt() {
		t.exception = noException
	}
}

func (r *run) readFailed(b int) {
	if !r.disk.block(b).isCorrupt() {
		r.violation = failedRead
	}
}

func (r *run) alarmRaised(b int) {
	if !r.disk.block(b).isCorrupt() {
		r.violation = falseAlarm
	}
}
