package openers

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/pause"
)

// This file is the helper process, which opens and closes disks for an inquiry: the test of whether anybody else has a
// disk open (see doc.go). The daemon sends it steps as lines of JSON, and gets a result for each. The marker is the one
// page that the helper reads ahead, and that only the last close of a disk waits for.
//
// The daemon must not open a disk that it serves. If it died while one of its threads waited in close, that thread
// would keep the next daemon from taking over.

// op is what the daemon asks of the helper.
type op string

const (
	opOpen   op = "open"   // Open the disk at Path and look at its page cache.
	opMark   op = "mark"   // Start to read the marker.
	opReopen op = "reopen" // Close the disk, open it again and look at its page cache.
	opUnmark op = "unmark" // Drop the marker's page once it has been read.
	opBlank  op = "blank"  // Find out whether a disk without a page is open.
	opEnd    op = "end"    // Close the disk and end the session.
)

// step is one line from the daemon. A session is the steps of one inquiry.
type step struct {
	Session uint64 `json:"Session"`
	Op      op     `json:"Op"`
	Path    string `json:"Path,omitempty"`
}

// result is the helper's answer to a step.
type result struct {
	Session uint64 `json:"Session"`
	Err     string `json:"Err,omitempty"`
	Marker  int64  `json:"Marker,omitempty"` // The marker's offset in bytes; -1 if the disk is smaller than a page.
	Cached  bool   `json:"Cached,omitempty"` // The page cache has pages.
	Others  bool   `json:"Others,omitempty"` // The page cache has pages other than the marker.
	Last    bool   `json:"Last,omitempty"`   // Our close is the last one. It may not have returned yet.
	Ended   bool   `json:"Ended,omitempty"`  // The helper has closed the disk for good.
}

// Serve is the main of the helper process. It serves any number of inquiries at once, each on a
// thread of its own, so a disk that hangs holds up no other. It returns when in ends.
func Serve(in io.Reader, out io.Writer) error {
	var writing sync.Mutex
	sessions := map[uint64]chan step{}
	for decoder := jsonform.NewReader(in); ; {
		var s step
		if err := decoder.Read(&s); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read the daemon's request: %w", err)
		}
		if sessions[s.Session] == nil {
			steps := make(chan step, 1) // The daemon sends a step only after the previous one is answered.
			sessions[s.Session] = steps
			go serveSession(steps, func(r result) {
				writing.Lock()
				defer writing.Unlock()
				r.Session = s.Session
				_ = jsonform.Write(out, r) // If the daemon has gone, the input ends too.
			})
		}
		if s.Op == opEnd {
			close(sessions[s.Session])
			delete(sessions, s.Session)
		} else {
			sessions[s.Session] <- s
		}
	}
}

// openDisk is the helper's state for the disk of one session.
type openDisk struct {
	path   string
	fd     int // It is -1 while the disk is closed.
	size   int64
	marker int64
}

func serveSession(steps <-chan step, answer func(result)) {
	runtime.LockOSThread() // closeIsLast watches the kernel stack of this thread.
	defer runtime.UnlockOSThread()
	d := &openDisk{fd: -1}
	for s := range steps {
		var r result
		var err error
		switch s.Op {
		case opOpen:
			d.path = s.Path
			if r, err = d.open(); err == nil && r.Cached && !r.Others {
				d.dropMarker() // An earlier inquiry may have given up waiting for its marker.
			}
		case opMark:
			err = unix.Fadvise(d.fd, d.marker, pageSize, unix.FADV_WILLNEED)
		case opReopen:
			if d.closeIsLast(func() { answer(result{Last: true}) }) {
				continue
			}
			r, err = d.open()
		case opUnmark:
			backoff := pause.Backoff{First: time.Millisecond}
			for delay := backoff.Next(); !d.dropMarker() && delay < time.Second; delay = backoff.Next() {
				time.Sleep(delay)
			}
		case opBlank:
			r.Last, err = d.blankIsClosed()
		default:
			err = errors.New("unknown request")
		}
		if err != nil {
			r.Err = fmt.Sprintf("%s %s: %v", s.Op, d.path, err)
		}
		answer(r)
	}
	d.close()
	answer(result{Ended: true})
}

var pageSize = int64(os.Getpagesize())

