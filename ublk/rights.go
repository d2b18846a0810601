package ublk

import (
	"errors"
	"fmt"
	"runtime"

	"golang.org/x/sys/unix"
)

// Untrusted runs f on a thread without CAP_SYS_ADMIN. If a queue is first fetched from such a thread, the kernel never
// scans the disk for partitions, and refuses requests to do so (GD_SUPPRESS_PART_SCAN). DRBD's disks have no partitions
// either, and those of a virtual machine are not for the host. UBLK_F_NO_AUTO_PART_SCAN needs Linux 7.0, and still
// allows BLKRRPART.
func Untrusted(f func() error) (err error) {
	runtime.LockOSThread() // threads that the runtime starts meanwhile don't inherit it
	defer runtime.UnlockOSThread()
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var all [2]unix.CapUserData
	if err := unix.Capget(&header, &all[0]); err != nil {
		return fmt.Errorf("rights of this thread: %w", err)
	}
	fewer := all
	fewer[0].Effective &^= 1 << unix.CAP_SYS_ADMIN
	if err := unix.Capset(&header, &fewer[0]); err != nil {
		return fmt.Errorf("rights of this thread: %w", err)
	}
	defer func() { err = errors.Join(err, unix.Capset(&header, &all[0])) }()
	return f()
}
