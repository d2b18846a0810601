package evict

import (
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// A process is known by a pidfd, which is opened before anything is read about the process. So a signal cannot hit a later
// process with the same id.
type process struct {
	pid   int
	pidfd *os.File
}

func (p process) dir() string { return fmt.Sprint("/proc/", p.pid) }

// daemonProgram is the program of the daemon and of its helpers, which open the volumes to serve them.
const daemonProgram = "urbd"

// processes yields all that may be killed, which leaves out process 1, this process and the daemon. The caller gets the pidfd.
func processes() iter.Seq[process] {
	return func(yield func(process) bool) {
		all, _ := filepath.Glob("/proc/[0-9]*") // The pattern is valid.
		for _, dir := range all {
			pid, _ := strconv.Atoi(filepath.Base(dir))
			if pid <= 1 || pid == os.Getpid() {
				continue
			}
			fd, err := unix.PidfdOpen(pid, 0)
			if err != nil {
				continue // The process has ended.
			}
			program, _ := os.Readlink(dir + "/exe")                                        // A thread of the kernel has none.
			if filepath.Base(strings.TrimSuffix(program, " (deleted)")) == daemonProgram { // An upgrade deletes the file.
				unix.Close(fd)
			} else if !yield(process{pid, os.NewFile(uintptr(fd), dir)}) {
				return
			}
		}
	}
}

// kill reports whether the process was still there, and calls killing if so.
func (p process) kill(killing func(pid int, program string)) bool {
	name, _ := os.ReadFile(p.dir() + "/comm") // The process may have ended.
	if unix.PidfdSendSignal(int(p.pidfd.Fd()), unix.SIGKILL, nil, 0) != nil {
		return false
	}
	killing(p.pid, strings.TrimSpace(string(name)))
	return true
}
