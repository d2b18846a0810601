package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/folders"
)

// File is an open backing device or regular file, shared by all who opened it.
// Its methods may be called from any goroutine.
type File struct {
	path   string
	key    key
	refs   int // guarded by table
	fd     int
	size   atomic.Int64
	block  bool
	direct bool
	ro     bool
	limits Limits
	recent recentWrites

	isMirror bool // Two reads of a block may go to different copies.

	noDiscard   atomic.Bool // The device does not discard, or a discarded range does not read as zeroes.
	noTrimCmd   atomic.Bool // The kernel lacks BLOCK_URING_CMD_DISCARD.
	noPunch     atomic.Bool
	noZeroRange atomic.Bool
	abandoned   atomic.Int32 // How many abandoned operations the kernel still has.
	keepsLock   atomic.Bool  // Device.KeepLocks was called.
	reserved    atomic.Int32 // How many calls of Reserve are in force.
}

// key identifies a device or a file, whatever its path.
type key struct {
	block    bool
	dev, ino uint64 // rdev of a device; device and inode of a file
}

func keyOf(st *unix.Stat_t) key {
	if st.Mode&unix.S_IFMT == unix.S_IFBLK {
		return key{block: true, dev: st.Rdev}
	}
	return key{dev: st.Dev, ino: st.Ino}
}

// table has the files that this process has open.
var table = struct {
	sync.Mutex
	files map[key]*File
	busy  map[key]chan struct{} // These files are being opened or closed. The channel is closed when that has ended.
}{files: map[key]*File{}, busy: map[key]chan struct{}{}}

// outsideTable opens or closes a file while the table is unlocked, so that one disk does not hold up all others. The
// table is locked before and after the call.
func outsideTable(k key, openOrClose func()) {
	ended := make(chan struct{})
	table.busy[k] = ended
	table.Unlock()
	openOrClose()
	table.Lock()
	delete(table.busy, k)
	close(ended)
}

// Open opens a block device or a regular file for direct I/O, exclusively (a
// regular file by flock), or shares the one that is open already. A file system
// without direct I/O is served through the page cache. Close it as often as it
// was opened.
//
// Errors wrap the errno: EBUSY where somebody else holds the device.
func Open(path string, readOnly bool) (*File, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	k := keyOf(&st)
	table.Lock()
	defer table.Unlock()
	for ended := table.busy[k]; ended != nil; ended = table.busy[k] {
		table.Unlock()
		<-ended
		table.Lock()
	}
	f := table.files[k]
	if f != nil {
		return f.share(readOnly)
	}
	var err error
	outsideTable(k, func() { f, err = open(path, readOnly) })
	if err != nil {
		return nil, err
	}
	table.files[f.key] = f
	return f, nil
}

// Share opens the file once more, whatever its path leads to by now. The result has to be closed too.
func (f *File) Share() (*File, error) {
	table.Lock()
	defer table.Unlock()
	return f.share(f.ro)
}

// Reader opens the file for reading by another process. The result holds no lock or claim, and uses direct I/O if f does.
func (f *File) Reader() (*os.File, error) {
	flags := os.O_RDONLY
	if f.direct {
		flags |= unix.O_DIRECT
	}
	return os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", f.fd), flags, 0)
}

func (f *File) share(readOnly bool) (*File, error) {
	if f.ro && !readOnly {
		return nil, fmt.Errorf("open %s: %w: open for reading only", f.path, unix.EROFS)
	}
	if f.Hangs() {
		return nil, fmt.Errorf("open %s: %w: it was given up, and may still write what it was asked for. Attach it when that has ended", f.path, unix.EBUSY)
	}
	if f.reserved.Load() > 0 {
		return nil, fmt.Errorf("open %s: %w: it has hung, and is being attached again. Try again when it answers", f.path, unix.EBUSY)
	}
	f.refs++
	return f, nil
}

// Reserve makes each further Open of the file fail with EBUSY until release is called.
func (f *File) Reserve() (release func()) {
	f.reserved.Add(1)
	return sync.OnceFunc(func() { f.reserved.Add(-1) })
}

// Hangs reports whether a Device gave the file up while the kernel had I/O for it. Open refuses the file until that I/O
// has ended.
func (f *File) Hangs() bool { return f.abandoned.Load() > 0 }

