package confined

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// This file has queries about the file system that a Dir is on.

func (d *Dir) withDescriptor(do func(fd int) error) error {
	f, err := d.root.OpenFile(".", os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	return do(int(f.Fd()))
}

// IsFull reports whether an error comes from a full file system or a quota.
func IsFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// Room returns how many bytes this process may still write, or math.MaxInt64 if the file system does not say.
func (d *Dir) Room() int64 {
	var s unix.Statfs_t
	if err := d.withDescriptor(func(fd int) error { return unix.Fstatfs(fd, &s) }); err != nil || s.Blocks == 0 {
		return math.MaxInt64
	}
	if os.Geteuid() == 0 {
		s.Bavail = s.Bfree
	}
	return int64(s.Bavail) * int64(s.Bsize)
}

// Touch sets the times of a file at the top of the Dir to the present, by the clock of the file system's server.
func (d *Dir) Touch(name string) error {
	return d.withDescriptor(func(fd int) error {
		if err := unix.UtimesNanoAt(fd, name, nil, unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return &fs.PathError{Op: "touch", Path: name, Err: err}
		}
		return nil
	})
}

// shares are the kinds of file system whose locks may stay on the client. The last two are Lustre and VirtualBox.
var shares = []uint32{unix.NFS_SUPER_MAGIC, unix.FUSE_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC, unix.V9FS_MAGIC,
	unix.CEPH_SUPER_MAGIC, unix.AFS_FS_MAGIC, unix.OCFS2_SUPER_MAGIC, 0x0bd00bd0, 0x786f4256}

// LockScope returns a string that is equal for two processes only if each is certain to see the other's locks in the
// Dir.
func (d *Dir) LockScope() (scope string, err error) {
	err = d.withDescriptor(func(fd int) error {
		var system unix.Statfs_t
		var folder unix.Stat_t
		if err := errors.Join(unix.Fstatfs(fd, &system), unix.Fstat(fd, &folder)); err != nil {
			return err
		}
		scope = "local"
		if !slices.Contains(shares, uint32(system.Type)) {
			return nil
		}
		boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
		scope = fmt.Sprintf("%08x%x", crc32.ChecksumIEEE(boot), folder.Dev)
		return err
	})
	return scope, err
}
