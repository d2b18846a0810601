package queue

import (
	"errors"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/uapi"
	"github.com/urbd/urbd/ublk/uring"
)

// Sink takes what a queue delivers, on the ring's thread.
type Sink interface {
	// Request is a new request, to be answered by q.Complete, now or later.
	Request(q *Queue, r *Request)
	// Drained says that the kernel has taken all tags back: nothing of the
	// queue is in flight, and Close may follow. err is nil after a stop or a
	// quiesce, else the first refusal of a command.
	Drained(q *Queue, err error)
}

// Config of a queue. Depth and MaxIOBytes are what ADD_DEV answered, not what
// was asked for.
type Config struct {
	CharFD     int    // /dev/ublkcN, which must outlive the queue
	ID         uint16 // of the queue within its device
	Depth      uint16 // tags
	MaxIOBytes int    // max_io_buf_bytes: the size of a buffer
	Reserve    int    // buffers populated from the start and never given back; 0: 16
}

// defaultReserve is how many requests never wait for a page.
const defaultReserve = 16

// port sends I/O commands. It is the ring, or a fake driver in tests.
type port interface {
	command(op uapi.CmdOp, c uapi.IOCmd, t uring.Token)
}

// Queue is one hardware queue. It is used from its ring's thread alone, which
// is the queue's daemon for the kernel.
type Queue struct {
	cfg   Config
	sink  Sink
	port  port
	ring  *uring.Ring
	kind  uring.Kind
	descs []uapi.IODesc // the kernel's, read-only
	mmap  []byte        // what descs lies in
	reqs  []Request     // by tag
	bufs  *pool

	nGone int
	err   error // the first refusal of a command
	told  bool  // Drained was called
}

// New reserves the queue's memory: address space for Depth buffers, locked
// when touched, with the first Reserve of them populated. It plugs the queue into
// ring but issues no command yet.
func New(ring *uring.Ring, sink Sink, cfg Config) (*Queue, error) {
	q, err := build(sink, cfg, nil)
	if err != nil {
		return nil, err
	}
	q.ring = ring
	q.port = &ringPort{ring: ring, fd: cfg.CharFD}
	q.kind = ring.Attach((*completions)(q))
	ring.Fix(q.bufs.mem, cfg.MaxIOBytes)
	return q, nil
}

// build makes all of a queue that needs neither driver nor ring.
func build(sink Sink, cfg Config, descs []uapi.IODesc) (*Queue, error) {
	if cfg.Depth == 0 || cfg.Depth > uapi.MaxQueueDepth || cfg.MaxIOBytes <= 0 {
		panic(fmt.Sprintf("ublk: queue of depth %d with buffers of %d bytes", cfg.Depth, cfg.MaxIOBytes))
	}
	if cfg.Reserve == 0 {
		cfg.Reserve = defaultReserve
	}
	q := &Queue{cfg: cfg, sink: sink, descs: descs, reqs: make([]Request, cfg.Depth)}
	var err error
	if q.bufs, err = newPool(cfg); err != nil {
		return nil, fmt.Errorf("ublk: buffers of queue %d: %w", cfg.ID, err)
	}
	for i := range q.reqs {
		q.reqs[i].Tag = uint16(i)
		q.reqs[i].buf, q.reqs[i].bufID = q.bufs.buffer(i), i
	}
	return q, nil
}

// ringPort fills SQEs.
type ringPort struct {
	ring *uring.Ring
	fd   int
}

func (p *ringPort) command(op uapi.CmdOp, c uapi.IOCmd, t uring.Token) {
	s := p.ring.SQE().URingCmd(p.fd, uint32(op)).SetToken(t)
	*(*uapi.IOCmd)(s.Cmd()) = c
}

// FetchAll arms all tags, and then maps their descriptors. The calling thread becomes the queue's daemon. It is called
// once for each queue.
//
// The order matters. In START_USER_RECOVERY, a kernel before 6.16 forgets a dead server's mapping (ub->mm) only if that
// server had fetched all tags, and until then it lets no other process map. So a server that died between mapping and
// fetching could not be replaced.
//
// If the mapping fails, nobody can answer the armed tags, and only the end of the ring takes them back. So FetchAll
// panics, and the next server can map.
func (q *Queue) FetchAll() {
	for i := range q.reqs {
		if q.reqs[i].state != idle {
			panic(fmt.Sprintf("ublk: tag %d of queue %d fetched twice", i, q.cfg.ID))
		}
		q.arm(&q.reqs[i], uapi.IOFetchReq, 0)
	}
	if q.ring == nil {
		return // a test's driver has descriptors of its own
	}
	if err := errors.Join(q.ring.Submit(), q.mapDescs()); err != nil {
		panic(fmt.Sprintf("ublk: fetch of queue %d: %v", q.cfg.ID, err))
	}
}

