package nbd

import "golang.org/x/sys/unix"

// pieces is how many buffers n bytes take.
func pieces(n, size uint32) int { return int((uint64(n) + uint64(size) - 1) / uint64(size)) }

// tagsFor returns how many tags a request needs to begin. A read needs all its buffers at once, because its data are
// sent in one reply. A write takes a tag for each piece as the data arrive.
func (q *Queue) tagsFor(h *header) int {
	if h.cmd == cmdRead && h.n <= q.largest() {
		return max(pieces(h.n, q.e.MaxIO), 1)
	}
	return 1
}

// largest is the largest read or write, which half of the tags can hold.
func (q *Queue) largest() uint32 {
	return min(largest, uint32(len(q.tags)/2)*q.e.MaxIO)
}

// request begins a request whose header was received.
func (c *client) request(h *header) {
	q := c.q
	i := q.take(c)
	t := &q.tags[i]
	t.n, t.cookie, t.fua, t.left = h.n, h.cookie, h.flags&flagFUA != 0, 1
	t.errno = c.check(h)
	if h.cmd == cmdWrite {
		c.begin(i, h)
		return
	}
	if t.errno == 0 && h.cmd == cmdBlockStatus && !c.allocation {
		t.errno = int32(unix.EINVAL)
	}
	switch h.cmd {
	case cmdRead:
		t.op = OpRead
	case cmdFlush:
		t.op = OpFlush
	case cmdTrim:
		t.op = OpDiscard
	case cmdZeroes:
		t.op, t.mayUnmap = OpWriteZeroes, h.flags&flagNoHole == 0
	case cmdBlockStatus:
		t.op, t.status = OpFlush, true // nothing is in its buffer
	}
	if t.errno != 0 || t.status || h.n == 0 && h.cmd != cmdFlush {
		t.left = 0
		c.answer(i)
		return
	}
	switch t.op {
	case OpRead:
		c.read(i, h)
	case OpFlush:
		q.deliver(i, 0)
	default:
		t.sector, t.rest = h.off>>9, uint64(h.n)
		q.deliverRange(i)
	}
}

// read splits a read over as many tags as it needs, which are free.
func (c *client) read(head uint16, h *header) {
	q := c.q
	q.tags[head].left, q.tags[head].sector = pieces(h.n, q.e.MaxIO), h.off>>9
	for i, last, rest := head, none, h.n; ; i = q.take(c) {
		t := &q.tags[i]
		t.head = head
		t.bytes = min(rest, q.e.MaxIO)
		rest -= t.bytes
		if last != none {
			q.tags[last].next = i
		}
		last = i
		if rest == 0 {
			break
		}
	}
	sector := h.off >> 9
	for i := head; i != none; {
		next, bytes := q.tags[i].next, q.tags[i].bytes
		q.deliver(i, sector)
		sector += uint64(bytes) >> 9
		i = next
	}
}

// begin prepares to receive the data of a write. The data of a refused write are skipped.
func (c *client) begin(i uint16, h *header) {
	t := &c.q.tags[i]
	t.op = OpWrite
	c.write = payload{head: none, tag: none, rest: h.n, sector: h.off >> 9}
	if t.errno != 0 || h.n == 0 {
		t.left = 0
		c.answer(i)
		return
	}
	t.left = pieces(h.n, c.q.e.MaxIO)
	c.write.head, c.write.tag = i, i
	c.piece()
}

// allowedFlags are the flags that the client may set on a command.
func (a agreed) allowedFlags(cmd command) uint16 {
	switch {
	case cmd == cmdZeroes:
		return flagFUA | flagNoHole | flagFastZero
	case cmd == cmdRead && a.structured:
		return flagFUA | flagDontFragment // a reply is always one chunk
	case cmd == cmdBlockStatus:
		return flagFUA | flagOneExtent
	}
	return flagFUA
}

// check returns the errno of a request that can't be done.
func (c *client) check(h *header) int32 {
	q := c.q
	writes := h.cmd == cmdWrite || h.cmd == cmdTrim || h.cmd == cmdZeroes
	block := uint64(q.e.Block)
	switch {
	case h.flags&^c.allowedFlags(h.cmd) != 0:
		return int32(unix.EINVAL)
	case writes && (q.e.ReadOnly || c.who.ReadOnly):
		return int32(unix.EPERM)
	case h.cmd == cmdFlush:
		return 0
	case h.cmd != cmdRead && h.cmd != cmdBlockStatus && !writes:
		return int32(unix.EINVAL)
	case h.off > q.e.Size || uint64(h.n) > q.e.Size-h.off:
		if h.cmd == cmdWrite || h.cmd == cmdZeroes {
			return int32(unix.ENOSPC)
		}
		return int32(unix.EINVAL)
	case h.off%block != 0 || uint64(h.n)%block != 0:
		return int32(unix.EINVAL)
	case (h.cmd == cmdRead || h.cmd == cmdWrite) && h.n > q.largest():
		return int32(unix.EOVERFLOW)
	case h.cmd == cmdTrim && q.e.MaxDiscard == 0:
		return int32(unix.ENOTSUP)
	case h.flags&flagFastZero != 0:
		// The client wants to be refused unless zeroing is faster than writing. Any replica's
		// disk may have to write the zeroes, and a peer does not say whether its disk does.
		return int32(unix.ENOTSUP)
	}
	return 0
}
