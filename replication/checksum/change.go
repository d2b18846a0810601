package checksum

import "slices"

// This file opens the regions that a request may change, and changes their sums when the request has ended.

// change is a request that may change the sums of its blocks.
type change struct {
	blocks
	op *op
}

// beginChange follows the admission of a request that changes regions.
func (g *Guard) beginChange(o *op) {
	for _, r := range o.regions {
		r.changers++
		r.isClosing, r.isIdle = false, false
	}
	touched := o.touched
	if o.kind == Learnt {
		touched = blocks{}
	}
	for _, c := range g.changing {
		if c.overlaps(touched) { // Nobody knows in which order the disk does them.
			c.op.isSpoiled = c.op.isSpoiled || o.kind.changesData()
			o.isSpoiled = o.isSpoiled || c.op.kind.changesData()
		}
	}
	g.changing = append(g.changing, change{touched, o})
}

func (g *Guard) endChange(o *op) {
	for _, r := range o.regions {
		r.changers--
		r.isIdle = false
	}
	last := len(g.changing) - 1
	g.changing[slices.IndexFunc(g.changing, func(c change) bool { return c.op == o })] = g.changing[last]
	g.changing = g.changing[:last]
}

// mayChange opens the regions of a request, and reports whether it may start. One with an errno ends without I/O.
func (g *Guard) mayChange(o *op) bool {
	if o.errno != 0 || o.kind == Learn && o.isSpoiled {
		return true
	}
	areOpen := true
	for _, r := range o.regions {
		if r.state == ready && r.stage == isClosed && o.needsOpen(r) {
			g.beginOpening(r)
		}
		areOpen = areOpen && r.state == ready && (r.stage == isOpen || r.stage == isClosed)
	}
	isHeld := g.rechecking != nil && o.kind.changesData() && o.touched.overlaps(g.rechecking.suspects)
	return areOpen && !isHeld
}

// needsOpen is false if a request cannot make the stable index of a closed region wrong.
func (o *op) needsOpen(r *region) bool {
	switch o.kind {
	case Write, Learn:
		return true
	case Learnt:
		return r.isLacking
	}
	return !r.isVoid
}

func (g *Guard) beginOpening(r *region) {
	r.stage = isOpening
	r.io = IO{Kind: Write, Off: g.plan.indexAt(r.number), Mem: g.void, FUA: true, job: opening, slot: &r.slot}
	g.issueOwn(&r.io)
}

// opened follows the write of a void index. If that has failed, so do the changes that wait for it.
func (g *Guard) opened(r *region, errno int32) {
	if errno == 0 {
		r.stage, r.isVoid = isOpen, true
		g.noteOpen(r)
		return
	}
	r.stage = isClosed
	for _, c := range g.changing {
		switch o := c.op; {
		case o.isStarted || !slices.Contains(o.regions, r) || !o.needsOpen(r):
		case o.kind == Learn:
			o.isSpoiled = true
		default:
			o.errno = errno
		}
	}
}

// applyChange follows the end of a request that has changed data.
func (g *Guard) applyChange(o *op) {
	givesSums := o.kind == Write && o.errno == 0 && !o.isSpoiled
	for page := o.touched.first / pageBlocks; page*pageBlocks < o.touched.end; page++ {
		part := blocksOfPage(page).within(o.touched)
		if !givesSums && part == blocksOfPage(page) {
			g.forgetPage(g.regions[page/regionPages], int(page%regionPages))
			continue
		}
		p := o.pageOf(part.first)
		for block := part.first; block < part.end; block++ {
			sum := Unknown
			if givesSums && block >= o.whole.first && block < o.whole.end {
				sum = Of(o.data(block))
			}
			g.setSum(p, block, sum)
		}
	}
}

func (g *Guard) setSum(p *slot, block uint64, sum Sum) {
	stored := p.mem[block%pageBlocks*SumBytes:]
	was := At(stored, 0)
	if was == sum {
		return
	}
	if p.region.stage != isOpen {
		panic("checksum: a sum changes in a region that is not open")
	}
	le.PutUint32(stored, uint32(sum))
	p.isDirty = true
	if was == Unknown {
		g.count(p.region, p.page, 1)
	} else if sum == Unknown {
		g.count(p.region, p.page, -1)
	}
}

func (g *Guard) count(r *region, page int, more int) {
	r.known[page] = uint16(int(r.known[page]) + more)
	if r.number < g.surveyed {
		g.known += int64(more)
	}
}

// forgetPage makes all sums of a page unknown. A read of the page that is under way will not count.
func (g *Guard) forgetPage(r *region, page int) {
	g.count(r, page, -int(r.known[page]))
	r.hashes[page] = 0
	if p := r.pages[page]; p != nil && p.state == ready {
		clear(p.mem)
		p.isDirty = false
	}
}

// forgetOpenRegions follows a failed flush. A write that has ended, or is under way, may never reach the disk.
func (g *Guard) forgetOpenRegions() {
	for _, c := range g.changing {
		c.op.isSpoiled = true
	}
	for _, r := range g.open {
		r.isLacking = true
		for page := range regionPages {
			g.forgetPage(r, page)
		}
	}
}
