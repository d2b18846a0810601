package ublk

import (
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// ServeReadOnly is the main of a helper that makes the disk at path read-only, or writable, drops
// what the page cache has read of it, and reports to ClaimDisk.
func ServeReadOnly(path string, readOnly bool, in io.Reader, out io.Writer) error {
	h := &heldDisk{path: path, fd: -1}
	return h.serve(func() report { return refusal(nil, setReadOnly(path, readOnly)) }, in, out)
}

func setReadOnly(path string, readOnly bool) error {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", path, err)
	}
	defer unix.Close(fd)
	if err := unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED); err != nil { // BLKFLSBUF would wait for writes
		return fmt.Errorf("drop the page cache of %s: %w", path, err)
	}
	flag := 0
	if readOnly {
		flag = 1
	}
	if err := unix.IoctlSetPointerInt(fd, unix.BLKROSET, flag); err != nil {
		return fmt.Errorf("set the read-only flag of %s to %d: %w", path, flag, err)
	}
	return nil
}

// Announce makes udev probe the disk of device id again.
func Announce(id int) error {
	return os.WriteFile(fmt.Sprintf("/sys/block/ublkb%d/uevent", id), []byte("change"), 0)
}
