package machine

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/pattern"
)

// This file checks, for "urbdadm doctor", whether LVM could see a physical volume through the lower disk of a
// replicated volume. It evaluates LVM's filters and devices file itself, and suggests the lines that would hide the
// disk.

// A LowerDisk is a disk below a volume.
type LowerDisk struct {
	Names          []string `json:"Names"`          // The path that the configuration gives, and what it links to.
	Aliases        []string `json:"Aliases"`        // The other names that a physical volume has below /dev. LVM's filters match them too.
	PhysicalVolume bool     `json:"PhysicalVolume"` // Its data begin with the label of LVM.
}

// InspectDisk reads the start of a lower disk, past the page cache.
func InspectDisk(path string) (LowerDisk, error) {
	disk := LowerDisk{Names: []string{path}}
	if real, err := filepath.EvalSymlinks(path); err == nil && real != path {
		disk.Names = append(disk.Names, real)
	}
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECT, 0)
	if err != nil {
		return disk, err
	}
	defer f.Close()
	page, err := unix.Mmap(-1, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE) // It is aligned.
	if err != nil {
		return disk, fmt.Errorf("memory to read %s: %w", path, err)
	}
	defer unix.Munmap(page)
	if _, err := f.ReadAt(page, 0); err != nil {
		return disk, err
	}
	disk.PhysicalVolume = hasLVMLabel(page)
	if disk.PhysicalVolume {
		disk.Aliases = slices.DeleteFunc(namesOf(path, "/dev"), func(name string) bool { return slices.Contains(disk.Names, name) })
	}
	return disk, nil
}

// namesOf returns the nodes and links below a folder that lead to the same device as path. Like LVM, it leaves out
// hidden files and other file systems, such as /dev/shm.
func namesOf(path, folder string) (names []string) {
	var device, root unix.Stat_t
	if unix.Stat(path, &device) != nil || unix.Stat(folder, &root) != nil || device.Rdev == 0 {
		return nil
	}
	_ = filepath.WalkDir(folder, func(name string, e fs.DirEntry, err error) error { // What cannot be read has no name to give.
		var st unix.Stat_t
		if err != nil || unix.Stat(name, &st) != nil {
			return nil
		}
		isHidden := strings.HasPrefix(e.Name(), ".")
		if e.IsDir() && (isHidden || st.Dev != root.Dev) {
			return fs.SkipDir
		}
		if !isHidden && st.Rdev == device.Rdev && st.Mode&unix.S_IFMT == device.Mode&unix.S_IFMT {
			names = append(names, name)
		}
		return nil
	})
	return names
}

// hasLVMLabel looks at the first four sectors of a disk, where LVM may put its label.
func hasLVMLabel(start []byte) bool {
	for sector := range 4 {
		if bytes.HasPrefix(start[512*sector:], []byte("LABELONE")) {
			return true
		}
	}
	return false
}

// LVM checks that LVM does not see a physical volume through a lower disk. It would then write to
// that disk directly, and nothing of that would be replicated.
func (m Machine) LVM(disks []LowerDisk) Finding {
	if !m.has("etc/lvm/lvm.conf") {
		return Fine("lvm", "LVM is not installed.")
	}
	conf := lvmComment().ReplaceAllString(m.read("etc/lvm/lvm.conf")+"\n"+m.read("etc/lvm/lvmlocal.conf"), "")
	var seen, patterns []string
	needsAliases := false
	for _, d := range disks {
		if !d.PhysicalVolume || !m.lvmSees(conf, d) {
			continue
		}
		seen, patterns = append(seen, d.Names[0]), append(patterns, lvmRejection(d.Names[0]))
		for _, name := range slices.Concat(d.Names[1:], d.Aliases) {
			if lvmVerdict(lvmFilters(conf)["global_filter"], name) == "a" {
				patterns, needsAliases = append(patterns, lvmRejection(name)), true
			}
		}
	}
	if len(seen) == 0 {
		return Fine("lvm", "LVM sees no physical volume on a lower disk.")
	}
	f := Finding{Check: "lvm", Problem: "LVM sees the physical volume on " + strings.Join(seen, ", ") + " directly. It may activate it there: urbd then cannot attach the disk, and writes are not replicated.",
		Remedy: "In the section devices of /etc/lvm/lvm.conf, put this first in global_filter, and rebuild the initramfs: " + strings.Join(patterns, ", ")}
	if needsAliases {
		f.Remedy += `. LVM sees a disk if the filter accepts any one of its names, and some names change at a boot. So it is better to remove a pattern such as "a|.*|" too: LVM accepts what no pattern matches.`
	}
	if m.usesDevicesFile(conf) {
		f.Remedy = "Take each of these disks out of LVM's devices file: lvmdevices --deldev " + seen[0]
	}
	return f
}

