package uring

import (
	"syscall"
	_ "unsafe" // for linkname
)

// syscall6 is one of the ways to make a system call. They differ in what becomes of the thread's processor (P) in Go's
// scheduler. RawSyscall6 keeps it, blockingSyscall6 gives it back, and syscall.Syscall6 keeps it until the runtime's
// monitor takes it away.
type syscall6 = func(trap, a1, a2, a3, a4, a5, a6 uintptr) (r1, r2 uintptr, err syscall.Errno)

// blockingSyscall6 is for calls that may last. Go 1.27 looks only once for threads in
// system calls when it stops the world, and its monitor may sleep for a minute while the
// world is being stopped: a thread that enters a call by Syscall6 at that very moment is
// missed, and until its call returns nothing of the process runs, no other resource and
// no admin command.
//
//go:nosplit
//go:norace
func blockingSyscall6(trap, a1, a2, a3, a4, a5, a6 uintptr) (r1, r2 uintptr, err syscall.Errno) {
	entersyscallblock()
	r1, r2, err = syscall.RawSyscall6(trap, a1, a2, a3, a4, a5, a6)
	exitsyscall()
	return r1, r2, err
}

// The runtime keeps these two for callers outside of it (go.dev/issue/67401).
//
//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()
