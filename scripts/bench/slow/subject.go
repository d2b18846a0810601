package slow

import (
	"errors"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// The names of the subjects.
const (
	URBD  = "urbd"
	DRBD  = "drbd"
	Alone = "disk" // The same disk without replication.
)

// What a Stand gives to every subject.
const (
	DiskMB     = 65 << 10 // The size of a lower disk.
	LogExtents = 400      // al-extents. It is small, so that the log is soon full.
)

// A Stand sets up its subjects with that many nodes, on disks that have the profile's kind of cache, has use measure
// them, and takes them down. If it cannot have that many nodes, it does not call use.
type Stand func(p lab.Profile, nodes int, use func([]*Subject) error) error

// Subject is a volume, and the hardware under it.
type Subject struct {
	Name   string
	Volume Volume
	Disks  []*fault.Disk // The Primary's is the first.

	Play     func(lab.Profile) error
	Protocol func(string) error                      // It is nil without replication, as is Sent.
	Sent     func() (int64, error)                   // The bytes that the Primary has sent so far; in a guest, with the peer's answers.
	OnDevice func(use func(path string) error) error // It lends the volume as a block device.
}

// Volume takes any number of requests at once. Buffers are aligned to pages, and off the Go heap.
type Volume interface {
	Read(at int64, b []byte) error
	Write(at int64, b []byte, fua bool) error
	Flush() error
	Discard(at int64, length int) error
}

// Device is a block device as a Volume. It goes around the page cache.
type Device struct {
	*os.File
	aio uintptr // The context of writeFUA.
}

// OpenDevice opens a block device.
func OpenDevice(path string) (Device, error) {
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_DIRECT, 0)
	if err != nil {
		return Device{}, err
	}
	d := Device{File: f}
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&d.aio)), 0); errno != 0 {
		return Device{}, errors.Join(os.NewSyscallError("io_setup", errno), f.Close())
	}
	return d, nil
}

// Close closes the device.
func (d Device) Close() error {
	_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, d.aio, 0, 0) // It fails only for a context that is none.
	return d.File.Close()
}

func (d Device) Read(at int64, b []byte) error {
	_, err := d.ReadAt(b, at)
	return err
}

func (d Device) Write(at int64, b []byte, fua bool) error {
	if fua {
		return d.writeFUA(at, b)
	}
	_, err := d.WriteAt(b, at)
	return err
}

// writeFUA goes through Linux's AIO, because the kernel sends a flush after a synchronous write with RWF_DSYNC.
// One such write may be under way at a time.
func (d Device) writeFUA(at int64, b []byte) error {
	const pwrite = 1
	request := &struct { // struct iocb of include/uapi/linux/aio_abi.h, little-endian
		_         uint64
		_, flags  uint32
		op, _     uint16
		fd        uint32
		buffer, n uint64
		at        int64
		_, _      uint64
	}{flags: unix.RWF_DSYNC, op: pwrite, fd: uint32(d.Fd()), buffer: uint64(uintptr(unsafe.Pointer(&b[0]))), n: uint64(len(b)), at: at}
	if _, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, d.aio, 1, uintptr(unsafe.Pointer(&request))); errno != 0 {
		return errno
	}
	var event struct{ _, _, result, _ int64 }
	for {
		switch _, _, errno := unix.Syscall6(unix.SYS_IO_GETEVENTS, d.aio, 1, 1, uintptr(unsafe.Pointer(&event)), 0, 0); {
		case errno == unix.EINTR:
		case errno != 0:
			return errno
		case event.result < 0:
			return unix.Errno(-event.result)
		default:
			return nil
		}
	}
}

func (d Device) Flush() error { return unix.Fdatasync(int(d.Fd())) }

func (d Device) Discard(at int64, length int) error {
	span := [2]int64{at, int64(length)}
	for {
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, d.Fd(), unix.BLKDISCARD, uintptr(unsafe.Pointer(&span)))
		if errno == 0 {
			return nil
		}
		if !errors.Is(errno, unix.EINTR) {
			return errno
		}
	}
}
