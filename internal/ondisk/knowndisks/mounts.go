package knowndisks

import (
	"errors"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// This file finds signs that a lower disk was mounted directly, which bypasses replication. They count only if the
// volume's note has no samples, the block checksums that an orderly detach leaves. That is the case after a crash.

// The two tables of mounts have the same format.
const (
	Fstab  = "/etc/fstab"
	Mounts = "/proc/self/mounts"
)

// A MountTable lists the devices that are mounted, or that a boot mounts.
type MountTable []string

// tagFolders has udev's folder for each way in which fstab can name a device.
var tagFolders = map[string]string{"UUID": "by-uuid", "LABEL": "by-label", "PARTUUID": "by-partuuid", "PARTLABEL": "by-partlabel", "ID": "by-id"}

// ReadMountTable reads Fstab or Mounts. A table that cannot be read is empty.
func ReadMountTable(file string) (sources MountTable) {
	text, _ := os.ReadFile(file)
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) < 3 || len(fields) > 3 && slices.Contains(strings.Split(fields[3], ","), "noauto") {
			continue
		}
		source := fields[0]
		if tag, name, _ := strings.Cut(source, "="); tagFolders[tag] != "" {
			source = "/dev/disk/" + tagFolders[tag] + "/" + strings.Trim(name, `"`)
		}
		if strings.HasPrefix(source, "/") {
			sources = append(sources, source)
		}
	}
	return sources
}

// Names reports whether the table has a disk, under any of its names.
func (t MountTable) Names(path string) bool {
	disk := deviceNumber(path)
	return slices.ContainsFunc(t, func(source string) bool { return source == path || disk != 0 && deviceNumber(source) == disk })
}

// deviceNumber returns 0 unless path is a block device. It looks only below /dev, because a network file system may hang.
func deviceNumber(path string) uint64 {
	var st unix.Stat_t
	if !strings.HasPrefix(path, "/dev/") || unix.Stat(path, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return 0
	}
	return st.Rdev
}

// NoteMounted remembers which of the known disks are mounted now, so that they are still refused after the unmount.
func (b *Book) NoteMounted(mounted MountTable) error {
	var errs []error
	for _, n := range b.find(func(n *note) bool {
		return n.damage == nil && mounted.Names(n.Path) && n.Data.compare(IdentityOf(n.Path)) != different
	}) {
		n.WasMounted = true
		errs = append(errs, b.write(*n))
	}
	return errors.Join(errs...)
}
