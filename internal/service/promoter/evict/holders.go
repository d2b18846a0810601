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

// killHolders kills all holders but process 1 and this process, and returns them.
func (f *FileSystem) killHolders(killing func(pid int, program string)) (pids []int) {
	all, _ := filepath.Glob("/proc/[0-9]*") // The pattern is valid.
	bound := boundSockets{}
	for _, dir := range all {
		pid, _ := strconv.Atoi(filepath.Base(dir))
		if pid <= 1 || pid == os.Getpid() {
			continue
		}
		process, err := unix.PidfdOpen(pid, 0) // A signal through it cannot hit a later process with the same number.
		if err != nil {
			continue
		}
		if f.isHeldBy(dir, process, bound) {
			name, _ := os.ReadFile(dir + "/comm")
			killing(pid, strings.TrimSpace(string(name)))
			_ = unix.PidfdSendSignal(process, unix.SIGKILL, nil, 0) // It may have ended.
			pids = append(pids, pid)
		}
		unix.Close(process)
	}
	return pids
}

// isHeldBy looks at the folders of each thread, which may have its own. It looks at the files of the first thread that lives.
func (f *FileSystem) isHeldBy(dir string, process int, bound boundSockets) bool {
	tasks, _ := filepath.Glob(dir + "/task/[0-9]*")
	if slices.ContainsFunc(tasks, func(task string) bool { return f.has(task+"/cwd") || f.has(task+"/root") }) {
		return true
	}
	for _, task := range tasks {
		if maps, _ := os.ReadFile(task + "/maps"); len(maps) > 0 {
			return f.isMapped(string(maps)) || f.has(task+"/exe") || f.isOpenIn(task, process, bound)
		}
	}
	return false
}

func (f *FileSystem) isMapped(maps string) bool {
	device := fmt.Sprintf("%02x:%02x", unix.Major(f.device), unix.Minor(f.device))
	for line := range strings.Lines(maps) {
		if fields := strings.Fields(line); len(fields) > 3 && fields[3] == device {
			return true
		}
	}
	return false
}

func (f *FileSystem) isOpenIn(task string, process int, bound boundSockets) bool {
	files, _ := os.ReadDir(task + "/fd") // The process may have ended.
	return slices.ContainsFunc(files, func(file os.DirEntry) bool {
		link := task + "/fd/" + file.Name()
		if to, _ := os.Readlink(link); strings.HasPrefix(to, "socket:") {
			number, _ := strconv.Atoi(file.Name())
			return bound.of(task)[to] && f.hasSocket(process, number)
		}
		return f.has(link)
	})
}

// has reports whether a link of /proc leads into the file system. It waits for no disk and no server.
func (f *FileSystem) has(link string) bool {
	var s unix.Statx_t
	switch err := unix.Statx(unix.AT_FDCWD, link, unix.AT_STATX_DONT_SYNC, unix.STATX_MNT_ID, &s); err {
	case nil:
		// The IDs of mounts are used again, so they count only where the device cannot tell: Btrfs has one for each subvolume.
		return unix.Mkdev(s.Dev_major, s.Dev_minor) == f.device || f.mounts[s.Mnt_id] && s.Dev_major == 0 && isBtrfs(link)
	case unix.EIO: // XFS says nothing of its files once it has shut down.
		return f.mounts[mountOf(link)]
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
func (f *FileSystem) hasSocket(process, number int) bool {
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
	return f.has(fmt.Sprint("/proc/self/fd/", file))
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
