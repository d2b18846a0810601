package disk

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// This file finds out what the layers of a block device make of a discard, and of a write of zeroes.

// stack is what the layers of a block device do to a discard.
type stack struct {
	// hidesCopies is true if a layer may answer two reads of a discarded range differently. A mirror reads from any one
	// of its members, and a cache from either of its devices.
	hidesCopies bool
	// dropsDiscards is true if such a layer also has a member that cannot discard. md ignores the discard for that member.
	dropsDiscards bool
	// showsOldData is true if a layer is a thin pool without zeroing, where old data appear at the next write to a chunk.
	showsOldData bool
}

// These kinds of md arrays and of device-mapper targets keep each block in one place.
var (
	plainArrays  = []string{"raid0", "linear"}
	plainTargets = []string{"linear", "striped", "multipath", "crypt", "flakey", "delay"}
)

// sysfsDir returns the folder of a block device in sysfs.
func sysfsDir(rdev uint64) (string, error) {
	return filepath.EvalSymlinks(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(rdev), unix.Minor(rdev)))
}

// stackOf examines the device with the folder dir in sysfs, and all devices below it.
func stackOf(dir string, ask func(dev uint64, table bool) (mapperTarget, error)) (s stack) {
	attributes := sysfs{dir: dir}
	if attributes.text("partition") != "" {
		return stackOf(filepath.Dir(dir), ask)
	}
	members := membersOf(dir)
	switch level := attributes.text("md/level"); {
	case level != "":
		s.hidesCopies = !slices.Contains(plainArrays, level)
	case attributes.text("dm/name") != "":
		var major, minor uint32
		_, _ = fmt.Sscanf(attributes.text("dev"), "%d:%d", &major, &minor) // The question fails for 0:0.
		target, err := ask(unix.Mkdev(major, minor), true)
		switch {
		case err != nil: // The table has several lines, or we may not see it. The names that LVM gives the members still tell.
			s.hidesCopies = slices.ContainsFunc(members, isCopyOfLVM)
		case target.kind == "thin": // A discarded chunk is not read from the devices below.
			return stack{showsOldData: thinProvisioning(unix.Mkdev(major, minor), ask).showsOldData}
		default:
			s.hidesCopies = !slices.Contains(plainTargets, target.kind)
		}
	default:
		s.hidesCopies = len(members) > 0 // bcache is an example.
	}
	hasCopies := s.hidesCopies
	for _, member := range members {
		below := stackOf(member, ask)
		s.hidesCopies = s.hidesCopies || below.hidesCopies
		s.showsOldData = s.showsOldData || below.showsOldData
		s.dropsDiscards = s.dropsDiscards || below.dropsDiscards || hasCopies && !canDiscard(member)
	}
	return s
}

// unmapsZeroes reports whether the device with the folder dir in sysfs gives the space back when it is asked for zeroes.
// Linux says so from 6.17 on. Before that we know it of loop devices, of SCSI disks, and of what lies on those alone. A wrong
// answer costs time or space and no data, because the kernel guarantees the zeroes.
func unmapsZeroes(dir string) bool {
	attributes := sysfs{dir: dir}
	if attributes.text("partition") != "" {
		return unmapsZeroes(filepath.Dir(dir))
	}
	if attributes.number("queue/write_zeroes_unmap_max_bytes") > 0 || attributes.text("loop/backing_file") != "" {
		return true
	}
	if disks, _ := filepath.Glob(dir + "/device/scsi_disk/*"); len(disks) == 1 {
		return strings.HasSuffix((&sysfs{dir: disks[0]}).text("zeroing_mode"), "_unmap")
	}
	members := membersOf(dir)
	return len(members) > 0 && !slices.ContainsFunc(members, func(member string) bool { return !unmapsZeroes(member) })
}

// membersOf returns the folders of the devices that lie directly below a device.
func membersOf(dir string) (members []string) {
	entries, _ := os.ReadDir(dir + "/slaves") // A device that lies on no other may lack the folder.
	for _, e := range entries {
		if member, err := filepath.EvalSymlinks(dir + "/slaves/" + e.Name()); err == nil {
			members = append(members, member)
		}
	}
	return members
}

// isCopyOfLVM reports whether a device is a leg of a RAID or a mirror of LVM, or lies below one of its caches.
func isCopyOfLVM(dir string) bool {
	name := (&sysfs{dir: dir}).text("dm/name")
	return slices.ContainsFunc([]string{"_rimage_", "_mimage_", "_corig", "_wcorig"}, func(mark string) bool { return strings.Contains(name, mark) })
}

func canDiscard(dir string) bool {
	attributes := sysfs{dir: dir}
	if attributes.text("partition") != "" {
		attributes.dir = filepath.Dir(dir)
	}
	return attributes.number("queue/discard_max_bytes") > 0
}
