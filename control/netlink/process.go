package netlink

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
)

// process is an open folder of /proc. All that is read through it is about one process:
// reading fails once that process has ended, whoever gets its pid next.
type process struct {
	pid int // as /proc has it
	dir *os.Root
}

// openProcess returns nil if no such process can be seen.
func openProcess(pid int) *process {
	dir, err := os.OpenRoot("/proc/" + strconv.Itoa(pid))
	if err != nil {
		return nil
	}
	return &process{pid, dir}
}

func (p *process) close() { _ = p.dir.Close() }

// status returns a line of the process's status.
func (p *process) status(name string) (string, error) {
	b, err := p.dir.ReadFile("status")
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(string(b)) {
		if value, ok := strings.CutPrefix(line, name+":"); ok {
			return strings.TrimSpace(value), nil
		}
	}
	return "", fmt.Errorf("/proc/%d/status has no %s", p.pid, name)
}

// ownPID is the number that the process has in its own pid namespace, 0 if it has ended.
func (p *process) ownPID() int {
	pids, _ := p.status("NSpid") // from our namespace inward
	pid, _ := strconv.Atoi(pids[strings.LastIndexByte(pids, '\t')+1:])
	return pid
}

// hasSocket reports whether the process has the socket of that inode open. An error means
// that not all of its descriptors could be seen.
func (p *process) hasSocket(inode string) (bool, error) {
	fds, err := fs.ReadDir(p.dir.FS(), "fd")
	if err != nil {
		return false, err
	}
	for _, fd := range fds {
		to, err := p.dir.Readlink("fd/" + fd.Name())
		if errors.Is(err, fs.ErrPermission) {
			return false, err
		}
		if to == "socket:["+inode+"]" {
			return true, nil
		}
	}
	return false, nil
}

// findSender returns the process that has a socket open and whose frames the kernel stamps
// with pid, or nil. That is its number here, or else its number in its own pid namespace.
func findSender(pid int, inode string) *process {
	if p := openProcess(pid); p != nil {
		if has, _ := p.hasSocket(inode); has {
			return p
		}
		p.close()
	}
	all, _ := os.ReadDir("/proc")
	for _, entry := range all {
		other, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		p := openProcess(other)
		if p == nil {
			continue
		}
		if p.ownPID() == pid {
			if has, _ := p.hasSocket(inode); has {
				return p
			}
		}
		p.close()
	}
	return nil
}

// localPID returns our number for the process that sends from a port and whose frames are
// stamped with pid, or 0 if that process cannot be seen from our pid namespace. A caller who
// may not look at the process of that number gets the stamp back.
func localPID(pid int, port uint32) int { return localPIDOf(pid, portInode(port)) }

// localPIDOf is localPID for the socket of an inode.
func localPIDOf(pid int, inode string) int {
	if self, err := os.Readlink("/proc/self"); err == nil && self != strconv.Itoa(os.Getpid()) {
		return 0 // this is the /proc of an outer namespace, and its numbers are not ours
	}
	if p := findSender(pid, inode); p != nil {
		p.close()
		return p.pid
	}
	if p := openProcess(pid); p != nil {
		defer p.close()
		if _, err := p.hasSocket(inode); err == nil {
			return 0
		}
	}
	return pid
}
