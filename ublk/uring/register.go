package uring

import (
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// RegisterFiles makes an empty table of n fixed files, once per ring.
func (r *Ring) RegisterFiles(n uint32) error {
	reg := rsrcRegister{nr: n, flags: rsrcRegisterSparse}
	if errno := sysRegister(r.fd, regFiles2, unsafe.Pointer(&reg), uint32(unsafe.Sizeof(reg))); errno != 0 {
		return fmt.Errorf("io_uring: register %d files: %w", n, errno)
	}
	return nil
}

// SetFile puts fd into slot of the fixed files, -1 empties it. The table holds
// a reference: a device node is not closed before its slot is empty too.
func (r *Ring) SetFile(slot uint32, fd int) error {
	r.wait.file = int32(fd)
	up := rsrcUpdate{offset: slot, data: uint64(uintptr(unsafe.Pointer(&r.wait.file)))}
	if errno := sysRegister(r.fd, regFilesUpdate, unsafe.Pointer(&up), 1); errno != 0 {
		return fmt.Errorf("io_uring: set fixed file %d: %w", slot, errno)
	}
	return nil
}

// UnregisterFiles drops the table and its references.
func (r *Ring) UnregisterFiles() error {
	if errno := sysRegister(r.fd, regUnregFiles, nil, 0); errno != 0 {
		return fmt.Errorf("io_uring: unregister files: %w", errno)
	}
	return nil
}

// RegisterBuffers pins iov, each at most 1 GiB, as the buffers of ReadFixed and
// WriteFixed, charged to RLIMIT_MEMLOCK.
func (r *Ring) RegisterBuffers(iov []unix.Iovec) error {
	if errno := sysRegister(r.fd, regBuffers, unsafe.Pointer(unsafe.SliceData(iov)), uint32(len(iov))); errno != 0 {
		return fmt.Errorf("io_uring: register %d buffers: %w", len(iov), errno)
	}
	return nil
}

// UnregisterBuffers unpins them.
func (r *Ring) UnregisterBuffers() error {
	if errno := sysRegister(r.fd, regUnregBufs, nil, 0); errno != 0 {
		return fmt.Errorf("io_uring: unregister buffers: %w", errno)
	}
	return nil
}

// LimitWorkers bounds the kernel's worker threads of this ring's thread:
// bounded ones serve files and block devices, unbounded ones the rest. 0 keeps
// what is set.
func (r *Ring) LimitWorkers(bounded, unbounded uint32) error {
	v := [2]uint32{bounded, unbounded}
	if errno := sysRegister(r.fd, regWorkers, unsafe.Pointer(&v), 2); errno != 0 {
		return fmt.Errorf("io_uring: limit workers to %d and %d: %w", bounded, unbounded, errno)
	}
	return nil
}

// DismissIdleWorkers asks the kernel to end all worker threads of this ring's thread when they have been idle for five
// seconds. The last worker otherwise stays, and wakes every five seconds. The call gives the workers an empty set of
// CPUs, because an idle worker ends when it runs outside its set. New workers then run where this thread does.
//
// The call has no effect on Linux 6.12 from 6.12.120 on, which takes an empty set for all CPUs. Before 6.12.115, an
// operation that is submitted just as the last worker ends waits until another operation needs a worker.
func (r *Ring) DismissIdleWorkers() error {
	var none uint64
	if errno := sysRegister(r.fd, regWorkersCPUs, unsafe.Pointer(&none), uint32(unsafe.Sizeof(none))); errno != 0 {
		return fmt.Errorf("io_uring: CPUs of workers: %w", errno)
	}
	return nil
}
