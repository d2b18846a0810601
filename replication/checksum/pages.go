package checksum

// This file reads indexes and pages, and writes pages.

// load begins to read what a request lacks, and reports whether all of it is there.
func (g *Guard) load(o *op) bool {
	isLoaded := true
	for _, r := range o.regions {
		if r.state == unread && g.hasAllIndexes {
			r.state, r.isVoid, r.isLacking = ready, true, !g.plan.IsBlank
		} else if r.state == unread {
			g.read(&r.slot, g.plan.indexAt(r.number))
		}
		isLoaded = isLoaded && r.state == ready
	}
	for _, p := range o.pages {
		switch r := p.region; {
		case p.state != unread || r.state != ready:
		case r.known[p.page] == 0:
			clear(p.mem)
			p.state = ready
		default:
			g.read(p, g.plan.pageAt(r.number, p.page))
		}
		isLoaded = isLoaded && p.state == ready
	}
	return isLoaded
}

func (g *Guard) read(s *slot, off uint64) {
	s.state = reading
	s.io = IO{Kind: Read, Off: off, Mem: s.mem, job: loading, slot: s}
	g.issueOwn(&s.io)
}

// loaded takes an index or a page from the disk. What is torn, stale or unreadable has no sums.
func (g *Guard) loaded(s *slot, errno int32) {
	r := s.region
	switch s.state = ready; {
	case s.page == isIndex && errno != 0:
		r.isLacking = true
	case s.page == isIndex:
		// Only zeroes prove that the stable index is void. Anything else may be misread, or be what a failed opening has left
		// in the disk's cache. Such a block takes room on a thin disk already, so the opening costs none.
		r.isVoid = !r.decode(&g.plan, r.number, s.mem) && [BlockBytes]byte(s.mem) == [BlockBytes]byte{}
	case errno != 0 || r.known[s.page] == 0 || hashOfPage(s.mem) != r.hashes[s.page]:
		r.isLacking = r.isLacking || r.known[s.page] > 0
		g.forgetPage(r, s.page)
	}
}

// meetsPageWrite reports whether a page of a request is being written. It must not change meanwhile, because a disk with
// checksums of its own would fail that write.
func (o *op) meetsPageWrite() bool {
	for _, r := range o.regions {
		for page := 0; r.writing > 0 && page < regionPages; page++ {
			if p := r.pages[page]; p != nil && p.isWriting && blocksOfPage(r.number*regionPages+uint64(page)).overlaps(o.touched) {
				return true
			}
		}
	}
	return false
}

// writePage begins to write a dirty page.
func (g *Guard) writePage(p *slot) {
	r := p.region
	if p.isDirty = false; r.known[p.page] == 0 {
		r.hashes[p.page] = 0
		return
	}
	r.hashes[p.page], p.isWriting = hashOfPage(p.mem), true
	r.writing++
	g.pagesWriting++
	p.io = IO{Kind: Write, Off: g.plan.pageAt(r.number, p.page), Mem: p.mem, job: writingPage, slot: p}
	g.issueOwn(&p.io)
}

func (g *Guard) pageWritten(p *slot, errno int32) {
	p.isWriting = false
	p.region.writing--
	g.pagesWriting--
	if errno != 0 {
		p.region.isLacking = true
		g.forgetPage(p.region, p.page)
	}
	if p.isLeaving {
		p.isLeaving = false
		if g.leaving--; p.pins == 0 && !p.isDirty {
			g.evict(p)
		}
	}
}
