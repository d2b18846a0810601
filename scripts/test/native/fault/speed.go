package fault

import (
	"slices"
	"sync"
	"time"
)

// Speed is how long a good disk takes. With the zero value it takes no time.
type Speed struct {
	Access time.Duration // Each read, write and zeroing takes this.
	Seek   time.Duration // It takes this as well, unless it is part of a stream.
	Flush  time.Duration
	MBps   float64 // The most that reads and writes transfer together; 0 is no limit.
	Depth  int     // How many requests the disk works on at once; 0 is no limit.
}

// Counts are what a disk has been asked for. A loop device turns a write with FUA into a write and a flush, and
// discards count as zeroings.
type Counts struct {
	Reads, Writes, Zeroings, Flushes     int64
	BytesRead, BytesWritten, BytesZeroed int64
}

// Since returns what has been added to earlier counts.
func (c Counts) Since(o Counts) Counts {
	return Counts{c.Reads - o.Reads, c.Writes - o.Writes, c.Zeroings - o.Zeroings, c.Flushes - o.Flushes,
		c.BytesRead - o.BytesRead, c.BytesWritten - o.BytesWritten, c.BytesZeroed - o.BytesZeroed}
}

type requestKind int

const (
	reading requestKind = iota
	writing
	zeroing
	flushing
)

// schedule counts the requests of a disk, and decides when each of them ends.
type schedule struct {
	mu     sync.Mutex
	speed  Speed
	counts Counts
	places []time.Time // When each of the Depth places for a request is free again.
	bus    time.Time   // When all transfers that were accepted are done.
	head   int64       // Where the last request ended.
	last   int64       // Its length.
}

// A disk sorts the requests of a stream that have overtaken each other. So it does not seek for a request that begins
// within some lengths of the last one.
const (
	sortedRequests = 16
	largestRequest = 1 << 20
)

func (s *schedule) set(speed Speed) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.speed, s.places, s.bus = speed, make([]time.Time, speed.Depth), time.Time{}
}

func (s *schedule) counted() Counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts
}

// book accepts a request, and returns when it ends.
func (s *schedule) book(now time.Time, kind requestKind, at, n int64) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts.add(kind, n)
	end := &now
	if len(s.places) > 0 {
		end = &s.places[slices.Index(s.places, slices.MinFunc(s.places, time.Time.Compare))]
		*end = later(*end, now)
	}
	if kind == flushing {
		*end = end.Add(s.speed.Flush)
		return *end
	}
	*end = end.Add(s.speed.Access)
	if max(at-s.head, s.head-at) > sortedRequests*min(max(n, s.last), largestRequest) {
		*end = end.Add(s.speed.Seek)
	}
	s.head, s.last = at+n, n
	if kind != zeroing && s.speed.MBps > 0 {
		s.bus = later(s.bus, *end).Add(time.Duration(float64(n) * 1e3 / s.speed.MBps))
		*end = s.bus
	}
	return *end
}

func (c *Counts) add(kind requestKind, n int64) {
	switch kind {
	case reading:
		c.Reads, c.BytesRead = c.Reads+1, c.BytesRead+n
	case writing:
		c.Writes, c.BytesWritten = c.Writes+1, c.BytesWritten+n
	case zeroing:
		c.Zeroings, c.BytesZeroed = c.Zeroings+1, c.BytesZeroed+n
	case flushing:
		c.Flushes++
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
