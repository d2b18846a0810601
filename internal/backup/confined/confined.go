// Every change goes through this package, so that a test can record all changes and simulate a power cut between any
// two.
package confined

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/filelock"
)

// Op is a kind of Change.
type Op int

// These are all the ways in which a Dir is changed.
const (
	Create Op = iota
	Mkdir
	Write // A hole that is punched counts as a write of zeroes.
	Truncate
	Sync
	Rename
	Remove
)

// A Change is one step that has been made in a Dir.
type Change struct {
	Op       Op
	Name, To string
	Offset   int64 // For Truncate it is the length.
	Data     []byte
}

// Dir is a folder that no path or symbolic link can escape from.
type Dir struct {
	root    *os.Root
	Observe func(Change) // If it is not nil, it is told of each change. It must not keep Data.
	Guard   func() error // If it is not nil, it is asked before each change, and its error forbids that change.
}

// New returns the Dir of root, and takes root over.
func New(root *os.Root) *Dir { return &Dir{root: root} }

// Close closes the folder. Its open files stay open.
func (d *Dir) Close() error { return d.root.Close() }

// change makes a change by calling do, if the guard allows it.
func (d *Dir) change(c Change, do func() error) error {
	if d.Guard != nil {
		if err := d.Guard(); err != nil {
			return err
		}
	}
	return d.note(c, do())
}

func (d *Dir) note(c Change, err error) error {
	if err == nil && d.Observe != nil {
		d.Observe(c)
	}
	return err
}

// A File is an open plain file of a Dir.
type File struct {
	file *os.File
	dir  *Dir
	name string
}

// Open opens a file for reading.
func (d *Dir) Open(name string) (*File, error) { return d.open(name, os.O_RDONLY) }

// Edit opens a file for reading and writing.
func (d *Dir) Edit(name string) (*File, error) { return d.open(name, os.O_RDWR) }

// Create makes a file that must not exist yet.
func (d *Dir) Create(name string) (f *File, err error) {
	err = d.change(Change{Op: Create, Name: name}, func() (err error) {
		f, err = d.open(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
		return err
	})
	return f, err
}

// ErrIrregular means that a name is not a regular file.
var ErrIrregular = errors.New("no plain file")

func (d *Dir) open(name string, flags int) (*File, error) {
	file, err := d.root.OpenFile(name, flags|unix.O_NONBLOCK, 0o600) // The open of a named pipe would wait for ever.
	if err != nil {
		return nil, err
	}
	// The client of a network share may have cached the size of a file that another client has replaced. The statx
	// refreshes it.
	_ = unix.Statx(int(file.Fd()), "", unix.AT_EMPTY_PATH|unix.AT_STATX_FORCE_SYNC, unix.STATX_BASIC_STATS, new(unix.Statx_t))
	info, err := file.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%s is %w", file.Name(), ErrIrregular)
	}
	if err != nil {
		file.Close()
		return nil, err
	}
	return &File{file, d, name}, nil
}

// Stat describes a plain file. It opens the file, so that a share does not answer from its cache.
func (d *Dir) Stat(name string) (fs.FileInfo, error) {
	f, err := d.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Stat()
}

// Lacks reports whether it is certain that there is no file of a name.
func (d *Dir) Lacks(name string) bool {
	_, err := d.root.Lstat(name)
	return errors.Is(err, fs.ErrNotExist)
}

