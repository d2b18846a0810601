package checksum

// This file closes regions, in batches that share a flush. A change takes its region out of the batch and does not wait,
// unless the index is being written already.

const (
	// A round closes the regions that nothing has changed since the round before. So a region stays open for 30 to 60
	// seconds after its last write.
	roundEvery = 30e9

	// At leisure the closer leaves the disk three quarters of the time. In a hurry somebody waits for it.
	pausePerWork                 = 3
	batchAtLeisure, batchInHurry = 4, 256
	depthAtLeisure, depthInHurry = 4, 64
)

type closingStep uint8

const (
	noBatch closingStep = iota
	writingPages
	awaitingFlush
	writingIndexes
)

type closer struct {
	open  []*region
	due   []*region
	batch []*region
	step  closingStep
	next  int // The next page of the batch that is to be written, counted across its regions.
	flush IO

	indexes   int // How many are being written.
	isHurried bool
	isRedone  bool // Settle has met the batch under way. Its regions that stay open get another turn.
	settled   []func()

	roundAt, begunAt, pauseUntil int64
}

func (g *Guard) noteOpen(r *region) {
	r.openAt, r.wasOpened = len(g.open), true
	g.open = append(g.open, r)
	g.planRound()
}

func (g *Guard) noteNotOpen(r *region) {
	last := g.open[len(g.open)-1]
	g.open[r.openAt], last.openAt = last, r.openAt
	g.open = g.open[:len(g.open)-1]
}

func (g *Guard) planRound() {
	if g.roundAt == 0 && (len(g.open) > 0 || g.held > LeastBlocks) {
		g.roundAt = g.host.Now() + roundEvery
	}
}

// NextTimer returns the time at which Tick is due, or 0.
func (g *Guard) NextTimer() int64 {
	if g.isStopped {
		return 0
	}
	next := earlier(g.roundAt, g.shedAt)
	if g.step == noBatch && len(g.due) > 0 {
		return earlier(next, max(g.pauseUntil, 1))
	}
	return next
}

// earlier returns the first of two times. 0 stands for never.
func earlier(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// Tick closes idle regions, and gives back memory that others need. It is not called from within the Host's methods.
func (g *Guard) Tick() {
	if g.isStopped {
		return
	}
	g.isBusy, g.isDue = true, true
	if g.roundAt != 0 && g.roundAt <= g.host.Now() {
		for _, r := range g.open {
			if r.isIdle {
				g.list(r)
			}
			r.isIdle = true
		}
		g.roundAt = 0
		g.planRound()
	}
	g.shed()
	g.catchUp()
}

// Settle writes the pages of all regions that are open now, closes those that nothing changes meanwhile, and calls then.
func (g *Guard) Settle(then func()) {
	for _, r := range g.open {
		g.list(r)
	}
	g.isHurried, g.isRedone, g.settled = true, g.step != noBatch, append(g.settled, then)
	g.wake()
}

// closeSoon closes a region whose memory is needed.
func (g *Guard) closeSoon(r *region) {
	if !r.isListed {
		g.list(r)
		g.isDue = true
	}
	g.isHurried = true
}

func (g *Guard) list(r *region) {
	if !r.isListed {
		r.isListed = true
		g.due = append(g.due, r)
	}
}

// closeRegions takes the batch as far as it can go, and begins the next one.
func (g *Guard) closeRegions() {
	if g.step == writingIndexes && g.indexes == 0 {
		g.endBatch()
	}
	if g.step == noBatch && len(g.due) > 0 && !g.isStopped && (g.isHurried || g.pauseUntil <= g.host.Now()) {
		g.beginBatch()
	}
	if g.step == writingPages && !g.isStopped && g.writePages() {
		g.step = awaitingFlush
		g.flush = IO{Kind: Flush, job: flushing}
		g.issueOwn(&g.flush)
	}
	if g.isStopped || g.step == noBatch && len(g.due) == 0 {
		settled := g.settled
		g.isHurried, g.settled = false, nil
		for _, then := range settled {
			then()
		}
	}
}

func (g *Guard) beginBatch() {
	size := batchAtLeisure
	if g.isHurried {
		size = batchInHurry
	}
	size = min(size, len(g.due))
	g.batch, g.due = append(g.batch[:0], g.due[:size]...), g.due[size:]
	for _, r := range g.batch {
		r.isClosing = r.changers == 0 && (r.isIdle || g.isHurried)
	}
	g.step, g.next, g.begunAt = writingPages, 0, g.host.Now()
}

// writePages writes each dirty page of the batch once, and reports whether the closing regions have all theirs on the disk.
func (g *Guard) writePages() bool {
	depth := depthAtLeisure
	if g.isHurried {
		depth = depthInHurry
	}
	for ; g.next < len(g.batch)*regionPages; g.next++ {
		r := g.batch[g.next/regionPages]
		if p := r.pages[g.next%regionPages]; p != nil && p.isDirty && (r.isClosing || g.isHurried) {
			if p.isWriting || g.pagesWriting >= depth {
				return false
			}
			g.writePage(p)
		}
	}
	for _, r := range g.batch {
		if r.isClosing && r.writing > 0 {
			return false
		}
	}
	return true
}

// flushed writes the indexes of the regions whose data and pages are stable now. An index need not be stable itself.
func (g *Guard) flushed(errno int32) {
	g.step = writingIndexes
	if errno != 0 {
		g.forgetOpenRegions()
		g.host.FlushFailed()
	}
	for _, r := range g.batch {
		if !r.isClosing || g.isStopped {
			continue
		}
		if g.noteNotOpen(r); errno != 0 {
			r.stage = isClosed // Its index stays void, and it has no sums.
			continue
		}
		r.stage, r.isVoid = isWritingIndex, false
		r.encode(&g.plan, r.number, r.mem)
		r.io = IO{Kind: Write, Off: g.plan.indexAt(r.number), Mem: r.mem, job: writingIndex, slot: &r.slot}
		g.indexes++
		g.issueOwn(&r.io)
	}
}

// indexWritten closes a region. If the write has failed, the disk has the right index or a void one.
func (g *Guard) indexWritten(r *region) {
	r.stage = isClosed
	g.indexes--
}

func (g *Guard) endBatch() {
	for _, r := range g.batch {
		r.isListed, r.isClosing = false, false
		if g.isRedone && r.stage == isOpen {
			g.list(r)
		}
	}
	g.isRedone = false
	clear(g.batch)
	now := g.host.Now()
	g.batch, g.step, g.pauseUntil = g.batch[:0], noBatch, now+pausePerWork*(now-g.begunAt)
	g.isDue = g.isDue || g.starved > 0
}
