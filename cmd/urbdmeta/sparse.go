package main

import (
	"errors"
	"io"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/replication/disk"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// Package mdfile asks by Seek where a sparse file has holes, which it need not read or clear, and
// has a block device clear a large bitmap by ZeroRange.

// Seek is that of the file, with io.EOF if SEEK_DATA finds no data.
func (d *device) Seek(offset int64, whence int) (int64, error) {
	return disk.Seek(int(d.Fd()), offset, whence)
}

// Seek is that of the device, if that has one.
func (p *progress) Seek(offset int64, whence int) (int64, error) {
	if seeker, ok := p.Device.(io.Seeker); ok {
		return seeker.Seek(offset, whence)
	}
	return 0, errors.ErrUnsupported
}

// ZeroRange has a block device zero a range by itself. It fails where the device has no command for
// that: the kernel then writes nothing.
func (d *device) ZeroRange(offset, n int64) error {
	if !d.block {
		return errors.ErrUnsupported
	}
	return unix.Fallocate(int(d.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, n)
}

// ZeroRange is that of the device, if that has one.
func (p *progress) ZeroRange(offset, n int64) error {
	if zeroer, ok := p.Device.(mdfile.Zeroer); ok {
		return zeroer.ZeroRange(offset, n)
	}
	return errors.ErrUnsupported
}