// List returns the names in a folder.
func (d *Dir) List(name string) ([]string, error) {
	f, err := d.root.OpenFile(name, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Readdirnames(0)
}

// Mkdir makes a folder.
func (d *Dir) Mkdir(name string) error {
	return d.change(Change{Op: Mkdir, Name: name}, func() error { return d.root.Mkdir(name, 0o700) })
}

// Rename gives a file or a folder another name, which it may take from a file.
func (d *Dir) Rename(from, to string) error {
	return d.change(Change{Op: Rename, Name: from, To: to}, func() error { return d.root.Rename(from, to) })
}

// Remove removes a file, or a folder with all that is in it. It need not exist.
func (d *Dir) Remove(name string) error {
	if d.Lacks(name) {
		return nil
	}
	return d.change(Change{Op: Remove, Name: name}, func() error { return d.root.RemoveAll(name) })
}

// Sync makes the names in a folder durable.
func (d *Dir) Sync(name string) error {
	f, err := d.root.OpenFile(name, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	return d.note(Change{Op: Sync, Name: name}, f.Sync())
}

// Close closes the file, and gives up its locks.
func (f *File) Close() error { return f.file.Close() }

// Stat describes the file.
func (f *File) Stat() (fs.FileInfo, error) { return f.file.Stat() }

// ReadAt is that of os.File.
func (f *File) ReadAt(b []byte, offset int64) (int, error) { return f.file.ReadAt(b, offset) }

// WriteAt is that of os.File.
func (f *File) WriteAt(b []byte, offset int64) (n int, err error) {
	err = f.dir.change(Change{Op: Write, Name: f.name, Offset: offset, Data: b}, func() (err error) {
		n, err = f.file.WriteAt(b, offset)
		return err
	})
	return n, err
}

// Truncate is that of os.File.
func (f *File) Truncate(length int64) error {
	return f.dir.change(Change{Op: Truncate, Name: f.name, Offset: length}, func() error { return f.file.Truncate(length) })
}

// Sync makes the file's content durable.
func (f *File) Sync() error { return f.dir.note(Change{Op: Sync, Name: f.name}, f.file.Sync()) }

// Backdate moves the file's mtime slightly into the past. A file system's clock is coarse, so otherwise a write that
// follows at once might leave the mtime unchanged. Backdate does nothing for a user who does not own the file.
func (f *File) Backdate() {
	_ = f.dir.root.Chtimes(f.name, time.Time{}, time.Now().Add(-2*time.Second))
}

// Free punches a hole into the file, if the file system supports that. The content of the range is undefined
// afterwards.
func (f *File) Free(offset, length int64) {
	if f.dir.Guard != nil && f.dir.Guard() != nil {
		return
	}
	err := unix.Fallocate(int(f.file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length)
	if err == nil && f.dir.Observe != nil {
		f.dir.Observe(Change{Op: Write, Name: f.name, Offset: offset, Data: make([]byte, length)})
	}
}

// WriteBack has the kernel begin to write the file out, and drop from its cache what it has written. It is only advice.
func (f *File) WriteBack() { _ = unix.Fadvise(int(f.file.Fd()), 0, 0, unix.FADV_DONTNEED) }

// Prefetch has the kernel begin to read a range into its cache. It is only advice.
func (f *File) Prefetch(offset, length int64) {
	_ = unix.Fadvise(int(f.file.Fd()), offset, length, unix.FADV_WILLNEED)
}

// IsLocked reports whether somebody else is known to have locked the file. It takes no lock itself.
func (f *File) IsLocked() bool {
	return filelock.IsClaimed(f.file)
}

// TryLock locks the file until it is closed, and reports whether it could. QEMU locks some bytes from 100 on in an image that it
// has open. An exclusive lock covers those, and a shared one leaves them alone.
func (f *File) TryLock(isExclusive bool) (bool, error) {
	lock := unix.Flock_t{Type: unix.F_RDLCK, Len: 1}
	if isExclusive {
		lock = unix.Flock_t{Type: unix.F_WRLCK}
	}
	switch err := unix.FcntlFlock(f.file.Fd(), unix.F_OFD_SETLK, &lock); err {
	case nil, unix.ENOLCK, unix.EOPNOTSUPP, unix.ENOSYS: // If the file system has no locks, nobody else can have one.
		return true, nil
	case unix.EAGAIN, unix.EACCES:
		return false, nil
	default:
		return false, &fs.PathError{Op: "lock", Path: f.file.Name(), Err: err}
	}
}
