package fault

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// This file implements the part of FUSE that a loop device uses. The file system's root is a file, so it needs no
// names. Layouts and numbers are those of include/uapi/linux/fuse.h, version 7.31.

const (
	fuseGetattr   = 3
	fuseSetattr   = 4
	fuseForget    = 2
	fuseOpen      = 14
	fuseRead      = 15
	fuseWrite     = 16
	fuseStatfs    = 17
	fuseRelease   = 18
	fuseFsync     = 20
	fuseFlush     = 25
	fuseInit      = 26
	fuseInterrupt = 36
	fuseFallocate = 43

	fuseMinor      = 31
	fuseWant       = 1<<0 | 1<<5 | 1<<15 | 1<<22 // ASYNC_READ, BIG_WRITES, ASYNC_DIO, MAX_PAGES
	fuseOpenFlags  = 1<<0 | 1<<5 | 1<<6          // DIRECT_IO, NOFLUSH, PARALLEL_DIRECT_WRITES
	fuseInHeader   = 40
	fuseOutHeader  = 16
	fuseWriteIn    = 40
	fuseMaxWrite   = 1 << 20
	fuseBackground = 256 // requests at once
)

// mountFile mounts a file system on the file path and returns what its requests come from.
func mountFile(path string) (fd int, err error) {
	fd, err = unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("open /dev/fuse for a disk that can fail: %w", err)
	}
	options := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0", fd, unix.S_IFREG|0o600)
	if err := unix.Mount("disk", path, "fuse", 0, options); err != nil {
		unix.Close(fd)
		return -1, fmt.Errorf("mount a disk that can fail on %s: %w", path, err)
	}
	return fd, nil
}

// serve answers requests until the file system is unmounted.
func serve(fd int, d *disk) {
	b := make([]byte, fuseMaxWrite+8192)
	for {
		n, err := unix.Read(fd, b)
		switch {
		case errors.Is(err, unix.EINTR), errors.Is(err, unix.ENOENT), errors.Is(err, unix.EAGAIN):
		case errors.Is(err, unix.ENODEV) || errors.Is(err, unix.ECONNABORTED):
			return
		case err != nil:
			panic(fmt.Sprintf("fault: read from /dev/fuse: %v", err))
		default:
			go answer(fd, d, bytes.Clone(b[:n]))
		}
	}
}

// readBuffers spare a resync the allocation of all that it reads.
var readBuffers = sync.Pool{New: func() any { return new([fuseMaxWrite]byte) }}

// answer does one request.
func answer(fd int, d *disk, b []byte) {
	op := binary.NativeEndian.Uint32(b[4:])
	if op == fuseForget || op == fuseInterrupt {
		return
	}
	buffer := readBuffers.Get().(*[fuseMaxWrite]byte)
	defer readBuffers.Put(buffer)
	body, errno := do(d, op, b[fuseInHeader:], buffer[:])
	head := make([]byte, fuseOutHeader, fuseOutHeader+len(body))
	binary.NativeEndian.PutUint32(head, uint32(fuseOutHeader+len(body)))
	binary.NativeEndian.PutUint32(head[4:], uint32(-int32(errno)))
	copy(head[8:], b[8:16])
	// An error says that the request is gone, with its process or the mount.
	_, _ = unix.Writev(fd, [][]byte{head, body})
}

// do returns the answer's body, which is empty after an error. A read uses buffer for it.
func do(d *disk, op uint32, in, buffer []byte) (body []byte, errno syscall.Errno) {
	u32 := func(at int) uint32 { return binary.NativeEndian.Uint32(in[at:]) }
	u64 := func(at int) int64 { return int64(binary.NativeEndian.Uint64(in[at:])) }
	switch op {
	case fuseInit:
		return initOut(), 0
	case fuseGetattr, fuseSetattr:
		return attrOut(d.size()), 0
	case fuseOpen:
		body = make([]byte, 16)
		binary.NativeEndian.PutUint32(body[8:], fuseOpenFlags)
		return body, 0
	case fuseRead:
		at := u64(8)
		size := int(max(0, min(int64(u32(16)), d.size()-at)))
		body = slices.Grow(buffer[:0], size)[:size]
		errno = d.read(body, at)
	case fuseWrite:
		data := in[fuseWriteIn:][:u32(16)]
		body = make([]byte, 8)
		binary.NativeEndian.PutUint32(body, uint32(len(data)))
		errno = d.write(data, u64(8))
	case fuseFallocate:
		errno = d.zero(u64(8), u64(16))
	case fuseFsync:
		errno = d.flush()
	case fuseStatfs:
		return make([]byte, 80), 0
	case fuseRelease, fuseFlush:
	default:
		errno = unix.ENOSYS
	}
	if errno != 0 {
		return nil, errno
	}
	return body, 0
}

func initOut() []byte {
	b := make([]byte, 64)
	for at, v := range map[int]uint32{0: 7, 4: fuseMinor, 12: fuseWant, 20: fuseMaxWrite, 24: 1} {
		binary.NativeEndian.PutUint32(b[at:], v)
	}
	binary.NativeEndian.PutUint16(b[16:], fuseBackground)
	binary.NativeEndian.PutUint16(b[18:], fuseBackground)
	binary.NativeEndian.PutUint16(b[28:], fuseMaxWrite/4096)
	return b
}

// attrOut describes the file: attributes that are not kept, and its own.
func attrOut(size int64) []byte {
	b := make([]byte, 16+88)
	attr := b[16:]
	binary.NativeEndian.PutUint64(attr, 1) // inode
	binary.NativeEndian.PutUint64(attr[8:], uint64(size))
	binary.NativeEndian.PutUint64(attr[16:], uint64(size>>9))
	binary.NativeEndian.PutUint32(attr[60:], unix.S_IFREG|0o600)
	binary.NativeEndian.PutUint32(attr[64:], 1) // links
	binary.NativeEndian.PutUint32(attr[80:], 4096)
	return b
}
