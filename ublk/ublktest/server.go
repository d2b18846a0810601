// Package ublktest serves ublk devices with small targets (null, ram, file), as
// an example of how an engine puts package ublk, queue and uring together, and
// for tests that need a disk.
//
//	Start --Add, SetParams, open--> engine thread --armed--> Start --START_DEV--> serving
//	Stop  --STOP_DEV--> engine thread: drained, closed --> Stop --DEL_DEV-->
package ublktest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/queue"
	"github.com/urbd/urbd/ublk/uapi"
	"github.com/urbd/urbd/ublk/uring"
)

// Target executes requests on the engine's thread. It answers each with
// q.Complete, at once or from a completion of its own on the ring.
type Target interface {
	Open(r *uring.Ring) error
	Request(q *queue.Queue, r *queue.Request)
	Close() error
}

// Options of a server.
type Options struct {
	Add       ublk.AddOptions
	Limits    ublk.Limits
	Sectors   uint64 // size, 512 bytes
	Target    Target
	IOTimeout time.Duration // 0: 200 ms
}

// Counts are requests by operation, and enters of the engine's ring.
type Counts struct {
	Ops    [6]uint64 // by uapi.Op*
	FUA    uint64
	Enters uint64
	Freed  uint64 // bytes given back
}

// Server serves one device.
type Server struct {
	Info uapi.DevInfo

	ctl    *ublk.Controller
	o      Options
	eng    *engine
	result chan error // what the engine thread ended with
}

// ID returns the N of /dev/ublkbN.
func (s *Server) ID() int { return int(s.Info.DevID) }

// Path returns the disk's node.
func (s *Server) Path() string { return ublk.BlockPath(s.ID()) }

// Start makes a device and serves it.
func Start(ctx context.Context, ctl *ublk.Controller, o Options) (*Server, error) {
	info, err := ctl.Add(ctx, o.Add)
	if err != nil {
		return nil, err
	}
	s := &Server{Info: info, ctl: ctl, o: o}
	if err := s.start(ctx); err != nil {
		return nil, errors.Join(err, ctl.Delete(ctx, s.ID()))
	}
	return s, nil
}

func (s *Server) start(ctx context.Context) error {
	p, err := s.o.Limits.Params(s.o.Sectors, s.Info.MaxIOBufBytes)
	if err != nil {
		return err
	}
	if err := s.ctl.SetParams(ctx, s.ID(), p); err != nil {
		return err
	}
	if err := s.serve(ctx, s.ctl.Start); err != nil {
		return err
	}
	return ublk.SetScheduler(s.ID(), "none")
}

// Recover takes over device id, whose server is gone.
func Recover(ctx context.Context, ctl *ublk.Controller, id int, o Options) (*Server, error) {
	info, err := ctl.Info(ctx, id)
	if err != nil {
		return nil, err
	}
	if info.SrvFlags != o.Add.Tag {
		return nil, fmt.Errorf("device %d carries tag %#x: not ours", id, info.SrvFlags)
	}
	if err := ctl.StartRecovery(ctx, id); err != nil {
		return nil, err
	}
	s := &Server{Info: info, ctl: ctl, o: o}
	return s, s.serve(ctx, ctl.EndRecovery)
}

// serve opens the device, starts the engine thread and makes the disk live.
func (s *Server) serve(ctx context.Context, live func(ctx context.Context, id, pid int) error) error {
	fd, err := ublk.OpenChar(ctx, s.ID())
	if err != nil {
		return err
	}
	s.eng = &engine{info: s.Info, fd: fd, target: s.o.Target}
	s.result = make(chan error, 1)
	armed := make(chan error)
	go func() { s.result <- s.eng.live(armed) }()
	if err := <-armed; err != nil {
		<-s.result
		return err
	}
	if err := live(ctx, s.ID(), os.Getpid()); err != nil {
		return errors.Join(err, s.Abandon())
	}
	timeout := s.o.IOTimeout
	if timeout == 0 {
		timeout = 200 * time.Millisecond
	}
	return ublk.SetIOTimeout(s.ID(), timeout)
}

// Stop removes the disk, waits until the engine thread has let go, and deletes
// the device.
func (s *Server) Stop(ctx context.Context) error {
	if err := s.ctl.Stop(ctx, s.ID()); err != nil {
		return err
	}
	return errors.Join(s.Wait(ctx), s.ctl.Delete(ctx, s.ID()))
}

// Wait waits for the end of the engine thread.
func (s *Server) Wait(ctx context.Context) error {
	select {
	case err := <-s.result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("engine of device %d still runs: %w", s.ID(), ctx.Err())
	}
}

// Abandon makes the engine thread leave as a dying one should: with requests in
// its hands, everything unmapped and closed. The device becomes QUIESCED.
func (s *Server) Abandon() error {
	s.eng.order.Store(orderLeave)
	s.eng.waker.Wake()
	return <-s.result
}

// Hold makes the engine keep every request that comes (true), or serve those it
// kept and all others (false).
func (s *Server) Hold(on bool) { s.tell(map[bool]uint32{true: orderHold, false: orderServe}[on]) }

// GiveBack makes the engine return idle memory.
func (s *Server) GiveBack() { s.tell(orderGiveBack) }

// tell gives an order and waits until it was taken.
func (s *Server) tell(order uint32) {
	s.eng.order.Store(order)
	s.eng.waker.Wake()
	for s.eng.order.Load() != orderNone {
		runtime.Gosched()
	}
}

// Counts returns the counters as of now.
func (s *Server) Counts() Counts {
	var c Counts
	for i := range c.Ops {
		c.Ops[i] = s.eng.ops[i].Load()
	}
	c.FUA, c.Enters, c.Freed = s.eng.fua.Load(), s.eng.enters.Load(), s.eng.freed.Load()
	return c
}