func (q *Queue) mapDescs() (err error) {
	page := unix.Getpagesize()
	q.mmap, err = unix.Mmap(q.cfg.CharFD, int64(q.cfg.ID)*int64(uapi.QueueMapStride(page)),
		uapi.QueueMapSize(len(q.reqs), page), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return fmt.Errorf("map descriptors: %w", err)
	}
	q.descs = unsafe.Slice((*uapi.IODesc)(unsafe.Pointer(&q.mmap[0])), len(q.reqs))
	return nil
}

// arm sends the tag to the kernel.
func (q *Queue) arm(r *Request, op uapi.CmdOp, res int32) {
	r.state = armed
	addr := uint64(uintptr(unsafe.Pointer(unsafe.SliceData(r.buf))))
	q.port.command(op, uapi.IOCmd{QID: q.cfg.ID, Tag: r.Tag, Result: res, Addr: addr},
		uring.MakeToken(q.kind, uint8(op), r.Gen, uint32(r.Tag)))
}

// Complete answers the tag's request: res is 0 for success, or a negative errno.
// A READ's data must be in Request.Data. The Request and its Data are the
// kernel's from here on. The commit goes with the next submit.
func (q *Queue) Complete(tag uint16, res int32) {
	r := &q.reqs[tag]
	if r.state != owned {
		panic(fmt.Sprintf("ublk: tag %d of queue %d completed, but it is not ours", tag, q.cfg.ID))
	}
	if r.Data != nil && r.bufID >= 0 {
		q.bufs.dirty[r.bufID] = true
	}
	q.arm(r, uapi.IOCommitAndFetchReq, r.result(res))
}

// completions is the queue as the ring sees it.
type completions Queue

// Complete takes the completion of a FETCH or COMMIT_AND_FETCH, which delivers a request or aborts the tag.
func (c *completions) Complete(t uring.Token, res int32, _ uint32) {
	q := (*Queue)(c)
	r := &q.reqs[t.Index()]
	if r.state != armed || r.Gen != t.Gen() {
		panic(fmt.Sprintf("ublk: queue %d: completion %v for a tag that is not with the kernel", q.cfg.ID, t))
	}
	if res == uapi.IOResOK {
		d := q.descs[t.Index()]
		r.load(&d)
		q.sink.Request(q, r)
		return
	}
	q.retire(r, res)
}

// retire takes a tag out of use: the device stops or is quiesced (ABORT), or
// the kernel refused a command of ours, which it never should.
func (q *Queue) retire(r *Request, res int32) {
	r.state = gone
	q.nGone++
	if res != uapi.IOResAbort && q.err == nil {
		q.err = refusal(q.cfg.ID, r.Tag, res)
	}
	if q.nGone == len(q.reqs) && !q.told {
		q.told = true
		q.sink.Drained(q, q.err)
	}
}

// refusal says what a bad result of an I/O command means.
func refusal(queue, tag uint16, res int32) error {
	if res > 0 {
		return fmt.Errorf("ublk: queue %d tag %d: unexpected result %d, which asks for a mode that was not negotiated", queue, tag, res)
	}
	errno := unix.Errno(-res)
	why := ""
	switch errno {
	case unix.EINVAL:
		why = ": wrong thread, tag, queue, buffer or command"
	case unix.EBUSY:
		why = ": the tag is armed already"
	}
	return fmt.Errorf("ublk: queue %d tag %d: command refused: %w%s", queue, tag, errno, why)
}

// Request returns the record of tag, which means something while we own it.
func (q *Queue) Request(tag uint16) *Request { return &q.reqs[tag] }

// ID returns the queue's number within its device.
func (q *Queue) ID() uint16 { return q.cfg.ID }

// Err returns the first refusal of a command: it takes its tag out of use and
// is fatal for the device, but the other tags are served on.
func (q *Queue) Err() error { return q.err }

// Close unplugs the queue, unmaps the descriptors and frees the memory. The
// queue must be drained, or its ring already closed: the kernel would else go
// on writing to the buffers. /dev/ublkcN may be closed after it.
func (q *Queue) Close() error {
	var errs []error
	if q.ring != nil {
		q.ring.Detach(q.kind)
		q.ring = nil
	}
	if q.mmap != nil {
		errs = append(errs, unix.Munmap(q.mmap))
		q.mmap, q.descs = nil, nil
	}
	for i := range q.reqs {
		if m := q.reqs[i].own; m != nil {
			errs = append(errs, m.Close())
		}
	}
	return errors.Join(append(errs, q.bufs.close())...)
}
