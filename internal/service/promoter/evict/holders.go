package evict

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// This file searches /proc for holders and kills them. A holder is a process whose open file, mapping, working
// directory, root or bound socket is on one of the devices that are to be freed.

// A scope is the set of devices and mounts whose use makes a process a holder.
type scope struct {
	devices map[uint64]bool // The numbers of block devices, and of file systems.
	mounts  map[uint64]bool // The IDs of the mounts of those file systems.
}

// killHolders kills all holders, and returns them.
func (sc scope) killHolders(killing func(pid int, program string)) (pids []int) {
	bound := boundSockets{}
	for p := range processes() {
		if sc.isHeldBy(p.dir(), int(p.pidfd.Fd()), bound) && p.kill(killing) {
			pids = append(pids, p.pid)
		}
		p.pidfd.Close()
	}
	return pids
}

// isHeldBy reports whether a process is a holder. It checks the working directory and root of each thread, because
// those can differ, and the mappings and open files of the first live thread.
func (sc scope) isHeldBy(dir string, process int, bound boundSockets) bool {
	tasks, _ := filepath.Glob(dir + "/task/[0-9]*")
	if slices.ContainsFunc(tasks, func(task string) bool { return sc.has(task+"/cwd") || sc.has(task+"/root") }) {
		return true
	}
	for _, task := range tasks {
		if maps, _ := os.ReadFile(task + "/maps"); len(maps) > 0 {
			return sc.isMapped(string(maps)) || sc.has(task+"/exe") || sc.isOpenIn(task, process, bound)
		}
	}
	return false
}

func (sc scope) isMapped(maps string) bool {
	for line := range strings.Lines(maps) {
		var major, minor uint32
		fields := strings.Fields(line)
		if len(fields) < 4 || fields[3] == "00:00" {
			continue
		}
		if _, err := fmt.Sscanf(fields[3], "%x:%x", &major, &minor); err == nil && sc.devices[unix.Mkdev(major, minor)] {
			return true
		}
	}
	return false
}

func (sc scope) isOpenIn(task string, process int, bound boundSockets) bool {
	files, _ := os.ReadDir(task + "/fd") // The process may have ended.
	return slices.ContainsFunc(files, func(file os.DirEntry) bool {
		link := task + "/fd/" + file.Name()
		if to, _ := os.Readlink(link); strings.HasPrefix(to, "socket:") {
			number, _ := strconv.Atoi(file.Name())
			return bound.of(task)[to] && sc.hasSocket(process, number)
		}
		return sc.has(link)
	})
}

// has reports whether a link of /proc leads to one of the devices, or into one of the file systems. It waits for no disk and no server.
func (sc scope) has(link string) bool {
	var s unix.Statx_t
	switch err := unix.Statx(unix.AT_FDCWD, link, unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE|unix.STATX_MNT_ID, &s); err {
	case nil:
		if s.Mode&unix.S_IFMT == unix.S_IFBLK && sc.devices[unix.Mkdev(s.Rdev_major, s.Rdev_minor)] {
			return true
		}
		// The IDs of mounts are used again, so they count only where the device cannot tell: Btrfs has one for each subvolume.
		return sc.devices[unix.Mkdev(s.Dev_major, s.Dev_minor)] || sc.mounts[s.Mnt_id] && s.Dev_major == 0 && isBtrfs(link)
	case unix.EIO: // XFS fails statx once it has shut down.
		return sc.mounts[mountOf(link)]
	}
	return false
}

func isBtrfs(path string) bool {
	var s unix.Statfs_t
	return unix.Statfs(path, &s) == nil && uint32(s.Type) == unix.BTRFS_SUPER_MAGIC
}

// mountOf returns the ID of the mount that a path is on, or 0. It works also on a file system that has shut down.
func mountOf(path string) uint64 {
	var s unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_DONT_SYNC, unix.STATX_MNT_ID, &s) == nil {
		return s.Mnt_id
	}
	_, id, err := unix.NameToHandleAt(unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW)
	if err != nil {
		return 0
	}
	return uint64(id)
}

// hasSocket reports whether a Unix socket of a process is bound to a file in the file system.
func (sc scope) hasSocket(process, number int) bool {
	const openSocketFile = 0x89E0 // SIOCUNIXFILE
	socket, err := unix.PidfdGetfd(process, number, 0)
	if err != nil {
		return false
	}
	defer unix.Close(socket)
	file, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(socket), openSocketFile, 0)
	if errno != 0 {
		return false
	}
	defer unix.Close(int(file))
	return sc.has(fmt.Sprint("/proc/self/fd/", file))
}

// boundSockets has the Unix sockets that are bound to a file, for each network namespace. They are named as /proc does in fd.
type boundSockets map[string]map[string]bool

func (b boundSockets) of(task string) map[string]bool {
	namespace, _ := os.Readlink(task + "/ns/net")
	if b[namespace] == nil {
		b[namespace] = map[string]bool{}
		table, _ := os.ReadFile(task + "/net/unix")
		for line := range strings.Lines(string(table)) {
			if fields := strings.Fields(line); len(fields) > 7 && !strings.HasPrefix(fields[7], "@") {
				b[namespace]["socket:["+fields[6]+"]"] = true
			}
		}
	}
	return b[namespace]
}
