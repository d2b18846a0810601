package nbd

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/uring"
)

// This file has the tags through which the requests of all NBD clients reach the engine, which is the queue's Sink. A
// tag is a request slot with a buffer of Export.MaxIO bytes, as in ublk. A larger read or write is split into pieces
// with a tag each. The first of those tags, the head, has the state of the whole request, and the reply is sent when
// all pieces are complete. A discard or a zeroing uses one tag for all its pieces, one after the other.

// Op is what a Request does.
type Op uint8

// The operations of a volume.
const (
	OpRead Op = iota
	OpWrite
	OpFlush
	OpDiscard
	OpWriteZeroes
)

// Request is what a tag asks for. It is within the export and made of whole blocks.
type Request struct {
	Tag      uint16
	Op       Op
	FUA      bool
	MayUnmap bool   // OpWriteZeroes: the space need not stay allocated
	Sector   uint64 // first, 512 bytes
	Bytes    uint32
}

// Sink takes what a queue delivers, on the ring's thread.
type Sink interface {
	// Request is a new request, to be answered by Complete, now or later. r may be
	// reused after the call.
	Request(r *Request)
	// Drained says that the last client is gone, and nothing of the queue is in
	// flight: Close may follow.
	Drained(err error)
}

// none is no tag.
const none = ^uint16(0)

// tag is a piece of a client's request, or all of it.
type tag struct {
	client *client
	bytes  uint32 // The length of the piece. For a read or a write, so many bytes of its buffer are used.
	sector uint64 // The first sector of the piece.
	head   uint16 // The request's first tag.
	next   uint16 // For a read: the tag of the next piece, or none.
	owned  bool   // The sink has the tag, and has not completed it yet.

	// The remaining fields are valid only in the request's first tag.
	op       Op
	fua      bool
	mayUnmap bool
	status   bool // it asks for the block status
	errno    int32
	left     int    // pieces that are not done
	rest     uint64 // For a discard or a zeroing: how many bytes follow the current piece.
	n        uint32 // bytes that were asked for
	cookie   uint64
}

// Queue has the requests of all clients of an export. Only its ring's thread uses it. Other goroutines reach it through
// its mailbox.
type Queue struct {
	ring *uring.Ring
	kind uring.Kind
	sink Sink
	e    *Export
	next Request // what the sink gets

	data *uring.Mem // MaxIO for each tag
	tags []tag
	free []uint16 // a stack
	used bool     // memory was touched since it was given back

	moved map[uint16][]byte // The tags that Renew has given another buffer. It is nil if there are none.

	clients  []*client // by slot; nil if the slot is free
	waiting  []*client // The clients that wait for free tags, oldest first.
	isWaking bool

	owned     int             // tags that the sink has
	quiescing bool            // No more requests are read.
	frozen    bool            // No replies are sent either. What is unfinished is left to the next queue.
	quiesced  chan<- struct{} // closed when the queue is quiesced or frozen; nil if nobody waits for that
	keep      func(*Waiting)  // takes clients of a frozen queue

	mail    mailbox
	calling bool // the mailbox's read is in flight
	ending  bool
	told    bool
}

// maxClients is how many can use an export at once.
const maxClients = 64

// Operations of a token.
const (
	opRecv uint8 = iota
	opSend
	opMail
)

func newQueue(r *uring.Ring, sink Sink, e *Export, depth int) (*Queue, error) {
	q := &Queue{ring: r, sink: sink, e: e, tags: make([]tag, depth), free: make([]uint16, 0, depth), clients: make([]*client, maxClients)}
	var err error
	if q.data, err = uring.NewMem(depth*int(e.MaxIO), uring.MemOptions{LockOnFault: true, DontFork: true, SmallPages: true}); err != nil {
		return nil, fmt.Errorf("nbd: buffers: %w", err)
	}
	if err := q.mail.open(); err != nil {
		return nil, errors.Join(err, q.data.Close())
	}
	for i := range depth {
		q.free = append(q.free, uint16(depth-1-i))
	}
	r.Fix(q.data, int(e.MaxIO))
	q.kind = r.Attach((*completions)(q))
	q.listen()
	return q, nil
}

func (q *Queue) buffer(i uint16) []byte {
	if b := q.moved[i]; b != nil {
		return b
	}
	n := int(q.e.MaxIO)
	return q.data.Bytes()[int(i)*n : (int(i)+1)*n : (int(i)+1)*n]
}

