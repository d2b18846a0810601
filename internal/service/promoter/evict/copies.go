package evict

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// This file unmounts a file system in every mount namespace. Containers and sandboxed units have their own copies of a
// mount, and each copy keeps the device open after the original has been unmounted.

// unmountEverywhere takes the file system out of all mount namespaces.
func (f *FileSystem) unmountEverywhere() error {
	var failed error
	for _, path := range namespaces("mnt") {
		failed = errors.Join(failed, inNamespace(path, unix.CLONE_NEWNS, f.unmountAll))
	}
	if failed != nil && recreateDir(f.dir) == nil {
		return nil // The daemon says whether the device is still open.
	}
	return failed
}

// namespaces returns a path for each namespace of a kind, such as "mnt". That includes namespaces without a process,
// which a bind mount of their file keeps alive.
func namespaces(kind string) (paths []string) {
	seen := map[string]bool{}
	tasks, _ := filepath.Glob("/proc/[0-9]*/task/[0-9]*") // The pattern is valid.
	for _, task := range tasks {
		if name, err := os.Readlink(task + "/ns/" + kind); err == nil && !seen[name] {
			seen[name], paths = true, append(paths, task+"/ns/"+kind)
		}
	}
	kept, _ := mountinfo.GetMounts(mountinfo.FSTypeFilter("nsfs")) // Open has just read the same file.
	for _, m := range kept {
		if strings.HasPrefix(m.Root, kind+":") && !seen[m.Root] {
			paths = append(paths, m.Mountpoint)
		}
	}
	return paths
}

// inNamespace calls do on a thread that has entered a namespace, whose kind is a flag of setns(2). proc is the caller's
// /proc, which the namespace may not have mounted.
func inNamespace(path string, kind int, do func(proc *os.Root) error) error {
	namespace, err := os.Open(path)
	if err != nil {
		return nil // Its process has ended.
	}
	defer namespace.Close()
	proc, err := os.OpenRoot("/proc")
	if err != nil {
		return err
	}
	defer proc.Close()
	done := make(chan error, 1)
	onSpareThread(func() {
		err := unix.Unshare(unix.CLONE_FS)
		if err == nil {
			err = unix.Setns(int(namespace.Fd()), kind)
		}
		if err == nil {
			err = do(proc)
		}
		done <- err
	})
	if err := <-done; err != nil {
		return fmt.Errorf("in the namespace %s: %w", path, err)
	}
	return nil
}

// onSpareThread calls do on a thread that ends afterwards. That must not be the main thread, which Go never ends, and
// whose namespace /proc/self shows.
func onSpareThread(do func()) {
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() != unix.Getpid() {
			do()
			return
		}
		defer runtime.UnlockOSThread()
		begun := make(chan struct{})
		onSpareThread(func() { close(begun); do() })
		<-begun
	}()
}

// threadMounts returns the mounts in the namespace of this thread.
func threadMounts(proc *os.Root) ([]*mountinfo.Info, error) {
	table, err := proc.Open("thread-self/mountinfo")
	if err != nil {
		return nil, err
	}
	defer table.Close()
	return mountinfo.GetMountsFromReader(table, nil)
}

// unmountAll unmounts the file system in the namespace of this thread.
func (f *FileSystem) unmountAll(proc *os.Root) error {
	for {
		all, err := threadMounts(proc)
		if err != nil {
			return err
		}
		var last *mountinfo.Info
		for _, m := range all {
			if deviceOf(m) == f.device {
				f.mounts[uint64(m.ID)], last = true, m
			}
		}
		if last == nil {
			return nil
		}
		if err := unmountTop(all, last); err != nil {
			return fmt.Errorf("unmount %s: %w", last.Mountpoint, err)
		}
	}
}

// unmountTop unmounts m, or what has been mounted over it. It does not follow a path that leads elsewhere by now.
func unmountTop(all []*mountinfo.Info, m *mountinfo.Info) error {
	for {
		over := slices.IndexFunc(all, func(o *mountinfo.Info) bool { return o.Parent == m.ID && o.ID != m.ID && o.Mountpoint == m.Mountpoint })
		if over < 0 {
			break
		}
		m = all[over]
	}
	if mountOf(m.Mountpoint) != uint64(m.ID) {
		return errors.New("another mount hides it")
	}
	// Otherwise the unmount of something that is bound into the volume, such as /dev, would spread to its original.
	if err := unix.Mount("", m.Mountpoint, "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	return unix.Unmount(m.Mountpoint, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
}

// recreateDir removes an empty folder and creates it again. The kernel then drops the mounts on it in all other
// namespaces, even those that a user namespace has locked against an unmount.
func recreateDir(dir string) error {
	old, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	if err := unix.Rmdir(dir); err != nil {
		return err
	}
	owner := old.Sys().(*syscall.Stat_t)
	return errors.Join(os.Mkdir(dir, 0o700), os.Chown(dir, int(owner.Uid), int(owner.Gid)), os.Chmod(dir, old.Mode()))
}
