package replication

// This file knows when a flush has nothing to do, and when one is about to come.

// diskCache is what is known of the volatile cache of a backing device. The zero value: nothing.
type diskCache struct {
	clean    bool   // since the last flush of applications began, only writes with FUA have ended
	flushing uint32 // such flushes that are under way
}

// empty tells whether all that the disk has done is stable.
func (c *diskCache) empty() bool { return c.clean && c.flushing == 0 }

func (c *diskCache) dirtied() { c.clean = false }

// flushes notes that a flush of applications begins.
func (c *diskCache) flushes() {
	c.clean = true
	c.flushing++
}

// done notes the end of a request's I/O.
func (c *diskCache) done(r *Request, ok bool) {
	if r.op == OpFlush {
		c.flushing--
	}
	if !ok || r.isWrite() && !(r.op == OpWrite && r.fua) {
		c.dirtied()
	}
}

// flushHabit finds applications that flush after each write, as the log of a database does. With
// FUA their write is stable when it is answered, and its flush needs no second trip to disks and
// peers. A wrong guess costs one write the time of a flush.
type flushHabit struct {
	writes uint8 // without FUA since the last flush, up to 2
	streak uint8 // flushes in a row that came after one such write, up to habitAfter
}

// habitAfter is how many flushes show it.
const habitAfter = 4

// foretells takes a new request, and tells whether it is a write that a flush is expected to follow.
func (h *flushHabit) foretells(r *Request) bool {
	switch {
	case r.op == OpFlush:
		h.writes, h.streak = 0, min(h.streak+h.writes%2, habitAfter)
	case r.op == OpRead || r.fua:
	case r.op == OpWrite && h.writes == 0:
		h.writes = 1
		return h.streak == habitAfter
	default:
		h.writes, h.streak = 2, 0
	}
	return false
}