// Buffer returns the data of the tag's request: to be filled for a read, to be
// written for a write.
func (q *Queue) Buffer(i uint16) []byte { return q.buffer(i)[:q.tags[i].bytes] }

// take gives a client a tag, which must be free.
func (q *Queue) take(c *client) uint16 {
	i := q.free[len(q.free)-1]
	q.free = q.free[:len(q.free)-1]
	q.tags[i] = tag{client: c, head: i, next: none}
	q.used = true
	c.held++
	return i
}

// put takes a tag back.
func (q *Queue) put(i uint16) {
	q.tags[i].client.held--
	q.tags[i].client = nil
	q.free = append(q.free, i)
}

// deliver hands the sink a piece of data.
func (q *Queue) deliver(i uint16, sector uint64) {
	t, h := &q.tags[i], &q.tags[q.tags[i].head]
	t.owned, t.sector = true, sector
	q.owned++
	q.next = Request{Tag: i, Op: h.op, FUA: h.fua, MayUnmap: h.mayUnmap, Sector: sector, Bytes: t.bytes}
	q.sink.Request(&q.next)
}

// deliverRange hands the sink the next piece of a discard or zeroing.
func (q *Queue) deliverRange(i uint16) {
	t := &q.tags[i]
	most := q.e.MaxZeroes
	if t.op == OpDiscard {
		most = q.e.MaxDiscard
	}
	t.bytes = uint32(min(t.rest, most))
	t.rest -= uint64(t.bytes)
	q.deliver(i, t.sector)
}

// Complete answers a tag's request. errno: 0 or positive.
func (q *Queue) Complete(i uint16, errno int32) {
	t := &q.tags[i]
	if !t.owned {
		panic(fmt.Sprintf("nbd: tag %d completed, which nobody was given", i))
	}
	t.owned = false
	q.owned--
	h := &q.tags[t.head]
	if errno != 0 && h.errno == 0 {
		h.errno = errno
	}
	if t.rest > 0 && errno == 0 && !h.client.ended { // The rest of a dead client's zeroes could hit its successor's data.
		t.sector += uint64(t.bytes) >> 9
		if q.frozen {
			t.owned, t.bytes = true, 0 // the next sink gets it
			return
		}
		q.deliverRange(i)
		return
	}
	head := t.head
	if h.op == OpWrite && i != head {
		q.put(i) // its data are written: somebody else may need the memory
	}
	c := h.client
	h.left--
	if h.left == 0 {
		c.answer(head)
		c.settle()
	}
	q.wakeClients()
	q.notifyQuiesced()
}

// wakeClients lets the clients go on that have waited for a tag.
func (q *Queue) wakeClients() {
	if q.isWaking {
		return
	}
	q.isWaking = true
	for len(q.waiting) > 0 && len(q.free) > 0 {
		c := q.waiting[0]
		if c.needs > len(q.free) {
			break
		}
		q.waiting = q.waiting[:copy(q.waiting, q.waiting[1:])]
		c.waits = false
		c.parse()
		c.settle()
	}
	q.isWaking = false
}

// Idle returns the number of unsubmitted operations that complete during their submission, and whose completions nobody
// waits for.
func (q *Queue) Idle() (n uint32) {
	if len(q.waiting) > 0 {
		return 0
	}
	for _, c := range q.clients {
		if c != nil && c.sendsAtOnce() {
			n++
		}
	}
	return n
}

// GiveBack returns the memory of idle buffers to the system. It returns false if that is not possible now.
func (q *Queue) GiveBack() bool {
	if len(q.free) < len(q.tags) || q.moved != nil || q.ring.Pending() > 0 || q.ring.Undispatched() {
		return false
	}
	if q.used {
		// An error costs memory only.
		q.used = q.data.GiveBack(0, len(q.data.Bytes())) != nil
	}
	return true
}

// Close frees everything. The queue is drained, or its ring closed.
func (q *Queue) Close() error {
	q.ring.Detach(q.kind)
	for _, c := range q.clients {
		switch {
		case c == nil:
		case q.frozen && !c.ended && !c.flying && !c.out.flying:
			q.keep(c.leave())
			_ = c.mem.Close()
		default:
			c.close()
		}
	}
	if q.moved != nil { // something may still refer to the memory
		return q.mail.close()
	}
	return errors.Join(q.mail.close(), q.data.Close())
}