var (
	lvmSpecial = pattern.Lazy(`[^\w/:.,=@#-]`) // These characters would have a meaning in a pattern, or in the file.
	lvmComment = pattern.Lazy(`(?m)#[^"\n]*$|^\s*#.*$`)
	lvmFilter  = pattern.Lazy(`\b(global_filter|filter)\s*=\s*(\[(?:\s*"[^"]*"\s*,?)*\s*\]|"[^"]*")`)
	lvmPattern = pattern.Lazy(`"([ar])[^"]([^"]*)[^"]"`)
)

const lvmDevicesFile = "etc/lvm/devices/system.devices"

// usesDevicesFile reports whether LVM uses its devices file. It then ignores the filters.
func (m Machine) usesDevicesFile(conf string) bool {
	return m.has(lvmDevicesFile) && !regexp.MustCompile(`\buse_devicesfile\s*=\s*0`).MatchString(conf)
}

// lvmRejection returns the pattern that rejects one name.
func lvmRejection(name string) string {
	return `"r|^` + lvmSpecial().ReplaceAllString(name, ".") + `$|"`
}

func (m Machine) lvmSees(conf string, d LowerDisk) bool {
	sysfs := "sys/class/block/" + filepath.Base(d.Names[len(d.Names)-1]) + "/"
	if strings.HasPrefix(m.read(sysfs+"dm/uuid"), "LVM-") && !regexp.MustCompile(`\bscan_lvs\s*=\s*1`).MatchString(conf) {
		return false // LVM does not look into its own logical volumes.
	}
	names := slices.Concat(d.Names, d.Aliases)
	if m.usesDevicesFile(conf) { // DEVNAME is only the name that the disk had last. LVM finds the disk by IDNAME.
		for _, id := range []string{"wwid", "device/wwid", "serial", "dm/uuid", "loop/backing_file"} {
			if name := m.read(sysfs + id); name != "" {
				names = append(names, name)
			}
		}
		return slices.ContainsFunc(strings.Fields(m.read(lvmDevicesFile)), func(field string) bool {
			key, name, _ := strings.Cut(field, "=")
			return (key == "DEVNAME" || key == "IDNAME") && slices.Contains(names, name)
		})
	}
	filters := lvmFilters(conf)
	return lvmAccepts(filters["global_filter"], names) && lvmAccepts(filters["filter"], names)
}

// lvmFilters returns the values of the settings filter and global_filter.
func lvmFilters(conf string) map[string]string {
	filters := map[string]string{}
	for _, setting := range lvmFilter().FindAllStringSubmatch(conf, -1) {
		filters[setting[1]] = setting[2]
	}
	return filters
}

// lvmAccepts applies a filter as lvm.conf(5) describes it. One name of a device that is accepted is enough, and a device
// that nothing matches is accepted.
func lvmAccepts(filter string, names []string) bool {
	some := func(verdict string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return lvmVerdict(filter, name) == verdict })
	}
	return some("a") || !some("r")
}

// lvmVerdict returns the "a" or "r" of the first pattern that matches a name, or "" if none does.
func lvmVerdict(filter, name string) string {
	for _, pattern := range lvmPattern().FindAllStringSubmatch(filter, -1) {
		if matches, _ := regexp.MatchString(pattern[2], name); matches {
			return pattern[1]
		}
	}
	return ""
}
