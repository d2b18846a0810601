package uring

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// sysSetup is io_uring_setup(2).
func sysSetup(entries uint32, p *params) (int, syscall.Errno) {
	fd, _, errno := syscall.Syscall(unix.SYS_IO_URING_SETUP, uintptr(entries), uintptr(unsafe.Pointer(p)), 0)
	if errno != 0 {
		return -1, errno
	}
	return int(fd), 0
}

// sysRegister is io_uring_register(2), which copies arg before it returns.
func sysRegister(fd int, op uint32, arg unsafe.Pointer, n uint32) syscall.Errno {
	_, errno := sysRegisterN(fd, op, arg, n)
	return errno
}

// sysUpdate is io_uring_register(2) for an update of one item. The call returns the number of updated items, and
// sysUpdate turns 0 into EAGAIN.
func sysUpdate(fd int, op uint32, arg unsafe.Pointer, n uint32) syscall.Errno {
	done, errno := sysRegisterN(fd, op, arg, n)
	if errno == 0 && done != 1 {
		return unix.EAGAIN
	}
	return errno
}

func sysRegisterN(fd int, op uint32, arg unsafe.Pointer, n uint32) (int, syscall.Errno) {
	done, _, errno := syscall.Syscall6(unix.SYS_IO_URING_REGISTER, uintptr(fd), uintptr(op), uintptr(arg), uintptr(n), 0, 0)
	return int(done), errno
}
