package checksum

// This file reads indexes and pages, changes their entries, and writes pages.

// load begins to read what a request lacks, and reports whether all of it is there. An index and its page are read at once.
func (g *Guard) load(o *op) bool {
	isLoaded := true
	for _, r := range o.regions {
		if r.state == unread && g.hasAllIndexes {
			clear(r.mem)
			g.takeIndex(r, 0)
		} else if r.state == unread {
			g.read(&r.slot)
		}
		isLoaded = isLoaded && r.state == ready
	}
	for _, p := range o.pages {
		if p.state == ready {
			continue
		}
		r := p.region
		sum, isUniform := uniformSum(r.hashes[p.page])
		switch {
		case p.state == reading:
		case r.state == ready && isUniform && (sum != Unknown || !r.isHinted(p.page)):
			fill(p.mem, sum)
			g.countPage(p)
		case p.state == unread:
			g.read(p)
		case r.state == ready:
			g.takePage(p)
		}
		isLoaded = isLoaded && p.state == ready
	}
	return isLoaded
}

func (g *Guard) read(s *slot) {
	s.state = reading
	s.io = IO{Kind: Read, Mem: s.mem, job: loading, slot: s}
	g.issueInArea(s)
}

func (g *Guard) loaded(s *slot, errno int32) {
	if s.page != isIndex {
		s.state, s.isUnreadable = fetched, errno != 0
	} else if !g.isStopped {
		g.takeIndex(s.region, errno)
	}
}

// takeIndex takes an index from the disk. Without one that counts, all pages of the region are hints.
func (g *Guard) takeIndex(r *region, errno int32) {
	pages, isStale := g.plan.pagesOf(r.number), g.summaries[r.number].isStale
	epoch := g.planOf(placeOf(r.number, isIndex)).Epoch
	isWhole, hasEpoch := errno == 0 && isWholeIndex(r.mem, r.io.Off), epochOf(r.mem) == epoch
	// Only zeroes prove that there is no index. Anything else may be misread, and takes room on a thin disk already.
	r.state, r.isVoid = ready, errno == 0 && isZero(r.mem)
	switch {
	case isWhole && hasEpoch:
		r.decode(r.mem, pages)
	case isWhole, r.isVoid: // The region has not changed under this epoch.
		if !g.plan.IsBlank {
			r.hinted = pages
		}
	case isStale || errno == 0 && hasMark(r.mem, voidMark): // It was open at a crash.
		r.hinted = pages
	case errno != 0 || hasEpoch:
		g.damaged++
		g.hint(r, pages)
	default:
		r.hinted, r.isStranger = pages, !g.plan.IsNew
	}
	if isStale {
		g.hint(r, pages)
	}
	g.recount(r)
}

// takePage takes a page from the disk. One that is torn, stale or damaged is a hint.
func (g *Guard) takePage(p *slot) {
	r := p.region
	if p.isUnreadable {
		clear(p.mem)
	}
	if !r.isHinted(p.page) && (p.isUnreadable || hashOfPage(p.mem) != r.hashes[p.page]) {
		g.damaged++
		g.hint(r, 1<<p.page)
	}
	g.countPage(p)
}

// countPage makes a page ready. The numbers in its index may be those of a later state that a crash has lost.
func (g *Guard) countPage(p *slot) {
	r := p.region
	p.state = ready
	if blocks := g.plan.Start/BlockBytes - p.blocks().first; blocks < pageBlocks {
		clear(p.mem[blocks*SumBytes:]) // The disk may have been larger.
	}
	known, lacks, t := r.known[p.page], r.lacking[p.page], entryCountsOf(p.mem)
	r.known[p.page], r.lacking[p.page] = t.ofData, t.lacking
	if !r.isHinted(p.page) && (known != r.known[p.page] || lacks != r.lacking[p.page]) { // Release 0.5 counts the sums of zeroes too.
		g.recount(r)
	}
}

// hint makes hints of some pages of a region.
func (g *Guard) hint(r *region, pages uint64) {
	r.hinted |= pages
	for n, p := range r.pages {
		if p != nil && pages&(1<<n) != 0 {
			p.sure = nil
		}
	}
	g.noteChange(r)
	g.recount(r)
}

