package fault

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// disk is a file that behaves as a disk with a volatile cache.
type disk struct {
	store *os.File // what the disk holds, cache included

	schedule schedule
	retrying sync.RWMutex // A retry that blocks the disk holds it.

	mu      sync.Mutex
	fault   DiskFault
	changed chan struct{}    // closed when fault changes
	cached  map[int64][]byte // what blocks held before they were written, since the last flush; nil after play
	bad     map[int64]bool   // The sectors that fail reads until they are written.
}

// DiskFault is how a disk misbehaves; the zero value is a good disk.
type DiskFault struct {
	Read, Write, Flush syscall.Errno // what requests get
	From, To           int64         // reads and writes that touch these bytes; all if To is 0
	Drop               bool          // writes succeed and are lost
	Delay              time.Duration // of each request
	Hang               bool          // requests wait until the fault changes
	HangFlush          bool          // only flushes wait like that
	Retry              time.Duration // how long a read of a bad sector takes to fail
	RetryBlocks        bool          // all other requests wait meanwhile, as on most drives
}

// cacheBlock is what is written as a whole, or not at all, when the power fails.
const cacheBlock = 4096

// set installs a new fault, which also applies to the requests that hang.
func (d *disk) set(f DiskFault) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fault = f
	close(d.changed)
	d.changed = make(chan struct{})
}

const sectorSize = 512

// spoil makes the sectors at these offsets fail reads until they are written, as bad sectors do.
func (d *disk) spoil(offsets []int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.bad == nil {
		d.bad = map[int64]bool{}
	}
	for _, at := range offsets {
		d.bad[at/sectorSize] = true
	}
}

// hasBadSector reports whether a range has one.
func (d *disk) hasBadSector(at, n int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for sector := range d.bad {
		if (sector+1)*sectorSize > at && sector*sectorSize < at+n {
			return true
		}
	}
	return false
}

// retry takes the time that the disk needs to give up on a bad sector.
func (d *disk) retry() {
	d.mu.Lock()
	f := d.fault
	d.mu.Unlock()
	if f.RetryBlocks {
		d.retrying.Lock()
		defer d.retrying.Unlock()
	}
	time.Sleep(f.Retry)
}

// remap ends the bad sectors that a write covers. The caller holds mu.
func (d *disk) remap(at, n int64) {
	maps.DeleteFunc(d.bad, func(sector int64, _ bool) bool { return sector*sectorSize >= at && (sector+1)*sectorSize <= at+n })
}

// cutPower discards some of the writes since the last flush, and returns how many blocks were lost.
func (d *disk) cutPower(r *rand.Rand) (lost int, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var blocks []int64
	for at := range d.cached {
		blocks = append(blocks, at)
	}
	slices.Sort(blocks)
	for _, at := range blocks {
		if r.IntN(2) == 0 {
			continue
		}
		if _, err := d.store.WriteAt(d.cached[at], at); err != nil {
			return lost, err
		}
		lost++
	}
	clear(d.cached)
	return lost, nil
}

// admit waits as long as the disk makes a request wait, and returns what it gets.
func (d *disk) admit(which func(*DiskFault) syscall.Errno, from, n int64) (errno syscall.Errno, drop bool) {
	d.retrying.RLock()
	defer d.retrying.RUnlock()
	for waited := false; ; {
		d.mu.Lock()
		f, changed := d.fault, d.changed
		d.mu.Unlock()
		switch {
		case f.Hang, f.HangFlush && n == 0:
			<-changed
		case f.Delay > 0 && !waited:
			time.Sleep(f.Delay) // this is what a slow disk does
			waited = true
		case n > 0 && f.To > 0 && (from >= f.To || from+n <= f.From):
			return 0, false
		default:
			return which(&f), f.Drop
		}
	}
}

// take waits as long as the disk's speed says.
func (d *disk) take(kind requestKind, at, n int64) {
	sleepUntil(d.schedule.book(time.Now(), kind, at, n))
}

// play gives the disk a speed. From then on it keeps no old blocks for a loss of power, which would take more time than a write.
func (d *disk) play(s Speed) {
	d.mu.Lock()
	d.cached = nil
	d.mu.Unlock()
	d.schedule.set(s)
}

func (d *disk) read(b []byte, at int64) syscall.Errno {
	if errno, _ := d.admit(func(f *DiskFault) syscall.Errno { return f.Read }, at, int64(len(b))); errno != 0 {
		return errno
	}
	if d.hasBadSector(at, int64(len(b))) {
		d.retry()
		return unix.EIO
	}
	d.take(reading, at, int64(len(b)))
	_, err := d.store.ReadAt(b, at)
	return toErrno(err)
}

func (d *disk) write(b []byte, at int64) syscall.Errno {
	errno, drop := d.admit(func(f *DiskFault) syscall.Errno { return f.Write }, at, int64(len(b)))
	if errno != 0 || drop {
		return errno
	}
	d.take(writing, at, int64(len(b)))
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.remember(at, int64(len(b))); err != nil {
		return toErrno(err)
	}
	d.remap(at, int64(len(b)))
	_, err := d.store.WriteAt(b, at)
	return toErrno(err)
}

// zero is a discard or a write of zeroes.
func (d *disk) zero(at, n int64) syscall.Errno {
	errno, drop := d.admit(func(f *DiskFault) syscall.Errno { return f.Write }, at, n)
	if errno != 0 || drop {
		return errno
	}
	d.take(zeroing, at, n)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.remap(at, n)
	if data, err := d.store.Seek(at, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) || err == nil && data >= at+n {
		return 0 // The range is a hole already, so a loss of power has nothing to take back.
	}
	if err := d.remember(at, n); err != nil {
		return toErrno(err)
	}
	return toErrno(unix.Fallocate(int(d.store.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, at, n))
}

// remember keeps what a range holds before it changes in the cache.
func (d *disk) remember(at, n int64) error {
	for b := at / cacheBlock * cacheBlock; d.cached != nil && b < at+n; b += cacheBlock {
		if d.cached[b] != nil {
			continue
		}
		old := make([]byte, cacheBlock)
		if _, err := d.store.ReadAt(old, b); err != nil {
			return err
		}
		d.cached[b] = old
	}
	return nil
}

func (d *disk) flush() syscall.Errno {
	errno, _ := d.admit(func(f *DiskFault) syscall.Errno { return f.Flush }, 0, 0)
	if errno == 0 {
		d.take(flushing, 0, 0)
		d.mu.Lock()
		clear(d.cached)
		d.mu.Unlock()
	}
	return errno
}

func (d *disk) size() int64 {
	st, err := d.store.Stat()
	if err != nil {
		panic(fmt.Sprintf("fault: %s: %v", d.store.Name(), err)) // it is open
	}
	return st.Size()
}

func toErrno(err error) syscall.Errno {
	var errno syscall.Errno
	if err == nil || errors.As(err, &errno) {
		return errno
	}
	return unix.EIO
}
