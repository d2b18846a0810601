package restore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/view"
)

// headSize covers the signatures of file systems, volume managers and partition tables.
const headSize = 1 << 20

// A disk is written in place. What lies behind the volume's end stays as it is.
//
// Nobody can keep a program from opening a block device. So the disk's head is erased first and written last, and
// until the restore has ended nothing finds a file system there to mount.
type disk struct {
	*os.File
	head     []byte
	isErased bool
}

// openDisk opens a block device, which nobody can mount until Close.
func openDisk(path string, size int64) (VolumeTarget, error) {
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_EXCL, 0)
	if errors.Is(err, unix.EBUSY) {
		return nil, fmt.Errorf("%s is in use. Stop what has it open, or unmount it", path)
	} else if err != nil {
		return nil, err
	}
	has, err := f.Seek(0, io.SeekEnd)
	if err == nil && has < size {
		err = tooSmall(path, has, size)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return &disk{File: f, head: make([]byte, min(size, headSize))}, nil
}

// ReadAt reads past the page cache, which may have data from before the last writes of another node.
func (d *disk) ReadAt(p []byte, offset int64) (int, error) {
	flags, err := unix.FcntlInt(d.Fd(), unix.F_GETFL, 0)
	if err == nil {
		_, err = unix.FcntlInt(d.Fd(), unix.F_SETFL, flags|unix.O_DIRECT)
	}
	if err != nil {
		return 0, err
	}
	n, err := d.File.ReadAt(p, offset)
	_, unset := unix.FcntlInt(d.Fd(), unix.F_SETFL, flags)
	return n, cmp.Or(err, unset)
}

// keepHead reads the head, so that Finish puts back all of it that is not written meanwhile. It reports whether it could.
func (d *disk) keepHead() bool {
	head := view.Buffer(len(d.head))
	if n, _ := d.ReadAt(head, 0); n < len(head) {
		return false
	}
	d.head = head
	return true
}

// writeHead makes a head stable.
func (d *disk) writeHead(head []byte) error {
	if _, err := d.WriteAt(head, 0); err != nil {
		return err
	}
	return d.Sync()
}

// withinHead returns how many bytes of a range lie in the head. The first call erases the head on the disk.
func (d *disk) withinHead(offset, length int64) (_ int64, err error) {
	if !d.isErased {
		err = d.writeHead(zeroes[:len(d.head)])
		d.isErased = err == nil
	}
	return min(max(int64(len(d.head))-offset, 0), length), err
}

func (d *disk) Write(data []byte, offset int64) error {
	kept, err := d.withinHead(offset, int64(len(data)))
	if err != nil {
		return err
	}
	if kept > 0 {
		copy(d.head[offset:], data)
	}
	_, err = d.WriteAt(data[kept:], offset+kept)
	return err
}

var zeroes [headSize]byte

// Zero frees the range on a disk that then reads zeroes there. It writes short ranges, which the page cache joins with their
// neighbours.
func (d *disk) Zero(offset, length int64) error {
	kept, err := d.withinHead(offset, length)
	if err != nil {
		return err
	}
	if kept > 0 {
		clear(d.head[offset:][:kept])
	}
	offset, length = offset+kept, length-kept
	if length > int64(len(zeroes)) && unix.Fallocate(int(d.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length) == nil {
		return nil
	}
	for end := offset + length; offset < end; offset += int64(len(zeroes)) {
		if err := d.Write(zeroes[:min(end-offset, int64(len(zeroes)))], offset); err != nil {
			return err
		}
	}
	return nil
}

func (d *disk) Finish() error {
	if err := d.Sync(); err != nil {
		return err
	}
	return d.writeHead(d.head)
}
