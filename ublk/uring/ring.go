package uring

import (
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Handler takes the completions of its Kind, on the ring's thread. It may fill
// further SQEs. flags: CQE*.
type Handler interface {
	Complete(t Token, res int32, flags uint32)
}

// Options of a Ring.
type Options struct {
	Entries   uint32 // submission queue, a power of two; 0: 1024
	CQEntries uint32 // completion queue, for all that can be in flight; 0: 4 x Entries
	SQE128    bool   // 128-byte SQEs, which ublk's control commands need
}

// Stats counts since New.
type Stats struct {
	Enters  uint64 // io_uring_enter calls
	SQEs    uint64 // submissions that the kernel took
	CQEs    uint64 // completions dispatched
	Dropped uint64 // completions without a handler
}

// Ring is one io_uring. Not for concurrent use: see the package comment.
type Ring struct {
	fd int

	sqHead, sqTail *uint32 // shared: the kernel moves head, we move tail
	sqFlags        *uint32
	sqMask, sqSize uint32
	tail           uint32 // next SQE to hand out; published when submitting
	sqes           unsafe.Pointer
	sqeShift       uint

	cqHead, cqTail *uint32 // shared: we move head, the kernel moves tail
	cqMask         uint32
	head           uint32 // next CQE to read; published after a batch
	cqes           unsafe.Pointer

	wait     *waitArg
	handlers [256]Handler // by Kind; 0 stays nil
	lastKind Kind

	keeps       bool        // see KeepProcessors
	pollHistory pollHistory // see PollFirst

	regions []*region // see Fix
	fixing  bool      // the table of their buffers is there

	stats     Stats
	ringMem   []byte
	sqeMem    []byte
	waitMem   []byte
	noSQArray bool
}

// waitArg has what system calls reach through a second pointer. It lies outside the Go heap, because a stack may move.
type waitArg struct {
	arg geteventsArg
	ts  timespec
	buf unix.Iovec // of memory off the heap
}

// New makes a ring for the calling thread, which must be locked.
func New(o Options) (*Ring, error) {
	if o.Entries == 0 {
		o.Entries = 1024
	}
	if o.CQEntries == 0 {
		o.CQEntries = 4 * o.Entries
	}
	r := &Ring{fd: -1}
	p, err := r.setup(o)
	if err != nil {
		return nil, err
	}
	if err := r.mapRings(p); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// setup makes the ring's file, without NO_SQARRAY where the kernel (before 6.6)
// does not know it.
func (r *Ring) setup(o Options) (*params, error) {
	flags := uint32(setupCQSize | setupSubmitAll | setupSingleIssuer | setupDeferTaskrun | setupTaskrunFlag | setupNoSQArray)
	if o.SQE128 {
		flags |= setupSQE128
	}
	p := &params{cqEntries: o.CQEntries, flags: flags}
	fd, errno := sysSetup(o.Entries, p)
	if errno == unix.EINVAL {
		p = &params{cqEntries: o.CQEntries, flags: flags &^ setupNoSQArray}
		fd, errno = sysSetup(o.Entries, p)
	}
	if errno != 0 {
		return nil, setupError(o, errno)
	}
	r.fd = fd
	r.noSQArray = p.flags&setupNoSQArray != 0
	const need = featSingleMmap | featNoDrop | featSubmitStable | featExtArg
	if p.features&need != need {
		return nil, errors.Join(fmt.Errorf("io_uring: kernel lacks features %#x: it must be 6.1 or newer", need&^p.features), r.Close())
	}
	return p, nil
}

// setupError says what to do about a refused io_uring_setup.
func setupError(o Options, errno syscall.Errno) error {
	what := fmt.Sprintf("io_uring_setup(%d entries, %d completions)", o.Entries, o.CQEntries)
	switch errno {
	case unix.EPERM:
		return fmt.Errorf("%s: %w: set sysctl kernel.io_uring_disabled to 0, or to 1 and give the process CAP_SYS_ADMIN or the group of kernel.io_uring_group; in a container allow system calls 425-427", what, errno)
	case unix.ENOSYS:
		return fmt.Errorf("%s: %w: this kernel has no io_uring (CONFIG_IO_URING), or a seccomp filter hides it", what, errno)
	case unix.EINVAL:
		return fmt.Errorf("%s: %w: SINGLE_ISSUER and DEFER_TASKRUN need kernel 6.1; entries are powers of two up to 32768, completions up to 65536", what, errno)
	case unix.ENOMEM:
		return fmt.Errorf("%s: %w: raise RLIMIT_MEMLOCK", what, errno)
	}
	return fmt.Errorf("%s: %w", what, errno)
}

// mapRings maps the two rings and the SQEs.
func (r *Ring) mapRings(p *params) error {
	const prot, share = unix.PROT_READ | unix.PROT_WRITE, unix.MAP_SHARED | unix.MAP_POPULATE
	size := p.cqOff.cqes + p.cqEntries*uint32(unsafe.Sizeof(cqe{}))
	if !r.noSQArray {
		size = max(size, p.sqOff.array+4*p.sqEntries)
	}
	var err error
	if r.ringMem, err = unix.Mmap(r.fd, offRings, int(size), prot, share); err != nil {
		return fmt.Errorf("map %d bytes of rings: %w", size, err)
	}
	r.sqeShift = 6
	if p.flags&setupSQE128 != 0 {
		r.sqeShift = 7
	}
	if r.sqeMem, err = unix.Mmap(r.fd, offSQEs, int(p.sqEntries)<<r.sqeShift, prot, share); err != nil {
		return fmt.Errorf("map %d submission entries: %w", p.sqEntries, err)
	}
	if r.waitMem, err = unix.Mmap(-1, 0, unix.Getpagesize(), prot, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_POPULATE); err != nil {
		return fmt.Errorf("map wait argument: %w", err)
	}
	r.point(p)
	return nil
}

// point sets the pointers to the shared words in the mappings.
func (r *Ring) point(p *params) {
	base := unsafe.Pointer(&r.ringMem[0])
	word := func(off uint32) *uint32 { return (*uint32)(unsafe.Add(base, off)) }
	r.sqHead, r.sqTail = word(p.sqOff.head), word(p.sqOff.tail)
	r.sqFlags = word(p.sqOff.flags)
	r.sqMask, r.sqSize = p.sqEntries-1, p.sqEntries
	r.sqes = unsafe.Pointer(&r.sqeMem[0])
	r.cqHead, r.cqTail = word(p.cqOff.head), word(p.cqOff.tail)
	r.cqMask = p.cqEntries - 1
	r.cqes = unsafe.Add(base, p.cqOff.cqes)
	if !r.noSQArray {
		for i := range p.sqEntries {
			*word(p.sqOff.array + 4*i) = i
		}
	}
	r.wait = (*waitArg)(unsafe.Pointer(&r.waitMem[0]))
	r.wait.arg.sigmaskSz = 8
	r.wait.arg.ts = uint64(uintptr(unsafe.Pointer(&r.wait.ts)))
}

// Close unmaps and closes the ring. The kernel cancels what is in flight, but
// not before this thread or the process lets go of it: buffers stay in use
// until then, so drain first. A second Close does nothing.
func (r *Ring) Close() error {
	var errs []error
	r.keep(false)
	for _, mem := range []*[]byte{&r.ringMem, &r.sqeMem, &r.waitMem} {
		if *mem != nil {
			errs = append(errs, unix.Munmap(*mem))
			*mem = nil
		}
	}
	if r.fd >= 0 {
		errs = append(errs, unix.Close(r.fd))
		r.fd = -1
	}
	return errors.Join(errs...)
}

// Attach plugs h in and returns its Kind. Numbers are reused as late as
// possible. Panics when all 255 are taken.
func (r *Ring) Attach(h Handler) Kind {
	if h == nil {
		panic("uring: attach of a nil handler")
	}
	for range 255 {
		r.lastKind++
		if r.lastKind != 0 && r.handlers[r.lastKind] == nil {
			r.handlers[r.lastKind] = h
			return r.lastKind
		}
	}
	if r.handlers[255] == nil {
		r.handlers[255] = h
		return 255
	}
	panic("uring: all 255 kinds are taken")
}

// Detach frees k. Completions that still come for it are dropped and counted;
// drain before, or the next owner of the number may see them.
func (r *Ring) Detach(k Kind) {
	if r.handlers[k] == nil {
		panic(fmt.Sprintf("uring: detach of kind %d, which is not attached", k))
	}
	r.handlers[k] = nil
}

// SQE hands out a cleared submission entry, good until the next call of SQE,
// Reserve or a submit. When the queue is full it is submitted first.
func (r *Ring) SQE() *SQE {
	if r.tail-atomic.LoadUint32(r.sqHead) == r.sqSize {
		r.makeRoom()
	}
	p := unsafe.Add(r.sqes, uintptr(r.tail&r.sqMask)<<r.sqeShift)
	r.tail++
	s := (*SQE)(p)
	*s = SQE{}
	if r.sqeShift == 7 {
		*(*SQE)(unsafe.Add(p, 64)) = SQE{}
	}
	return s
}

// Reserve makes room for n SQEs that must go in one submit, such as a chain of
// links.
func (r *Ring) Reserve(n uint32) {
	if n > r.sqSize {
		panic(fmt.Sprintf("uring: reserve %d of %d submission entries", n, r.sqSize))
	}
	if r.tail-atomic.LoadUint32(r.sqHead)+n > r.sqSize {
		r.makeRoom()
	}
}

// Pending returns how many filled SQEs wait for a submit.
func (r *Ring) Pending() uint32 { return r.tail - atomic.LoadUint32(r.sqHead) }

// makeRoom submits until the queue is empty. A handler may be running, so it cannot dispatch completions. It only
// releases those that have been dispatched.
func (r *Ring) makeRoom() {
	for try := 0; r.Pending() > 0; try++ {
		atomic.StoreUint32(r.cqHead, r.head)
		err := r.enter(syscall.Syscall6, 0, 0, false)
		if err == nil {
			continue
		}
		if try > 5000 || (err != unix.EAGAIN && err != unix.EBUSY && err != unix.EINTR) {
			panic(fmt.Sprintf("uring: kernel takes no submissions: %v", err))
		}
		if err != unix.EINTR {
			time.Sleep(time.Millisecond) // short of memory: nothing to wait for
		}
	}
}

// Submit hands all filled SQEs to the kernel without waiting.
func (r *Ring) Submit() error {
	if r.Pending() == 0 {
		return nil
	}
	return notError(r.enter(syscall.Syscall6, 0, 0, false))
}

// SubmitAndWait hands all filled SQEs to the kernel and waits for min
// completions, at most for timeout (negative: for ever; 0: only run what is
// ready). It is one io_uring_enter, the thread's only blocking call. Timeout,
// EINTR and a kernel short of memory are no errors: dispatch and call again.
func (r *Ring) SubmitAndWait(min uint32, timeout time.Duration) error {
	if min > 0 && (timeout < 0 || timeout > shortWait) {
		return r.submitAndWait(blockingSyscall6, min, timeout)
	}
	return r.submitAndWait(syscall.Syscall6, min, timeout)
}

func (r *Ring) submitAndWait(call syscall6, min uint32, timeout time.Duration) error {
	if timeout == 0 {
		min = 0
	}
	ext := timeout > 0 && min > 0
	if ext {
		r.wait.ts = timespec{int64(timeout / time.Second), int64(timeout % time.Second)}
	}
	return notError(r.enter(call, min, enterGetEvents, ext))
}

// notError drops what a caller answers by calling again.
func notError(err error) error {
	switch err {
	case nil, unix.ETIME, unix.EINTR, unix.EAGAIN, unix.EBUSY:
		return nil
	case unix.EEXIST:
		return fmt.Errorf("io_uring_enter: %w: this thread does not own the ring", err)
	}
	return fmt.Errorf("io_uring_enter: %w", err)
}

// enter is the system call.
func (r *Ring) enter(call syscall6, min, flags uint32, ext bool) error {
	atomic.StoreUint32(r.sqTail, r.tail)
	submit := r.Pending()
	var arg, size uintptr
	if ext {
		flags |= enterExtArg
		arg, size = uintptr(unsafe.Pointer(&r.wait.arg)), unsafe.Sizeof(geteventsArg{})
	}
	r.stats.Enters++
	n, _, errno := call(unix.SYS_IO_URING_ENTER, uintptr(r.fd), uintptr(submit), uintptr(min), uintptr(flags), arg, size)
	if errno != 0 {
		return errno
	}
	r.stats.SQEs += uint64(n)
	return nil
}

// Dispatch hands all completions that are there to their handlers and returns
// their number. What arrives meanwhile waits for the next call.
func (r *Ring) Dispatch() int {
	tail := atomic.LoadUint32(r.cqTail)
	n := int(tail - r.head)
	if n == 0 {
		return 0
	}
	for r.head != tail {
		c := *(*cqe)(unsafe.Add(r.cqes, uintptr(r.head&r.cqMask)*unsafe.Sizeof(cqe{})))
		r.head++
		t := Token(c.userData)
		if h := r.handlers[t.Kind()]; h != nil {
			h.Complete(t, c.res, c.flags)
		} else {
			r.stats.Dropped++
		}
	}
	atomic.StoreUint32(r.cqHead, r.head)
	r.stats.CQEs += uint64(n)
	return n
}

// Undispatched reports whether completions wait for Dispatch.
func (r *Ring) Undispatched() bool {
	return atomic.LoadUint32(r.cqTail) != r.head || atomic.LoadUint32(r.sqFlags)&sqCQOverflow != 0
}

// Stats returns the counters.
func (r *Ring) Stats() Stats { return r.stats }