func (p *slot) blocks() blocks { return blocksOfPage(p.region.number*regionPages + uint64(p.page)) }

func (p *slot) sumOf(block uint64) Sum { return At(p.mem, int(block%pageBlocks)) }

func (p *slot) isSure(block uint64) bool {
	return !p.region.isHinted(p.page) || p.sure != nil && p.sure[block%pageBlocks/64]&(1<<(block%64)) != 0
}

// setSum gives a block a sure entry.
func (g *Guard) setSum(p *slot, block uint64, sum Sum) {
	r, was := p.region, p.sumOf(block)
	if !g.zoneOf(r).isStable {
		panic("checksum: a sum changes in a region that is not open")
	}
	if r.isHinted(p.page) {
		if p.sure == nil {
			p.sure = new([pageBlocks / 64]uint64)
		}
		p.sure[block%pageBlocks/64] |= 1 << (block % 64)
		r.isVoid = false
	}
	if was == sum {
		return
	}
	put(p.mem, int(block%pageBlocks), sum)
	r.count(p.page, was, -1)
	r.count(p.page, sum, 1)
	if !p.isDirty {
		p.isDirty = true
		g.noteChange(r)
	}
	if sum == lacking && !g.summaries[r.number].needsBackfill() {
		g.recount(r)
	}
}

// backfill gives a block the sure entry of the data that were read from it.
func (g *Guard) backfill(p *slot, block uint64, data []byte) {
	g.setSum(p, block, p.sumOf(block).backfilled(data))
}

func (x *index) count(page int, sum Sum, more int) {
	if sum.isOfData() {
		x.known[page] += uint16(more)
	} else if sum == lacking {
		x.lacking[page] += uint16(more)
	}
}

// setPage gives all blocks of a page the same sure entry, without reading the page.
func (g *Guard) setPage(r *region, page int, sum Sum) {
	p, hash := r.pages[page], uniformHash(sum)
	if r.hashes[page] == hash && !r.isHinted(page) && (p == nil || !p.isDirty) {
		return
	}
	r.hashes[page], r.plain[page], r.known[page], r.lacking[page] = hash, 0, 0, 0
	r.hinted &^= 1 << page
	if p != nil && p.state == ready {
		fill(p.mem, sum)
		p.isDirty, p.sure = false, nil
	}
	g.noteChange(r)
}

// meetsPageWrite reports whether a page of a request is being written. It must not change meanwhile, because a disk with
// checksums of its own would fail that write.
func (o *op) meetsPageWrite() bool {
	for _, r := range o.regions {
		for page := 0; r.writing > 0 && page < regionPages; page++ {
			if p := r.pages[page]; p != nil && p.isWriting && p.blocks().overlaps(o.touched) {
				return true
			}
		}
	}
	return false
}

// writePage begins to write a dirty page.
func (g *Guard) writePage(p *slot) {
	r := p.region
	p.isDirty, r.hashes[p.page], r.plain[p.page] = false, hashOfPage(p.mem), 0
	if _, isUniform := uniformSum(r.hashes[p.page]); isUniform {
		return
	}
	r.plain[p.page], p.isWriting = plainSums(p.mem), true
	r.writing++
	g.pagesWriting++
	p.io = IO{Kind: Write, Mem: p.mem, job: writingPage, slot: p}
	g.issueInArea(p)
}

// plainSums returns the number that an index has for a page at offPlain.
func plainSums(page []byte) uint16 {
	t := entryCountsOf(page)
	if t.lacking > 0 || t.discarded > 0 {
		return 0
	}
	return t.ofData + t.ofZeroes
}

func (g *Guard) pageWritten(p *slot, errno int32) {
	p.isWriting = false
	p.region.writing--
	g.pagesWriting--
	if errno != 0 {
		g.hint(p.region, 1<<p.page)
	}
	if p.isLeaving {
		p.isLeaving = false
		g.leaving--
		if p.pins == 0 && !p.isDirty {
			g.evict(p)
		}
	}
}
