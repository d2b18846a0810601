package checksum

// This file checks what a read has brought.

// edge is a block of which a read wants only a part. It is read whole beside the request, and the part is copied.
type edge struct {
	IO
	isUnreadable bool
}

func (o *op) edgeOf(x *IO) *edge {
	if x == &o.edges[0].IO {
		return &o.edges[0]
	}
	return &o.edges[1]
}

// edgeBlocks returns the blocks that a request touches without covering them.
func (o *op) edgeBlocks() (edges [2]uint64, n int) {
	if o.touched.isEmpty() {
		return edges, 0
	}
	if o.touched.first < o.whole.first {
		edges[n], n = o.touched.first, n+1
	}
	if last := o.touched.end - 1; last >= o.whole.end && (n == 0 || last != edges[0]) {
		edges[n], n = last, n+1
	}
	return edges, n
}

// readEdges reads the edges that have got memory, and reports whether they bring all that the request wants.
func (g *Guard) readEdges(o *op) (areAll bool) {
	read := uint64(0)
	for i := range o.edges {
		if e := &o.edges[i]; e.Mem != nil {
			e.op, e.job, e.Kind, e.isUnreadable = o, readingEdge, Read, false
			o.pending++
			read++
			g.issueOwn(&e.IO)
		}
	}
	return read > 0 && read == o.touched.end-o.touched.first
}

// endRead checks a read whose I/O has ended and whose pages are loaded. Its result is that of advance.
func (g *Guard) endRead(o *op) (isWaiting bool) {
	if o.errno == 0 && !o.isPassed && (o.edges[0].isUnreadable || o.edges[1].isUnreadable) {
		g.pass(o) // The bad sector may lie outside of the request. Its block can then not be checked.
		return false
	}
	if o.errno == 0 && !o.isChecked {
		o.isChecked = true
		g.checkFirst(o)
	}
	if o.errno == 0 && !o.suspects.isEmpty() {
		return !g.readAgain(o)
	}
	result := Result{Errno: o.errno}
	if o.errno == 0 && o.kind != Read {
		result.Lacks = g.fillIn(o)
	}
	g.finish(o, result)
	return false
}

func (g *Guard) checkFirst(o *op) {
	for block := o.whole.first; block < o.whole.end && len(o.pages) > 0; block++ {
		if sum := o.sumOf(block); sum != Unknown && sum != Of(o.data(block)) {
			o.suspect(block)
		}
	}
	for i := range o.edges {
		if e := &o.edges[i]; e.Mem != nil && !e.isUnreadable {
			block := e.Off / BlockBytes
			if sum := o.sumOf(block); sum != Unknown && sum != Of(e.Mem) {
				o.suspect(block)
			}
			o.take(e.Off, e.Mem)
		}
	}
}

func (o *op) suspect(block uint64) {
	if o.isSpoiled = true; o.suspects.isEmpty() {
		o.suspects = blocks{block, block + 1}
	}
	o.suspects = blocks{min(o.suspects.first, block), max(o.suspects.end, block+1)}
}

// take copies into a request's memory what it wants of data that were read at off.
func (o *op) take(off uint64, data []byte) {
	from := max(off, o.main.Off)
	copy(o.main.Mem[from-o.main.Off:], data[from-off:])
}

// readAgain begins the second read of suspects. It returns false if it has to wait: for the scratch memory, or for a change
// that may be the cause of the mismatch.
func (g *Guard) readAgain(o *op) bool {
	if g.rechecking != nil && g.rechecking != o {
		return false
	}
	g.rechecking = o
	for _, c := range g.changing {
		if c.overlaps(o.suspects) && c.op.isPassed && c.op.kind.changesData() {
			return false
		}
	}
	size := min((o.suspects.end-o.suspects.first)*BlockBytes, uint64(len(g.scratch)))
	o.again = IO{Kind: Read, Off: o.suspects.first * BlockBytes, Mem: g.scratch[:size], job: readingAgain, op: o}
	o.pending++
	g.issueOwn(&o.again)
	return true
}

// checkAgain judges a second read.
func (g *Guard) checkAgain(o *op, errno int32) {
	if o.errno = errno; errno != 0 || g.isStopped {
		return
	}
	for data := o.again.Mem; len(data) > 0; data = data[BlockBytes:] {
		block := o.suspects.first
		if sum := o.sumOf(block); sum != Unknown && sum != Of(data) {
			o.errno = ErrnoMismatch
			g.mismatches++
			g.host.Mismatch(block * BlockBytes)
		}
		o.suspects.first++
	}
	o.take(o.again.Off, o.again.Mem)
}

// fillIn reports whether a checked read has blocks that are not zero and lack a sum. A request to Learn gives them one, if
// nothing has changed them since its start.
func (g *Guard) fillIn(o *op) (lacks bool) {
	for block := o.whole.first; block < o.whole.end; block++ {
		if o.sumOf(block) != Unknown || [BlockBytes]byte(o.data(block)) == [BlockBytes]byte{} {
			continue // A thin pool may change zeroes when a neighbour is written.
		}
		if o.kind != Learn || o.isSpoiled {
			return true
		}
		g.setSum(o.pageOf(block), block, Of(o.data(block)))
	}
	return false
}