// completions is the queue as the ring sees it.
type completions Queue

// Complete is uring.Handler.
func (x *completions) Complete(t uring.Token, res int32, flags uint32) {
	q := (*Queue)(x)
	if t.Op() == opMail {
		q.calling = false
		q.read()
		return
	}
	c := q.clients[t.Index()]
	if t.Op() == opSend {
		c.sent(res)
	} else {
		c.received(res, flags)
	}
	c.settle()
	q.wakeClients()
	q.notifyQuiesced()
}

// listen puts a read on the mailbox.
func (q *Queue) listen() {
	q.calling = true
	q.ring.SQE().Read(q.mail.fd, q.mail.mem.Bytes()[:8], 0, 0).SetToken(uring.MakeToken(q.kind, opMail, 0, 0))
}

// read runs the calls in the mailbox.
func (q *Queue) read() {
	for _, f := range q.mail.take() {
		f(q)
	}
	if !q.ending {
		q.listen()
	}
	q.wakeClients()
	q.settle()
}

// join adds clients that have waited for a queue.
func (q *Queue) join(all []*client) {
	for _, c := range all {
		i := slices.Index(q.clients, nil)
		if i < 0 || q.ending {
			c.close()
			continue
		}
		c.q, c.slot = q, uint32(i)
		q.clients[i] = c
		if !c.resume(c.left) {
			c.end(errors.New("nbd: there is no room for what a client had under way"))
		}
		c.left = nil
	}
	q.endPredecessors(all)
	for _, c := range all { // Parsing begins only now, when all clients have got back the tags that they had.
		if c.q == q {
			c.parse()
			c.settle()
		}
	}
}

// endPredecessors drops what dead clients have sent and we have not begun, if one of the new clients is alive. That one
// may be the successor of a dead client, and an old write must not replace one of its own. Each socket is polled only
// once, because a client that hung up between two polls would count as its own successor.
func (q *Queue) endPredecessors(joined []*client) {
	dead := slices.DeleteFunc(slices.Clone(q.clients), func(c *client) bool { return c == nil || !c.hasHungUp() })
	if !slices.ContainsFunc(joined, func(c *client) bool { return c.q == q && !slices.Contains(dead, c) }) {
		return
	}
	for _, c := range dead {
		if c.held > 0 && !c.leaving || c.waits {
			c.end(errHungUp)
		} else {
			c.end(nil)
		}
		c.settle()
	}
}

// end sends all clients away: Drained follows. What the sink has is waited for.
func (q *Queue) end() {
	q.ending = true
	for _, c := range q.clients {
		if c != nil {
			c.end(nil)
			c.settle()
		}
	}
}

// settle calls Sink.Drained once the queue is drained.
func (q *Queue) settle() {
	if !q.ending || q.told || q.calling {
		return
	}
	for _, c := range q.clients {
		if c != nil {
			return
		}
	}
	q.told = true
	q.sink.Drained(nil)
}

// mailbox brings calls of other goroutines to the ring's thread.
type mailbox struct {
	mu     sync.Mutex
	fd     int // eventfd, -1 once closed
	calls  []func(*Queue)
	mem    *uring.Mem // the 8 bytes that the ring reads into
	closed bool
}

func (m *mailbox) open() (err error) {
	if m.mem, err = uring.NewMem(8, uring.MemOptions{Populate: true}); err != nil {
		return err
	}
	if m.fd, err = unix.Eventfd(0, unix.EFD_CLOEXEC); err != nil { // blocking, so that the ring's read waits
		return errors.Join(fmt.Errorf("nbd: eventfd: %w", err), m.mem.Close())
	}
	return nil
}

// post has f called on the ring's thread; false: the queue is closed.
func (m *mailbox) post(f func(*Queue)) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return false
	}
	m.calls = append(m.calls, f)
	if len(m.calls) == 1 {
		_, _ = unix.Write(m.fd, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // room for 2^64-2 of them
	}
	return true
}

// dead tells whether the queue is closed.
func (m *mailbox) dead() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.closed
}

func (m *mailbox) take() []func(*Queue) {
	m.mu.Lock()
	defer m.mu.Unlock()
	calls := m.calls
	m.calls = nil
	return calls
}

func (m *mailbox) close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	return errors.Join(unix.Close(m.fd), m.mem.Close())
}