func open(path string, readOnly bool) (*File, error) {
	f := &File{path: path, refs: 1, direct: true, ro: readOnly}
	mode := unix.O_RDWR
	if readOnly {
		mode = unix.O_RDONLY
	}
	// Without O_CREAT, O_EXCL affects only block devices.
	fd, err := unix.Open(path, mode|unix.O_DIRECT|unix.O_EXCL|unix.O_CLOEXEC, 0)
	if err == unix.EINVAL {
		f.direct = false
		fd, err = unix.Open(path, mode|unix.O_EXCL|unix.O_CLOEXEC, 0)
	}
	if err == unix.EBUSY {
		return nil, fmt.Errorf("open %s: %w: it is mounted, or another program holds it", path, err)
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	f.fd = fd
	if err := f.inspect(); err != nil {
		return nil, errors.Join(fmt.Errorf("open %s: %w", path, err), unix.Close(fd))
	}
	return f, nil
}

// inspect finds out what was opened, how large it is and what it can do.
func (f *File) inspect() error {
	var st unix.Stat_t
	if err := unix.Fstat(f.fd, &st); err != nil {
		return err
	}
	f.key = keyOf(&st)
	f.block = f.key.block
	var err error
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFBLK:
		f.limits, err = blockLimits(st.Rdev)
		if err == nil {
			f.limits.MemAlign, _ = f.alignment()
		}
		if dir, err := sysfsDir(st.Rdev); err == nil {
			layers := stackOf(dir, askMapper)
			f.isMirror = layers.hidesCopies
			f.noDiscard.Store(layers.dropsDiscards)
			f.limits.unmapsZeroes = f.limits.Discard && f.limits.MaxWriteZeroes > 0 && unmapsZeroes(dir)
		}
	case unix.S_IFREG:
		if err = unix.Flock(f.fd, unix.LOCK_EX|unix.LOCK_NB); err == unix.EWOULDBLOCK {
			err = fmt.Errorf("%w: another program holds it", unix.EBUSY)
		}
		if err == nil {
			err = f.useAlignment(f.alignment())
		}
		f.direct = f.direct && !f.ignoresDirect()
		if filepath.Dir(f.path) == folders.Pool {
			f.keepAllocated()
		}
	default:
		err = fmt.Errorf("%w: neither a block device nor a regular file", unix.ENOTBLK)
	}
	if err != nil {
		return err
	}
	return f.Refresh()
}

// useAlignment gives a regular file its limits. No device can have sectors above a page, so a file system that wants more for
// direct I/O is served through the page cache. ZFS wants its record size, which is usually 128 KiB.
func (f *File) useAlignment(mem, off uint32) error {
	if off <= pageSize {
		f.limits = fileLimits(off, mem)
		return nil
	}
	f.direct, f.limits = false, fileLimits(1, 1)
	flags, err := unix.FcntlInt(uintptr(f.fd), unix.F_GETFL, 0)
	if err == nil {
		_, err = unix.FcntlInt(uintptr(f.fd), unix.F_SETFL, flags&^unix.O_DIRECT)
	}
	return err
}

// keepAllocated disables all methods of zeroing a file but writes. Other files could take the space of a hole, and the
// next write there would fail. XFS and Btrfs also free the space for a moment when they zero a range.
func (f *File) keepAllocated() {
	f.noPunch.Store(true)
	f.noZeroRange.Store(true)
}

// alignment asks statx for what O_DIRECT needs of memory and of offsets.
func (f *File) alignment() (mem, off uint32) {
	if !f.direct {
		return 1, 1
	}
	var st unix.Statx_t
	err := unix.Statx(f.fd, "", unix.AT_EMPTY_PATH, unix.STATX_DIOALIGN, &st)
	if err != nil || st.Mask&unix.STATX_DIOALIGN == 0 || st.Dio_mem_align == 0 {
		return sectorSize, sectorSize
	}
	return st.Dio_mem_align, st.Dio_offset_align
}

// ignoresDirect reports whether the file system has accepted O_DIRECT, and uses the page cache all the same. ext4 does
// that under data=journal, for example.
func (f *File) ignoresDirect() bool {
	var st unix.Statx_t
	err := unix.Statx(f.fd, "", unix.AT_EMPTY_PATH, unix.STATX_DIOALIGN, &st)
	return err == nil && st.Mask&unix.STATX_DIOALIGN != 0 && st.Dio_mem_align == 0
}

// Refresh reads the size again, because a device may have grown.
func (f *File) Refresh() error {
	end, err := unix.Seek(f.fd, 0, unix.SEEK_END)
	if err != nil {
		return fmt.Errorf("size of %s: %w", f.path, err)
	}
	f.size.Store(end &^ (sectorSize - 1))
	return nil
}

// Close drops one reference, and closes the file with the last one. No Device may be using the file then.
func (f *File) Close() error {
	table.Lock()
	defer table.Unlock()
	if f.refs <= 0 {
		panic("disk: " + f.path + " closed more often than opened")
	}
	f.refs--
	if f.refs > 0 {
		return nil
	}
	delete(table.files, f.key)
	var err error
	outsideTable(f.key, func() { err = f.close() })
	return err
}

func (f *File) close() (err error) {
	if !f.block && !f.Hangs() && !f.keepsLock.Load() { // Unlock explicitly, because a child process that is being started may still share the descriptor.
		err = unix.Flock(f.fd, unix.LOCK_UN)
	}
	if err = errors.Join(err, unix.Close(f.fd)); err != nil {
		return fmt.Errorf("close %s: %w", f.path, err)
	}
	return nil
}

// Path returns the path by which the file was first opened.
func (f *File) Path() string { return f.path }

// Size returns the size in bytes, rounded down to whole sectors.
func (f *File) Size() int64 { return f.size.Load() }

// Limits returns what the device can do.
func (f *File) Limits() Limits { return f.limits }