// open opens the disk for reading only, so that udev takes no notice of the close.
func (d *openDisk) open() (r result, err error) {
	if d.fd, err = unix.Open(d.path, unix.O_RDONLY|unix.O_CLOEXEC, 0); err != nil {
		return r, err
	}
	if d.size == 0 { // The marker stays where it is if the disk grows.
		if d.size, err = unix.Seek(d.fd, 0, io.SeekEnd); err != nil {
			return r, err
		}
		// Programs that probe a disk read its beginning and its end, and must not wait for the marker.
		d.marker = d.size / pageSize * 5 / 7 * pageSize
	}
	if d.size < pageSize {
		return result{Marker: -1}, nil
	}
	r.Marker = d.marker
	r.Others, err = cached(d.fd, 0, d.marker)
	if err == nil && !r.Others {
		r.Others, err = cached(d.fd, d.marker+pageSize, d.size)
	}
	r.Cached = r.Others
	if err == nil && !r.Others {
		r.Cached, err = cached(d.fd, d.marker, d.marker+pageSize)
	}
	return r, err
}

// dropMarker drops the marker's page if it has data, and tells whether it had. A user such as the
// NVMe target writes past the page cache, so a later reader would get old data from that page. A
// page whose read has failed holds no data, and stays.
func (d *openDisk) dropMarker() bool {
	page, err := unix.Mmap(d.fd, d.marker, int(pageSize), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return false
	}
	var hasData [1]byte
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&page[0])), uintptr(pageSize), uintptr(unsafe.Pointer(&hasData)))
	_ = unix.Munmap(page) // it was never touched
	return errno == 0 && hasData[0]&1 != 0 && unix.Fadvise(d.fd, d.marker, pageSize, unix.FADV_DONTNEED) == nil
}

func (d *openDisk) close() {
	if d.fd >= 0 {
		_ = unix.Close(d.fd) // it was only read
		d.fd = -1
	}
}

// cached tells whether the page cache has a page between two offsets. The kernel counts all pages
// of a range, so the ranges begin small: a large cache is not walked to its end.
func cached(fd int, from, to int64) (bool, error) {
	for n := int64(16 << 20); from < to; from, n = from+n, 2*n {
		var stat unix.Cachestat_t
		if err := unix.Cachestat(uint(fd), &unix.CachestatRange{Off: uint64(from), Len: uint64(min(n, to-from))}, &stat, 0); err != nil {
			return false, fmt.Errorf("cachestat: %w", err)
		}
		if stat.Cache > 0 {
			return true, nil
		}
	}
	return false, nil
}

// emptiesCache is in the kernel stack of a thread that empties a page cache. Within close, only the
// last close of a block device does that.
var emptiesCache = []byte("truncate_inode_pages")

// closeIsLast closes the disk. If the close is seen to be the last one, it calls last while the
// close may still be waiting, and returns true.
func (d *openDisk) closeIsLast(last func()) bool {
	stack, err := unix.Open("/proc/thread-self/stack", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil { // Without the stack, the daemon learns the answer from the page cache, which is slower.
		d.close()
		return false
	}
	var decided atomic.Bool // The goroutine below sets it when it sees the last close, unless close has returned first.
	go func() {
		defer unix.Close(stack)
		text := make([]byte, 4096)
		backoff := pause.Backoff{First: 100 * time.Microsecond, Max: 50 * time.Millisecond}
		for !decided.Load() {
			time.Sleep(backoff.Next())
			n, _ := unix.Pread(stack, text, 0)
			if bytes.Contains(text[:max(n, 0)], emptiesCache) && decided.CompareAndSwap(false, true) {
				last()
			}
		}
	}()
	d.close()
	return !decided.CompareAndSwap(false, true)
}

// blankIsClosed is the inquiry for a disk of no bytes, which has no page to mark. Its marker is the
// block size of its page cache, which the kernel resets when the first opener comes
// (set_init_blocksize). To change that size empties the cache, so this would harm a disk with data.
func (d *openDisk) blankIsClosed() (bool, error) {
	const marked = 512
	switch err := unix.IoctlSetPointerInt(d.fd, unix.BLKBSZSET, marked); err {
	case nil:
	case unix.EBUSY: // Somebody has claimed the disk.
		return false, nil
	case unix.EINVAL: // The disk's logical blocks are larger. So there is no way to ask, but also no data to lose.
		return true, nil
	default:
		return false, err
	}
	d.close()
	if _, err := d.open(); err != nil {
		return false, err
	}
	size, err := unix.IoctlGetUint32(d.fd, unix.BLKBSZGET)
	return err == nil && size != marked, err
}
