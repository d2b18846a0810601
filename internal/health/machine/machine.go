// Package machine checks whether a machine is fit to run the daemon. "urbdadm doctor" prints all
// checks, and the daemon makes the vital ones by itself.
package machine

import (
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/uring"
)

// A Finding is the outcome of one check.
type Finding struct {
	Check   string `json:"check"`
	Fine    string `json:"fine,omitempty"`    // What was found, if nothing is wrong.
	Problem string `json:"problem,omitempty"` // What is wrong; empty if nothing is.
	Remedy  string `json:"remedy,omitempty"`
	Fatal   bool   `json:"fatal"` // The problem keeps resources from working.
}

// Fine is the finding of a check that has passed.
func Fine(check, format string, args ...any) Finding {
	return Finding{Check: check, Fine: fmt.Sprintf(format, args...)}
}

// Machine is the system that the checks examine. Tests construct their own.
type Machine struct {
	Root    fs.FS  // The root of the file system.
	Release string // The kernel's, as "uname -r" prints it.
}

// This returns the machine that the program runs on.
func This() Machine {
	var u unix.Utsname
	_ = unix.Uname(&u) // It fails only for a bad address.
	return Machine{Root: os.DirFS("/"), Release: unix.ByteSliceToString(u.Release[:])}
}

// read returns the text of a file, or "" if it cannot be read.
func (m Machine) read(name string) string {
	text, _ := fs.ReadFile(m.Root, name)
	return strings.TrimSpace(string(text))
}

func (m Machine) has(name string) bool {
	_, err := fs.Stat(m.Root, name)
	return err == nil
}

// Vital makes the checks without which the daemon cannot work, and returns those that have failed.
func Vital() (failed []Finding) {
	for _, f := range This().VitalChecks() {
		if f.Problem != "" {
			failed = append(failed, f)
		}
	}
	return failed
}

// VitalChecks tries io_uring and locked memory with the rights of this process, and checks the kernel's version.
func (m Machine) VitalChecks() []Finding {
	return []Finding{m.ioUring(tryRing()), lockedMemory(tryLock()), m.kernel()}
}

// tryRing makes an io_uring as an engine does.
func tryRing() error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		ring, err := uring.New(uring.Options{Entries: 8})
		if err == nil {
			err = ring.Close()
		}
		result <- err
	}()
	return <-result
}

func (m Machine) ioUring(err error) Finding {
	if err == nil {
		return Fine("io_uring", "io_uring works.")
	}
	f := Finding{Check: "io_uring", Fatal: true, Problem: fmt.Sprintf("io_uring does not work, and no resource can come up without it: %v.", err)}
	switch disabled := m.read("proc/sys/kernel/io_uring_disabled"); {
	case disabled == "1" || disabled == "2":
		f.Problem = "io_uring is switched off by kernel.io_uring_disabled=" + disabled + ", and no resource can come up without it."
		f.Remedy = "Switch it on for root only: echo kernel.io_uring_disabled=1 >/etc/sysctl.d/60-urbd.conf; sysctl --system"
		if disabled == "1" {
			f.Remedy = "With that value io_uring needs CAP_SYS_ADMIN. Run the daemon, and this check, as root."
		}
	case m.olderThan(6, 1):
		f.Remedy = "Boot Linux 6.8 or later. Linux 6.1 is enough for NBD sockets."
	default:
		f.Remedy = "In a container, use a seccomp profile that allows io_uring_setup, io_uring_enter and io_uring_register. With SELinux, look for denials: ausearch -m avc"
	}
	return f
}

// lockNeeded is about what the daemon locks for a few volumes.
const lockNeeded = 64 << 20

// tryLock locks address space as an engine does. No memory is used for that.
func tryLock() error {
	mem, err := uring.NewMem(lockNeeded, uring.MemOptions{LockOnFault: true})
	if err != nil {
		return err
	}
	return mem.Close()
}

func lockedMemory(err error) Finding {
	if err == nil {
		return Fine("memory", "Memory can be locked.")
	}
	return Finding{Check: "memory",
		Problem: fmt.Sprintf("This process cannot lock %d MiB of memory: %v. A daemon with the same limit may fail to bring volumes up, or hang when the machine swaps.", lockNeeded>>20, err),
		Remedy:  "Start the daemon through urbd.service, which lifts the limit. In a container, add the capability IPC_LOCK, or --ulimit memlock=-1."}
}
