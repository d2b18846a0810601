package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/replication/md/mdfile"
	"golang.org/x/sys/unix"
)

// device is the device, or the plain file, with the meta data. Block devices are
// accessed with O_DIRECT, through an aligned buffer.
type device struct {
	*os.File
	size   uint64 // bytes
	block  bool
	bounce []byte // nil without O_DIRECT
}

const bounceSize = 1 << 20

// openDevice opens name. exclusive keeps others that ask for it away from a
// block device, and fails with EBUSY if there are any.
func openDevice(name string, write, exclusive bool) (*device, error) {
	stat, err := os.Stat(name)
	if err != nil {
		return nil, openError(name, err)
	}
	d := &device{block: stat.Mode()&(fs.ModeDevice|fs.ModeCharDevice) == fs.ModeDevice}
	if !d.block && !stat.Mode().IsRegular() {
		return nil, fmt.Errorf("'%s' is neither a block device nor a plain file", name)
	}
	flags := os.O_RDONLY
	if write {
		flags = os.O_RDWR
	}
	if d.block && exclusive {
		flags |= unix.O_EXCL
	}
	if err := d.open(name, flags); err != nil {
		return nil, openError(name, err)
	}
	end, err := d.Seek(0, io.SeekEnd)
	if err != nil {
		d.Close()
		return nil, fmt.Errorf("size of %s: %w", name, err)
	}
	d.size = uint64(end)
	return d, nil
}

// open tries O_DIRECT first where it matters: the engine uses it, and nothing of
// what we read may come from a stale cache.
func (d *device) open(name string, flags int) (err error) {
	if d.block {
		if d.File, err = os.OpenFile(name, flags|unix.O_DIRECT, 0); err == nil {
			d.bounce, err = unix.Mmap(-1, 0, bounceSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
			return err
		}
		if !errors.Is(err, unix.EINVAL) {
			return err
		}
	}
	d.File, err = os.OpenFile(name, flags, 0)
	return err
}

func openError(name string, err error) error {
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		err = path.Err
	}
	return &deviceError{name, err}
}

// deviceError has the form of drbdmeta's message.
type deviceError struct {
	name string
	err  error
}

func (e *deviceError) Error() string { return fmt.Sprintf("open(%s) failed: %v", e.name, e.err) }
func (e *deviceError) Unwrap() error { return e.err }

func isBusy(err error) bool { return errors.Is(err, unix.EBUSY) }

// ReadAt implements io.ReaderAt.
func (d *device) ReadAt(p []byte, off int64) (n int, err error) {
	if d.bounce == nil {
		return d.File.ReadAt(p, off)
	}
	for n < len(p) && err == nil {
		var k int
		k, err = d.File.ReadAt(d.bounce[:min(len(p)-n, bounceSize)], off+int64(n))
		n += copy(p[n:], d.bounce[:k])
	}
	return n, err
}

// WriteAt implements io.WriterAt.
func (d *device) WriteAt(p []byte, off int64) (n int, err error) {
	if d.bounce == nil {
		return d.File.WriteAt(p, off)
	}
	for n < len(p) && err == nil {
		var k int
		k, err = d.File.WriteAt(d.bounce[:copy(d.bounce, p[n:])], off+int64(n))
		n += k
	}
	return n, err
}

// dryRun reads, and only pretends to write.
type dryRun struct{ mdfile.Device }

func (dryRun) WriteAt(p []byte, _ int64) (int, error) { return len(p), nil }
func (dryRun) Sync() error                            { return nil }

// largeBitmap is the size from which writing a bitmap shows its progress.
const largeBitmap = 16 << 20

// progress shows a person how much of a large bitmap is written.
type progress struct {
	mdfile.Device
	done, total uint64
	line        *terminal.Line
}

// WriteAt implements io.WriterAt.
func (p *progress) WriteAt(b []byte, off int64) (int, error) {
	n, err := p.Device.WriteAt(b, off)
	p.done += uint64(n)
	p.line.Set(fmt.Sprintf("initializing bitmap: %d of %d MiB", min(p.done, p.total)>>20, p.total>>20))
	return n, err
}
