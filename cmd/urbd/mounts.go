package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// shareMounts moves the daemon into the mount namespace of process 1, if its systemd unit has given it a private one
// (ProtectSystem=, PrivateTmp= and the like). A private namespace copies all mounts, and keeps those whose unmount is
// not propagated to it. Such file systems stay alive, and one on a device of ours would be flushed when the daemon
// ends, to the daemon that has just ended. A daemon that is started by hand stays in the namespace of its caller.
//
// shareMounts has to be called on the main thread. It returns only if the daemon stays in its namespace.
func shareMounts() error {
	if os.Getenv("SYSTEMD_EXEC_PID") != strconv.Itoa(os.Getpid()) { // The variable may have been inherited from another process.
		return nil
	}
	const first = "/proc/1/ns/mnt"
	ours, err := os.Open("/proc/thread-self/ns/mnt")
	if err != nil {
		return fmt.Errorf("mount namespace of the daemon: %w", err)
	}
	defer ours.Close()
	theirs, err := os.Open(first)
	if err != nil {
		return fmt.Errorf("mount namespace of process 1: %w", err)
	}
	defer theirs.Close()
	if same, err := sameFile(ours, theirs); same || err != nil {
		return err
	}
	if err := joinMounts(ours, theirs); err != nil {
		return fmt.Errorf("the daemon's unit gives it a mount namespace of its own, which keeps file systems alive that "+
			"are unmounted elsewhere, and it can't leave it (%w): take PrivateMounts=, Protect...= and the like out of the unit", err)
	}
	return nil
}

func sameFile(a, b *os.File) (bool, error) {
	x, err1 := a.Stat()
	y, err2 := b.Stat()
	return err1 == nil && err2 == nil && os.SameFile(x, y), errors.Join(err1, err2)
}

// joinMounts executes the program again in the namespace theirs. If it returns, the process is still in the namespace
// ours.
func joinMounts(ours, theirs *os.File) error {
	self, err := os.Executable() // /proc/self/exe would name a file of the old namespace.
	if err != nil {
		return err
	}
	if err := unix.Unshare(unix.CLONE_FS); err != nil { // The other threads stay in the old namespace until the exec ends them.
		return err
	}
	if err := unix.Setns(int(theirs.Fd()), unix.CLONE_NEWNS); err != nil {
		return err
	}
	err = syscall.Exec(self, os.Args, os.Environ())
	return errors.Join(err, unix.Setns(int(ours.Fd()), unix.CLONE_NEWNS))
}
