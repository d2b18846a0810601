package engine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/ublk/uring"
)

// This file starts the engine's thread, and closes what the thread owned after it has ended.

// launch starts the engine's goroutine, and waits until it runs or has failed to set itself up. Another
// goroutine closes what the engine owned, but only after the engine's thread is gone.
//
// This order matters to ublk (Linux 6.12). When a ring is closed, the driver looks once at which requests
// the dying server holds, and has them delivered again to the next server. A request that arrived just
// before is still waiting for the server's thread to take it. If that thread is alive, it takes the request,
// for a ring that nobody reads any more. The request is then never completed, and the driver waits for it
// for ever while it holds the device's mutex. If the thread is gone, the driver takes the request back.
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

// thread is the engine's goroutine. It ends with its thread still locked, so that the runtime destroys the
// thread. That also ends the thread's role as the daemon task of the queues.
func (e *Engine) thread(ready, ended chan<- error) {
	runtime.LockOSThread()
	if unix.Gettid() == os.Getpid() {
		// The main thread never ends, so the engine must not run on it.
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
		// No device has been served yet, so the order of launch does not matter.
		ready <- errors.Join(err, e.leave(), e.release())
		return
	}
	ready <- nil
	err := e.run()
	ended <- errors.Join(err, e.leave())
}

// setup makes the ring and the memory that the thread owns.
func (e *Engine) setup() error {
	// An allocation of this thread must never wait for writes to our own device. The call needs
	// CAP_SYS_RESOURCE, which the daemon has and tests do without.
	_ = unix.Prctl(unix.PR_SET_IO_FLUSHER, 1, 0, 0, 0)
	o := e.cfg.Ring
	if o.Entries == 0 {
		o.Entries, o.CQEntries = 1024, 4096
	}
	var err error
	if e.ring, err = uring.New(o); err != nil {
		return err
	}
	_ = e.ring.DismissIdleWorkers() // If this fails, an idle resource only costs a little more.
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

// run runs the loop until the engine is stopped. It turns a panic into an error.
func (e *Engine) run() (err error) {
	defer func() {
		if v := recover(); v != nil {
			e.broken = true
			err = panicked(e.cfg.Name, v)
			if n := e.cfg.RequestJournal; n != nil {
				n.blameOnlyTaken()
			}
		}
	}()
	for !e.finished() {
		e.turn()
	}
	for _, v := range e.vols {
		v.closeRegions()
	}
	for !e.finished() {
		e.turn()
	}
	if n := e.cfg.RequestJournal; n != nil {
		n.clearLive()
	}
	return nil
}

// leave closes what only the engine's own thread can close. After a panic it leaves the waker open, because
// closing it would run the ring once more.
func (e *Engine) leave() error {
	e.keepDiskLocks() // This comes first, because a caller whom the mailbox refuses may close the files.
	e.box.close()
	if e.waker == nil || e.broken {
		return nil
	}
	return guard(e.waker.Close)
}

// lockingDisk is a Disk whose files can stay locked until the kernel has ended their I/O.
type lockingDisk interface {
	KeepLocks()
}

// keepDiskLocks keeps the next engine from opening files for which a panic has left I/O in flight. Our
// writes could otherwise land after those of that engine. A disk that was given up keeps its locks anyway.
func (e *Engine) keepDiskLocks() {
	for _, v := range e.vols {
		if d, ok := v.disk.(lockingDisk); ok && v.disk.InFlight() > 0 {
			d.KeepLocks()
		}
	}
}

// release closes everything else, after the thread is gone; launch explains the order. After a panic it
// closes descriptors and unmaps memory while I/O may still be in flight. That is safe because the kernel
// holds its own references. If closing one thing panics, the others are still closed.
func (e *Engine) release() error {
	debug.SetPanicOnFault(true)
	for _, c := range e.peers {
		if c.link != nil {
			c.link.AwaitOffload()
		}
	}
	var errs []error
	if e.ring != nil {
		errs = append(errs, guard(e.ring.Close))
	}
	for _, v := range e.vols {
		if v.queue != nil {
			errs = append(errs, guard(v.queue.Close))
		}
		errs = append(errs, guard(v.endChecksums))
	}
	for _, c := range e.peers {
		errs = append(errs, guard(c.release))
	}
	e.comparisons.hashing.Wait()
	e.overwrites.release()
	if e.pool != nil && !e.hangs() {
		errs = append(errs, guard(e.pool.close))
	}
	return errors.Join(errs...)
}

// guard calls f, and turns a panic in f into an error.
func guard(f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("while closing: %v", v)
		}
	}()
	return f()
}

// threadExitTimeout is how long we wait for the end of a thread whose disk hangs. The kernel keeps such a
// thread until its flush has ended. Only ublk needs the thread to be gone, so the limit applies only to an
// engine without block devices.
const threadExitTimeout = time.Second

// socketQueue is a Queue that can be closed while the engine's thread is still there.
type socketQueue interface {
	ClosesBesideThread()
}

// serves reports whether any volume has a block device. An NBD socket does not count.
func (e *Engine) serves() bool {
	for _, v := range e.vols {
		if _, isSocket := v.queue.(socketQueue); v.queue != nil && !isSocket {
			return true
		}
	}
	return false
}

// IsHeldByDisk reports whether a disk that was given up would keep the engine from ending, and so would keep the next
// engine from taking over its block devices. A thread does not end before its workers in the kernel, and a worker
// waits for the disk in a flush, for example.
func (e *Engine) IsHeldByDisk(ctx context.Context) (bool, error) {
	mayBe, err := call(ctx, e, func(reply chan<- bool) { reply <- e.hangs() && e.serves() })
	return mayBe && hasBlockedWorker(e.tid), err
}

// hasBlockedWorker reports whether a worker of io_uring for the thread tid is in a sleep that no signal ends.
func hasBlockedWorker(tid int) bool {
	name := fmt.Sprintf("iou-wrk-%d", tid)
	blocked := fmt.Sprintf("(%.15s) D ", name) // The kernel cuts names to 15 bytes.
	tasks, _ := filepath.Glob("/proc/self/task/*/stat")
	return slices.ContainsFunc(tasks, func(file string) bool {
		stat, _ := os.ReadFile(file) // The thread may have ended.
		return strings.Contains(string(stat), blocked)
	})
}

// watch waits until the engine's thread is gone, and then closes what the engine owned.
func (e *Engine) watch(ended <-chan error) {
	err := <-ended
	task := fmt.Sprintf("/proc/self/task/%d", e.tid)
	stuck := time.Now().Add(threadExitTimeout)
	backoff := pause.Backoff{First: 100 * time.Microsecond, Max: 10 * time.Millisecond}
	for {
		if _, err := os.Stat(task); err != nil || e.hangs() && !e.serves() && time.Now().After(stuck) {
			break
		}
		time.Sleep(backoff.Next()) // There is no call that waits for the end of a thread.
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
