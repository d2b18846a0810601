package disk

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/uring"
)

// This file has the blocking I/O that ordinary goroutines use during an attach and a detach. Memory, offset and length
// need no alignment, because all data pass through a bounce buffer, one chunk at a time.

const bounceSize = 1 << 20

// ReadAt implements io.ReaderAt.
func (f *File) ReadAt(p []byte, off int64) (int, error) {
	done := 0
	err := f.chunks(p, off, func(b, p []byte, at, skip int64) error {
		n, err := f.pread(b, at)
		n -= int(skip)
		if n > 0 {
			done += copy(p, b[skip:int(skip)+n])
		}
		if err == nil && n < len(p) {
			err = io.EOF
		}
		return err
	})
	return done, f.failed("read", off+int64(done), err)
}

// WriteAt implements io.WriterAt. The data are durable after Sync.
func (f *File) WriteAt(p []byte, off int64) (int, error) {
	done := 0
	err := f.chunks(p, off, func(b, p []byte, at, skip int64) error {
		if len(b) != len(p) { // The write covers partial blocks, so read the surrounding bytes first.
			if n, err := f.pread(b, at); err != nil || n < len(b) {
				return errors.Join(err, io.ErrUnexpectedEOF)
			}
		}
		copy(b[skip:], p)
		if err := f.pwrite(b, at); err != nil {
			return err
		}
		done += len(p)
		return nil
	})
	return done, f.failed("write", off+int64(done), err)
}

// Sync makes everything written durable. It does nothing on a device that has no
// volatile cache and cannot get one.
func (f *File) Sync() error {
	if !f.limits.VolatileCache && !f.limits.mayGainCache {
		return nil
	}
	for {
		switch err := unix.Fdatasync(f.fd); err {
		case nil:
			return nil
		case unix.EINTR:
		default:
			return fmt.Errorf("flush %s: %w", f.path, err)
		}
	}
}

// chunks splits p into chunks and calls do for each. do gets the chunk as p, and aligned memory b for the blocks from
// the offset at. The chunk belongs at b[skip:].
func (f *File) chunks(p []byte, off int64, do func(b, p []byte, at, skip int64) error) error {
	if len(p) == 0 {
		return nil
	}
	block := int64(f.limits.LogicalBlock)
	size := min(bounceSize, (int64(len(p))+2*block-1)&^(block-1)+block)
	mem, release, err := bounceBuffer(int(size))
	if err != nil {
		return err
	}
	for len(p) > 0 && err == nil {
		at := off &^ (block - 1)
		skip := off - at
		n := min(int64(len(p)), size-skip)
		whole := (skip + n + block - 1) &^ (block - 1)
		if whole > size { // The last block does not fit into the buffer.
			whole, n = size&^(block-1), size&^(block-1)-skip
		}
		err = do(mem[:whole], p[:n], at, skip)
		p, off = p[n:], off+n
	}
	if cerr := release(); err == nil {
		err = cerr
	}
	return err
}

// smallBounce is the size of the buffers that are used again. An attach makes dozens of small reads and writes, and each
// new mapping would stop the page faults of all threads, and interrupt all CPUs at its end.
const smallBounce = 64 << 10

var smallBounces = sync.Pool{New: func() any {
	page := uintptr(unix.Getpagesize())
	b := make([]byte, smallBounce+page)
	return (*[smallBounce]byte)(b[-uintptr(unsafe.Pointer(&b[0]))&(page-1):])
}}

// bounceBuffer returns page-aligned memory of at least size bytes, with any content.
func bounceBuffer(size int) (mem []byte, release func() error, err error) {
	if size <= smallBounce {
		b := smallBounces.Get().(*[smallBounce]byte)
		return b[:], func() error { smallBounces.Put(b); return nil }, nil
	}
	m, err := uring.NewMem(size, uring.MemOptions{})
	if err != nil {
		return nil, nil, err
	}
	return m.Bytes(), m.Close, nil
}

// pread fills b, or reads up to the end of the file.
func (f *File) pread(b []byte, off int64) (int, error) {
	done := 0
	for done < len(b) {
		n, err := unix.Pread(f.fd, b[done:], off+int64(done))
		if err == unix.EINTR {
			continue
		}
		if err != nil || n == 0 {
			return done, err
		}
		done += n
	}
	return done, nil
}

// pwrite writes all of b.
func (f *File) pwrite(b []byte, off int64) error {
	for len(b) > 0 {
		n, err := unix.Pwrite(f.fd, b, off)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return err
		}
		if n == 0 {
			return io.ErrShortWrite
		}
		b, off = b[n:], off+int64(n)
	}
	return nil
}

func (f *File) failed(what string, off int64, err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	return fmt.Errorf("%s %s at byte %d: %w", what, f.path, off, err)
}
