// Package evict removes all users of a file system on this node, so that its device can be closed. It also kills the
// holders of whole volumes: the processes that have their block devices open, and the clients of their NBD sockets.
//
// A holder is a process that has an open file, a mapping, its working directory or its root on the file system. Holders
// are identified by device number and never by path, because a path means something else in each mount namespace.
// Holders are killed. A copy of the mount in another namespace does not make that namespace's processes holders: it is
// unmounted, and they keep running.
package evict

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/pause"
)

// A FileSystem is a file system that is being freed. It is pinned until Close, so that no other file system can reuse
// its device number.
type FileSystem struct {
	dir    string
	pin    int // A detached clone of the mount. It is in no namespace, so it blocks no unmount.
	device uint64
	mounts map[uint64]bool // The IDs of all its mounts that have been seen.
}

// Open returns the file system of a volume, or nil if that is not mounted. dir is the folder where it belongs.
func Open(volume, dir string) (*FileSystem, error) {
	mounts, err := mountinfo.GetMounts(nil)
	if err != nil {
		return nil, err
	}
	for _, m := range mounts {
		if !isOf(m, volume, dir) {
			continue
		}
		pin, err := unix.OpenTree(unix.AT_FDCWD, m.Mountpoint, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
		if err != nil {
			return nil, fmt.Errorf("open the mount on %s: %w", m.Mountpoint, err)
		}
		return &FileSystem{dir: dir, pin: pin, device: deviceOf(m), mounts: map[uint64]bool{}}, nil
	}
	// Somebody may have unmounted it here, and left its copies and holders.
	if number := blockDevice(volume); number != 0 {
		return &FileSystem{dir: dir, pin: -1, device: number, mounts: map[uint64]bool{}}, nil
	}
	return nil, nil
}

// isOf reports whether a mount is that of a volume. mount(8) puts a loop device below a volume that is a file.
func isOf(m *mountinfo.Info, volume, dir string) bool {
	if m.Mountpoint != dir {
		return false
	}
	if number := blockDevice(volume); number != 0 {
		return number == deviceOf(m) || number == blockDevice(m.Source) // Btrfs has device numbers of its own.
	}
	return m.Root == "/" && strings.HasPrefix(m.Source, "/dev/loop")
}

func deviceOf(m *mountinfo.Info) uint64 { return unix.Mkdev(uint32(m.Major), uint32(m.Minor)) }

// blockDevice returns the number of a block device, or 0 if path is none.
func blockDevice(path string) uint64 {
	var s unix.Stat_t
	if unix.Stat(path, &s) != nil || s.Mode&unix.S_IFMT != unix.S_IFBLK {
		return 0
	}
	return s.Rdev
}

// killTimeout is how long Free waits for holders that it has killed.
const killTimeout = 3 * time.Second

// Free unmounts the file system in all namespaces, so that no new holder can appear, and then kills its holders. It
// calls killing once for each. Finally it syncs the file system, in case the kernel itself still uses it.
func (f *FileSystem) Free(ctx context.Context, killing func(pid int, program string)) error {
	err := f.unmountEverywhere()
	defer f.sync()
	killed := map[int]bool{}
	for end := time.Now().Add(killTimeout); ; {
		holders := scope{map[uint64]bool{f.device: true}, f.mounts}.killHolders(func(pid int, program string) {
			if !killed[pid] {
				killing(pid, program)
			}
			killed[pid] = true
		})
		if len(holders) == 0 {
			return err
		}
		if pause.For(ctx, 20*time.Millisecond) != nil || time.Now().After(end) {
			return errors.Join(err, fmt.Errorf("the processes %v keep %s busy, although they have been killed", holders, f.dir))
		}
	}
}

func (f *FileSystem) sync() {
	if root, err := unix.Openat(f.pin, ".", unix.O_RDONLY|unix.O_CLOEXEC, 0); err == nil {
		_ = unix.Syncfs(root) // A file system that has shut down has nothing to save.
		unix.Close(root)
	}
}

// Close unpins the file system.
func (f *FileSystem) Close() {
	if f.pin >= 0 {
		unix.Close(f.pin)
	}
}