// Held returns how many requests the engine keeps.
func (s *Server) Held() int { return int(s.eng.nHeld.Load()) }

// Resident returns how many bytes of buffers were in memory at the last
// GiveBack.
func (s *Server) Resident() int { return int(s.eng.resident.Load()) }

// Orders to the engine: the one-word mailbox of this example.
const (
	orderNone uint32 = iota
	orderHold
	orderServe
	orderGiveBack
	orderLeave
)

// engine owns a device's ring, queues and target on one thread.
type engine struct {
	info    uapi.DevInfo
	fd      int
	tid     int
	target  Target
	ring    *uring.Ring
	waker   *uring.Waker
	queues  []*queue.Queue
	drained int
	err     error

	holding bool
	held    []heldRequest

	order    atomic.Uint32
	nHeld    atomic.Int64
	ops      [6]atomic.Uint64
	fua      atomic.Uint64
	enters   atomic.Uint64
	freed    atomic.Uint64
	resident atomic.Int64
}

type heldRequest struct {
	q *queue.Queue
	r *queue.Request
}

// live runs the engine, and then tears it down. The engine's thread has to be gone before the ring is closed: see
// ThreadGone.
func (e *engine) live(armed chan<- error) error {
	ended := make(chan error)
	go func() { ended <- e.run(armed) }()
	err := <-ended
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return errors.Join(err, ublk.ThreadGone(ctx, e.tid), e.teardown())
}

// run is the engine thread; it dies with the function. armed hears once when
// all tags are fetched, or why not.
func (e *engine) run(armed chan<- error) (err error) {
	runtime.LockOSThread()
	e.tid = unix.Gettid()
	debug.SetPanicOnFault(true)
	err = e.setup()
	armed <- err
	if err == nil {
		err = e.loop()
	}
	if e.waker != nil && e.drained == len(e.queues) {
		err = errors.Join(err, e.waker.Close())
	}
	return err
}

// setup makes ring and queues and arms all tags.
func (e *engine) setup() error {
	// Writing to our own disk to get memory would wait for ourselves. Not fatal
	// without CAP_SYS_RESOURCE.
	_ = unix.Prctl(unix.PR_SET_IO_FLUSHER, 1, 0, 0, 0)
	var err error
	if e.ring, err = uring.New(uring.Options{Entries: 1024, CQEntries: 8192}); err != nil {
		return err
	}
	if e.waker, err = uring.NewWaker(e.ring); err != nil {
		return err
	}
	if err := e.target.Open(e.ring); err != nil {
		return err
	}
	for id := range e.info.NrHWQueues {
		q, err := queue.New(e.ring, e, queue.Config{
			CharFD: e.fd, ID: id, Depth: e.info.QueueDepth, MaxIOBytes: int(e.info.MaxIOBufBytes),
		})
		if err != nil {
			return err
		}
		e.queues = append(e.queues, q)
		q.FetchAll()
	}
	return e.ring.Submit()
}

// loop serves until all queues are drained or it is told to leave.
func (e *engine) loop() error {
	const gap = 5 * time.Millisecond // between the turns of a busy server
	for now, before := time.Now(), (time.Time{}); e.drained < len(e.queues); before, now = now, time.Now() {
		timeout := time.Duration(-1)
		e.waker.Sleep()
		if e.order.Load() != orderNone {
			e.waker.Awake()
			timeout = 0
		}
		if err := e.ring.SubmitAndWaitBeyond(uring.Wait{Timeout: timeout, Busy: now.Sub(before) < gap}); err != nil {
			return err
		}
		e.waker.Awake()
		e.ring.Dispatch()
		e.enters.Store(e.ring.Stats().Enters)
		if leave, err := e.obey(); leave || err != nil {
			return err
		}
	}
	return e.err
}

// obey takes an order.
func (e *engine) obey() (leave bool, err error) {
	switch e.order.Load() {
	case orderNone:
		return false, nil
	case orderLeave:
		return true, nil
	case orderHold:
		e.holding = true
	case orderServe:
		e.holding = false
		for _, h := range e.held {
			e.target.Request(h.q, h.r)
		}
		e.held = e.held[:0]
		e.nHeld.Store(0)
	case orderGiveBack:
		if err := e.ring.Submit(); err != nil {
			return false, err
		}
		for _, q := range e.queues {
			freed, err := q.GiveBack()
			if err != nil {
				return false, err
			}
			e.freed.Add(uint64(freed))
			n, err := q.Resident()
			if err != nil {
				return false, err
			}
			e.resident.Store(int64(n))
		}
	}
	e.order.Store(orderNone)
	return false, nil
}

// Request counts and hands on.
func (e *engine) Request(q *queue.Queue, r *queue.Request) {
	e.ops[r.Op].Add(1)
	if r.FUA() {
		e.fua.Add(1)
	}
	if e.holding {
		e.held = append(e.held, heldRequest{q, r})
		e.nHeld.Store(int64(len(e.held)))
		return
	}
	e.target.Request(q, r)
}

// Drained notes that all tags of a queue are back.
func (e *engine) Drained(_ *queue.Queue, err error) {
	e.drained++
	e.err = errors.Join(e.err, err)
}

// teardown lets go of the device: ring, then mappings, then the descriptor.
func (e *engine) teardown() error {
	var errs []error
	if e.ring != nil {
		errs = append(errs, e.ring.Close())
	}
	for _, q := range e.queues {
		errs = append(errs, q.Close())
	}
	errs = append(errs, unix.Close(e.fd), e.target.Close())
	return errors.Join(errs...)
}
