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
)

// A LowerDisk is a disk below a volume.
type LowerDisk struct {
	Names          []string // The path that the configuration gives, and what it links to.
	PhysicalVolume bool     // Its data begin with the label of LVM.
}

// LookAtDisk reads the start of a lower disk, past the page cache.
func LookAtDisk(path string) (LowerDisk, error) {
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
	return disk, nil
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
	conf := lvmComment.ReplaceAllString(m.read("etc/lvm/lvm.conf")+"\n"+m.read("etc/lvm/lvmlocal.conf"), "")
	var seen, patterns []string
	for _, d := range disks {
		if d.PhysicalVolume && m.lvmSees(conf, d.Names) {
			seen, patterns = append(seen, d.Names[0]), append(patterns, `"r|^`+d.Names[0]+`$|"`)
		}
	}
	if len(seen) == 0 {
		return Fine("lvm", "LVM sees no physical volume on a lower disk.")
	}
	f := Finding{Check: "lvm", Problem: "LVM sees the physical volume on " + strings.Join(seen, ", ") + " directly. It may activate it there: urbd then cannot attach the disk, and writes are not replicated.",
		Remedy: "In the section devices of /etc/lvm/lvm.conf, put this first in global_filter, and rebuild the initramfs: " + strings.Join(patterns, ", ")}
	if m.usesDevicesFile(conf) {
		f.Remedy = "Take each of these disks out of LVM's devices file: lvmdevices --deldev " + seen[0]
	}
	return f
}

var (
	lvmComment = regexp.MustCompile(`(?m)#[^"\n]*$|^\s*#.*$`)
	lvmFilter  = regexp.MustCompile(`\b(global_filter|filter)\s*=\s*(\[(?:\s*"[^"]*"\s*,?)*\s*\]|"[^"]*")`)
	lvmPattern = regexp.MustCompile(`"([ar])[^"]([^"]*)[^"]"`)
)

const lvmDevicesFile = "etc/lvm/devices/system.devices"

// usesDevicesFile reports whether LVM goes by its list of devices. It then ignores the filters.
func (m Machine) usesDevicesFile(conf string) bool {
	return m.has(lvmDevicesFile) && !regexp.MustCompile(`\buse_devicesfile\s*=\s*0`).MatchString(conf)
}

func (m Machine) lvmSees(conf string, names []string) bool {
	uuid, _ := fs.ReadFile(m.Root, "sys/class/block/"+filepath.Base(names[len(names)-1])+"/dm/uuid")
	if bytes.HasPrefix(uuid, []byte("LVM-")) && !regexp.MustCompile(`\bscan_lvs\s*=\s*1`).MatchString(conf) {
		return false // LVM does not look into its own logical volumes.
	}
	if m.usesDevicesFile(conf) {
		listed := strings.Fields(m.read(lvmDevicesFile))
		return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(listed, "DEVNAME="+name) })
	}
	filters := map[string]string{}
	for _, setting := range lvmFilter.FindAllStringSubmatch(conf, -1) {
		filters[setting[1]] = setting[2]
	}
	return lvmAccepts(filters["global_filter"], names) && lvmAccepts(filters["filter"], names)
}

// lvmAccepts applies a filter as lvm.conf(5) describes it. For each name of a device the first pattern
// that matches counts. One name that is accepted is enough, and a device that nothing matches is accepted.
func lvmAccepts(filter string, names []string) bool {
	rejected := false
	for _, name := range names {
		for _, pattern := range lvmPattern.FindAllStringSubmatch(filter, -1) {
			if matches, _ := regexp.MatchString(pattern[2], name); !matches {
				continue
			}
			if pattern[1] == "a" {
				return true
			}
			rejected = true
			break
		}
	}
	return !rejected
}
