package knowndisks

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/pattern"
)

// This file finds the identity of a disk: the names that it keeps when its device name changes, and that a clone does
// not inherit, such as a WWID or a partition UUID. They come from sysfs, or from the inode of a file.

// Identity holds the lasting names of a disk by their kind, such as "wwid". It is empty if the disk has none.
type Identity map[string]string

// relation is what two identities say about their disks.
type relation int

const (
	unknown relation = iota // The identities have no kind of name in common.
	same
	different
)

func (a Identity) compare(b Identity) relation {
	found := unknown
	for kind, name := range a {
		if other, ok := b[kind]; ok && other != name {
			return different
		} else if ok {
			found = same
		}
	}
	return found
}

// part returns the identity of the part of a disk that begins at an offset.
func (a Identity) part(offset string) Identity {
	if offset == "0" {
		return a
	}
	part := Identity{}
	for kind, name := range a {
		part[kind] = name + "@" + offset
	}
	return part
}

// IdentityOf examines a block device or a file. It reads nothing from the disk.
func IdentityOf(path string) Identity {
	if strings.HasPrefix(path, "/dev/zvol/") { // sysfs knows nothing of a ZFS volume, and this link is its name in the pool.
		return Identity{"zvol": path}
	}
	var st unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE|unix.STATX_INO|unix.STATX_BTIME, &st) != nil {
		return nil
	}
	if st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return fileIdentity(path, &st)
	}
	dir, err := filepath.EvalSymlinks(fmt.Sprintf("/sys/dev/block/%d:%d", st.Rdev_major, st.Rdev_minor))
	if err != nil {
		return nil
	}
	return blockIdentity(dir, "/dev/disk/by-partuuid")
}

// fileIdentity is the inode together with its time of birth, because a new file often gets the inode of a deleted one.
// The number of the file system's device is left out, because it may change at a boot.
func fileIdentity(path string, st *unix.Statx_t) Identity {
	if st.Mask&unix.STATX_BTIME == 0 || st.Btime.Sec == 0 {
		return nil
	}
	name := fmt.Sprintf("%d born %d.%09d", st.Ino, st.Btime.Sec, st.Btime.Nsec)
	var fs unix.Statfs_t
	if unix.Statfs(path, &fs) == nil && uint32(fs.Type) == unix.BTRFS_SUPER_MAGIC { // A snapshot of a subvolume has the same inodes.
		name += fmt.Sprintf(" in %x", fs.Fsid.Val)
	}
	return Identity{"inode": name}
}

// sysfsNames lists the attributes of a whole block device that name it.
var sysfsNames = []string{"dm/uuid", "md/uuid", "wwid", "device/wwid", "serial", "device/serial"}

// cryptUUID matches the UUID of a dm-crypt device, which ends with the device's name. Only LUKS puts a lasting part before that.
var cryptUUID = pattern.Lazy(`^(CRYPT-LUKS\d-[0-9a-f]{32})-.*|^CRYPT-.*`)

// blockIdentity examines the block device with the folder dir in sysfs. The folder partitionLinks has udev's links by partition UUID.
func blockIdentity(dir, partitionLinks string) Identity {
	if attribute(dir, "partition") != "" {
		id := blockIdentity(filepath.Dir(dir), partitionLinks).part(attribute(dir, "start"))
		if uuid := partitionUUID(dir, partitionLinks); uuid != "" {
			id["partuuid"] = uuid
		}
		return id
	}
	if file := attribute(dir, "loop/backing_file"); file != "" {
		return loopIdentity(dir, file)
	}
	id := Identity{}
	for _, kind := range sysfsNames {
		if name := cryptUUID().ReplaceAllString(attribute(dir, kind), "$1"); name != "" {
			id[kind] = strings.ToValidUTF8(name, "?") // JSON would not give other bytes back.
		}
	}
	return id
}

// loopIdentity is the identity of the file behind a loop device. The path of that file may lead to another file in our
// mount namespace, so the device is asked for the inode.
func loopIdentity(dir, file string) Identity {
	fd, err := unix.Open("/dev/"+filepath.Base(dir), unix.O_RDONLY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return Identity{}
	}
	defer unix.Close(fd)
	loop, err := unix.IoctlLoopGetStatus64(fd)
	var st unix.Statx_t
	if err != nil || unix.Statx(unix.AT_FDCWD, file, unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &st) != nil || st.Ino != loop.Inode {
		return Identity{}
	}
	return IdentityOf(file).part(fmt.Sprint(loop.Offset))
}

// partitionUUID returns the UUID that the partition table gives a partition. Older kernels leave it to udev to find it.
func partitionUUID(dir, links string) string {
	for line := range strings.Lines(attribute(dir, "uevent")) {
		if uuid, ok := strings.CutPrefix(line, "PARTUUID="); ok {
			return strings.TrimSpace(uuid)
		}
	}
	entries, _ := os.ReadDir(links) // Without udev there are none.
	for _, e := range entries {
		if to, err := os.Readlink(filepath.Join(links, e.Name())); err == nil && filepath.Base(to) == filepath.Base(dir) {
			return e.Name()
		}
	}
	return ""
}

// attribute returns the text of a file in sysfs, or "" if it cannot be read.
func attribute(dir, name string) string {
	text, _ := os.ReadFile(filepath.Join(dir, name))
	return strings.Trim(string(text), " \t\n\x00")
}
