package checksum

import "fmt"

// This file takes a request from its start to its end.

// blocks is a range of block numbers.
type blocks struct{ first, end uint64 }

func (b blocks) overlaps(other blocks) bool { return b.first < other.end && other.first < b.end }

func (b blocks) isEmpty() bool { return b.first >= b.end }

// within returns the part of b that lies in other.
func (b blocks) within(other blocks) blocks {
	return blocks{max(b.first, other.first), min(b.end, other.end)}
}

// blocksOfPage returns the blocks of a page. Here pages are numbered across all regions.
func blocksOfPage(page uint64) blocks { return blocks{page * pageBlocks, (page + 1) * pageBlocks} }

// op is a request under way.
type op struct {
	main    IO // It has the request, with Read for each kind that reads.
	kind    Kind
	touched blocks
	whole   blocks // Those of which the request has every byte.

	// These are pinned from the admission on.
	regions []*region
	pages   []*slot

	edges    [2]edge
	again    IO
	suspects blocks // They have failed their sums once.

	pending int // Its operations at the disk.
	errno   int32

	isWaiting, isAdmitted bool
	isStarted             bool // It has waited for all that must come before its I/O.
	isPassed              bool // The disk has got main.
	isChecked             bool
	isSpoiled             bool // It gives no sums.
}

func (g *Guard) newOp(r *Request) *op {
	end := r.Off + uint64(r.Bytes)
	if r.Kind == Survey || r.Kind == Learnt {
		end = r.Off + 1
	}
	if r.Kind == Flush || end > g.plan.Start && !g.isStopped || r.Kind.needsEachPage() && r.Bytes > MostBytes {
		panic(fmt.Sprintf("checksum: request of kind %d for %d bytes at %d, on a disk of %d", r.Kind, r.Bytes, r.Off, g.plan.Start))
	}
	var o *op
	if last := len(g.spareOps) - 1; last >= 0 {
		o, g.spareOps = g.spareOps[last], g.spareOps[:last]
	} else {
		o = new(op)
		o.main.op = o
	}
	o.main.Request, o.kind = *r, r.Kind
	if r.Kind.reads() {
		o.main.Kind = Read
	}
	o.touched = blocks{r.Off / BlockBytes, ceil(end, BlockBytes)}
	o.whole = blocks{ceil(r.Off, BlockBytes), end / BlockBytes}
	return o
}

// data returns the part of a request's memory that has a whole block.
func (o *op) data(block uint64) []byte { return o.main.Mem[block*BlockBytes-o.main.Off:][:BlockBytes] }

// advance takes a request as far as it can go, and reports whether it waits for something other than its own I/O.
func (g *Guard) advance(o *op) (isWaiting bool) {
	if g.isStopped {
		g.advanceUnguarded(o)
		return false
	}
	if !o.isAdmitted && !g.admit(o) {
		return true
	}
	isLoaded := g.load(o)
	if !o.isStarted {
		if o.kind.changesRegion() && !g.mayChange(o) {
			return true
		}
		o.isStarted = true
		if o.errno == 0 && o.kind.needsDisk() && !g.readEdges(o) {
			g.pass(o)
		}
	}
	switch {
	case !isLoaded:
		return true
	case o.pending > 0:
		return false
	case o.kind.changesRegion() && o.meetsPageWrite():
		return true
	case o.kind.reads():
		return g.endRead(o)
	}
	g.finish(o, g.conclude(o))
	return false
}

func (g *Guard) advanceUnguarded(o *op) {
	switch {
	case o.pending > 0:
	case !o.kind.needsDisk():
		g.finish(o, Result{Errno: ErrnoStopped})
	case !o.isPassed || !o.suspects.isEmpty(): // The memory of a suspect may have a bad first read.
		o.errno, o.suspects = 0, blocks{}
		g.pass(o)
	default:
		g.finish(o, Result{Errno: o.errno})
	}
}

