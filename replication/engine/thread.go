package engine

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/uring"
)

var epoch = time.Now()

func monotonic() int64 { return int64(time.Since(epoch)) + 1 }

// launch starts the engine's goroutine and waits until it runs or could not be
// set up. What the engine had is closed by another goroutine, once the thread is gone.
//
// The order matters to ublk (6.12). When a ring is closed, the driver looks once which
// requests a dying server has in its hands, and has them delivered again to the next one.
// A request that came a moment before waits for the server's thread to take it. If that
// lives, it takes it, for a ring that nobody reads any more: the request is never
// completed, and the driver waits for it for ever, with the device's mutex. From a thread
// that is gone the driver takes it back.
func (e *Engine) launch() error {
	ready := make(chan error, 1)
	ended := make(chan error, 1)
	go e.thread(ready, ended)
	if err := <-ready; err != nil {
		return err
	}
	go e.watch(ended)
	return nil
}

// thread is the engine's goroutine. It ends with its thread still locked, so
// that the runtime destroys the thread, and with it its place as the queues'
// daemon.
func (e *Engine) thread(ready, ended chan<- error) {
	runtime.LockOSThread()
	if unix.Gettid() == os.Getpid() {
		// The main thread never ends: the engine must not own it.
		moved := make(chan struct{})
		go func() {
			runtime.LockOSThread()
			close(moved)
			e.thread(ready, ended)
		}()
		<-moved
		runtime.UnlockOSThread()
		return
	}
	e.tid = unix.Gettid()
	debug.SetPanicOnFault(true)
	if err := e.setup(); err != nil {
		ready <- errors.Join(err, e.leave(), e.release()) // no device was served yet
		return
	}
	ready <- nil
	err := e.run()
	ended <- errors.Join(err, e.leave())
}

// setup makes what the thread owns.
func (e *Engine) setup() error {
	// Memory that this thread needs must not wait for writes to our own device.
	// It needs CAP_SYS_RESOURCE; the daemon sees to that, tests do without.
	e.stats.IOFlusher = unix.Prctl(unix.PR_SET_IO_FLUSHER, 1, 0, 0, 0) == nil
	o := e.cfg.Ring
	if o.Entries == 0 {
		o.Entries, o.CQEntries = 1024, 4096
	}
	var err error
	if e.ring, err = uring.New(o); err != nil {
		return err
	}
	_ = e.ring.DismissIdleWorkers() // without it an idle resource costs a little more
	if e.waker, err = uring.NewWaker(e.ring); err != nil {
		return err
	}
	if e.pool, err = newPool(e.cfg.MaxBuffers, e.cfg.Reserves, !e.cfg.Unlocked); err != nil {
		return err
	}
	e.ring.Fix(e.pool.arena, maxPayload)
	if e.zeros, err = zeroPages(); err != nil {
		return err
	}
	e.now = e.cfg.Now()
	e.box.open(e.waker)
	return nil
}

// run turns the loop until the engine is stopped. A panic is an error here.
func (e *Engine) run() (err error) {
	defer func() {
		if v := recover(); v != nil {
			e.broken = true
			err = panicked(e.cfg.Name, v)
			if n := e.cfg.Notebook; n != nil {
				n.dies()
			}
		}
	}()
	for !e.finished() {
		e.turn()
	}
	if n := e.cfg.Notebook; n != nil {
		n.leaves()
	}
	return nil
}

// leave is what only the thread itself can close. After a panic the waker stays: it
// would run the ring once more.
func (e *Engine) leave() error {
	e.box.close()
	if e.waker == nil || e.broken {
		return nil
	}
	return guard(e.waker.Close)
}

// release closes the rest, when the thread is gone: see launch. After a panic nothing
// of it is in order: descriptors are closed and memory is unmapped under whatever is in
// flight, which holds references of its own. Whatever of it panics does not keep the
// rest from being released.
func (e *Engine) release() error {
	debug.SetPanicOnFault(true)
	var errs []error
	if e.ring != nil {
		errs = append(errs, guard(e.ring.Close))
	}
	for _, v := range e.vols {
		if v.queue != nil {
			errs = append(errs, guard(v.queue.Close))
		}
	}
	for _, c := range e.peers {
		errs = append(errs, guard(c.release))
	}
	if e.pool != nil && !e.hangs() {
		errs = append(errs, guard(e.pool.close))
	}
	return errors.Join(errs...)
}

// guard makes an error of a panic in f.
func guard(f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("while closing: %v", v)
		}
	}()
	return f()
}

// threadPatience is how long an engine's thread may take to end whose disk hangs: the
// kernel keeps it until a flush has ended. That matters to ublk alone.
const threadPatience = time.Second

// serves tells whether a volume has a block device.
func (e *Engine) serves() bool {
	for _, v := range e.vols {
		if v.queue != nil {
			return true
		}
	}
	return false
}

// watch waits until the engine's thread is gone and closes what it had.
func (e *Engine) watch(ended <-chan error) {
	err := <-ended
	task := fmt.Sprintf("/proc/self/task/%d", e.tid)
	stuck := time.Now().Add(threadPatience)
	for wait := 100 * time.Microsecond; ; wait = min(2*wait, 10*time.Millisecond) {
		if _, err := os.Stat(task); err != nil || e.hangs() && !e.serves() && time.Now().After(stuck) {
			break
		}
		time.Sleep(wait) // a thread's end can't be waited for
	}
	close(e.left)
	e.serving.Lock()
	e.err = errors.Join(err, e.release())
	e.serving.Unlock()
	e.tracer.close()
	close(e.dead)
	if e.cfg.Died != nil && e.broken {
		e.cfg.Died(e.err)
	}
}
