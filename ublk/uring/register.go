package uring

import (
	"fmt"
	"unsafe"
)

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