// pass gives the caller's request to the disk.
func (g *Guard) pass(o *op) {
	o.isPassed = true
	o.pending++
	g.host.Issue(&o.main)
}

// partDone takes the end of one of a request's operations.
func (g *Guard) partDone(o *op, x *IO, errno int32) {
	o.pending--
	switch x.job {
	case passing:
		o.errno = errno
	case readingEdge:
		o.edgeOf(x).isUnreadable = errno != 0
	case readingAgain:
		g.checkAgain(o, errno)
	}
}

// conclude does what a request that is no read has to do with the sums, when all that it needs is in memory.
func (g *Guard) conclude(o *op) Result {
	switch o.kind {
	case FindHole:
		if o.errno == 0 && g.knowsAny(o) {
			return Result{Errno: ErrnoNoHole}
		}
	case Probe:
		return Result{HasAny: g.knowsAny(o)}
	case Lookup:
		g.lookUp(o)
	case Survey:
		return Result{Lacks: g.survey(o.regions[0])}
	case Learnt:
		o.regions[0].isLacking = o.regions[0].isLacking && (o.errno != 0 || o.isSpoiled)
	default:
		if o.isPassed || o.errno == 0 { // Otherwise its region could not be opened, and nothing has changed.
			g.applyChange(o)
		}
	}
	return Result{Errno: o.errno}
}

// sumOf returns the sum of a block of a request whose pages are loaded.
func (o *op) sumOf(block uint64) Sum {
	if p := o.pageOf(block); p != nil {
		return At(p.mem, int(block%pageBlocks))
	}
	return Unknown
}

// pageOf returns the page of a block of a request, or nil if that is not in memory.
func (o *op) pageOf(block uint64) *slot {
	r := o.regions[block/regionBlocks-o.touched.first/regionBlocks]
	if p := r.pages[block/pageBlocks%regionPages]; p != nil && p.state == ready {
		return p
	}
	return nil
}

// knowsAny reports whether a block of a request has a sum.
func (g *Guard) knowsAny(o *op) bool {
	for page := o.touched.first / pageBlocks; page*pageBlocks < o.touched.end; page++ {
		r, part := g.regions[page/regionPages], blocksOfPage(page).within(o.touched)
		if r.known[page%regionPages] == 0 {
			continue
		}
		if part == blocksOfPage(page) {
			return true
		}
		for block := part.first; block < part.end; block++ {
			if o.sumOf(block) != Unknown {
				return true
			}
		}
	}
	return false
}

func (g *Guard) lookUp(o *op) {
	sums := o.main.Mem
	for block := o.touched.first; block < o.touched.end; block++ {
		le.PutUint32(sums[(block-o.touched.first)*SumBytes:], uint32(o.sumOf(block)))
	}
	for _, c := range g.changing {
		if part := c.within(o.touched); !part.isEmpty() && c.op.kind.changesData() {
			clear(sums[(part.first-o.touched.first)*SumBytes : (part.end-o.touched.first)*SumBytes])
		}
	}
}

// survey counts the sums of a region if that is the next one, and reports whether it has lost some.
func (g *Guard) survey(r *region) bool {
	if r.number == g.surveyed {
		g.surveyed++
		for _, known := range r.known {
			g.known += int64(known)
		}
	}
	return r.isLacking
}

// finish ends a request.
func (g *Guard) finish(o *op, result Result) {
	if o.isAdmitted {
		g.release(o)
	}
	if g.rechecking == o {
		g.rechecking = nil
	}
	id := o.main.ID
	o.main.Mem, o.suspects, o.errno = nil, blocks{}, 0
	o.isAdmitted, o.isStarted, o.isPassed, o.isChecked, o.isSpoiled = false, false, false, false, false
	g.spareOps = append(g.spareOps, o)
	g.isDue = g.isDue || len(g.waiting) > 0
	g.host.Finish(id, result)
}
