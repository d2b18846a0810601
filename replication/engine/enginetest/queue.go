package enginetest

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// MaxIO is the largest request of a Queue, in bytes.
const MaxIO = 128 << 10

// Queue is a fake block device, to which tests submit requests. As in ublk, each tag belongs either to the "kernel" or
// to the engine. A commit is one submission, whose completion delivers the tag's next request.
type Queue struct {
	Tags  int
	Given atomic.Int32 // how often its memory was given back

	ring *uring.Ring
	kind uring.Kind
	ev   engine.QueueEvents
	bell *bell
	fd   int
	mem  *uring.Mem
	tags []tag
	next engine.Request

	mu      sync.Mutex
	waiting []*Call // from first on
	first   int
	stopped bool
	drained bool
}

type tag struct {
	call  *Call
	bytes uint32
	owned bool // by the engine
	home  bool // The tag is with the "kernel", and its commit has completed.
}

// Call is a request in flight.
type Call struct {
	Op       replication.Op
	Sector   unit.Sector
	Data     []byte // a write's payload, or where a read's goes
	Bytes    uint32 // The length of a request without data.
	FUA      bool
	MayUnmap bool
	Done     func(errno int32) // on the engine's thread: it must not block
}

// NewQueue makes a block device with so many tags.
func NewQueue(tags int) (*Queue, error) {
	fd, err := eventfd()
	return &Queue{Tags: tags, fd: fd}, err
}

// Open is an engine.OpenQueue.
func (q *Queue) Open(r *uring.Ring, ev engine.QueueEvents) (engine.Queue, error) {
	var err error
	if q.mem, err = uring.NewMem(q.Tags*MaxIO, uring.MemOptions{}); err != nil {
		return nil, err
	}
	q.ring, q.ev = r, ev
	q.tags = make([]tag, q.Tags)
	for i := range q.tags {
		q.tags[i].home = true
	}
	if q.bell, err = newBell(r, q.fd, q.rung); err != nil {
		return nil, err
	}
	q.kind = r.Attach((*commits)(q))
	return q, nil
}

// Go submits a request; any goroutine may.
func (q *Queue) Go(c *Call) {
	q.mu.Lock()
	q.waiting = append(q.waiting, c)
	q.mu.Unlock()
	ring(q.fd)
}

// Do submits a request and waits for its end.
func (q *Queue) Do(c *Call) error {
	done := make(chan int32, 1)
	c.Done = func(errno int32) { done <- errno }
	q.Go(c)
	if errno := <-done; errno != 0 {
		return fmt.Errorf("%v of sector %d: %w", c.Op, c.Sector, unix.Errno(errno))
	}
	return nil
}

// Write writes p at a sector.
func (q *Queue) Write(at unit.Sector, p []byte, fua bool) error {
	return q.Do(&Call{Op: replication.OpWrite, Sector: at, Data: p, FUA: fua})
}

// Read reads len(p) bytes from a sector.
func (q *Queue) Read(at unit.Sector, p []byte) error {
	return q.Do(&Call{Op: replication.OpRead, Sector: at, Data: p})
}

// Flush is a flush.
func (q *Queue) Flush() error { return q.Do(&Call{Op: replication.OpFlush}) }

// StopDev is STOP_DEV: what is in flight ends, then all tags are drained.
func (q *Queue) StopDev() {
	q.mu.Lock()
	q.stopped = true
	q.mu.Unlock()
	ring(q.fd)
}

// rung delivers new requests, on the engine's thread.
func (q *Queue) rung() {
	q.mu.Lock()
	stopped := q.stopped
	q.mu.Unlock()
	for i := range q.tags {
		q.deliver(uint16(i))
	}
	if !stopped {
		q.bell.arm()
	}
	q.drain()
}

// deliver gives a tag that is home its next request.
func (q *Queue) deliver(i uint16) {
	t := &q.tags[i]
	if !t.home {
		return
	}
	c := q.take()
	if c == nil {
		return
	}
	*t = tag{call: c, bytes: c.Bytes, owned: true}
	if c.Data != nil {
		t.bytes = uint32(len(c.Data))
	}
	if c.Op == replication.OpWrite {
		copy(q.Buffer(i), c.Data)
	}
	q.next = engine.Request{Tag: i, Op: c.Op, Sector: c.Sector, Bytes: t.bytes, FUA: c.FUA, MayUnmap: c.MayUnmap}
	q.ev.Request(&q.next)
}

func (q *Queue) take() *Call {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.first == len(q.waiting) {
		q.waiting, q.first = q.waiting[:0], 0
		return nil
	}
	c := q.waiting[q.first]
	q.first++
	return c
}

// Buffer is engine.Queue.
func (q *Queue) Buffer(i uint16) []byte {
	t := &q.tags[i]
	if !t.owned {
		panic(fmt.Sprintf("enginetest: buffer of tag %d, which the engine does not have", i))
	}
	return q.mem.Bytes()[int(i)*MaxIO:][:t.bytes]
}

// Complete is engine.Queue.
func (q *Queue) Complete(i uint16, errno int32) {
	t := &q.tags[i]
	if !t.owned {
		panic(fmt.Sprintf("enginetest: tag %d completed, which the engine does not have", i))
	}
	if c := t.call; c.Op == replication.OpRead && errno == 0 {
		copy(c.Data, q.Buffer(i))
	}
	poison(q.Buffer(i))
	t.owned = false
	q.ring.SQE().Nop().SetToken(uring.MakeToken(q.kind, 0, 0, uint32(i)))
	t.call.Done(errno)
}

// poison overwrites a buffer that belongs to the kernel again, so that a later use shows.
func poison(b []byte) {
	for i := range b {
		b[i] = 0xdb
	}
}

// commitDone takes a commit that came back.
func (q *Queue) commitDone(i uint16) {
	q.tags[i].home = true
	q.deliver(i)
	q.drain()
}

func (q *Queue) drain() {
	if q.bell.armed || q.drained {
		return
	}
	for i := range q.tags {
		if !q.tags[i].home {
			return
		}
	}
	q.drained = true
	q.ev.Drained(nil)
}

// GiveBack is engine.Queue.
func (q *Queue) GiveBack() bool {
	if q.ring.Pending() > 0 || q.ring.Undispatched() {
		return false
	}
	q.Given.Add(1)
	return q.mem.GiveBack(0, len(q.mem.Bytes())) == nil
}

// Close is engine.Queue.
func (q *Queue) Close() error {
	q.ring.Detach(q.kind)
	return errors.Join(q.bell.close(), q.mem.Close(), unix.Close(q.fd))
}

// Left returns the requests that an engine has not answered before its end. A driver would deliver them to the next
// engine.
func (q *Queue) Left() []*Call {
	left := append([]*Call(nil), q.waiting[q.first:]...)
	for i := range q.tags {
		if t := &q.tags[i]; t.owned {
			left = append(left, t.call)
		}
	}
	return left
}

// commits is a Queue as the ring sees it.
type commits Queue

// Complete is uring.Handler.
func (c *commits) Complete(t uring.Token, _ int32, _ uint32) {
	(*Queue)(c).commitDone(uint16(t.Index()))
}
