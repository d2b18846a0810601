package ublk

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/proc/procfs"
)

// This file finds out who uses a block device, so that a demotion or a stop can name the user that blocks it. The ublk
// driver does not count its openers, so the code searches /proc and /sys. Each user is a Holder. stacked.go has the
// searches for users inside the kernel.

// Holder is one user of a disk: a process with a descriptor, a mount, swap, or
// a device stacked on it.
type Holder struct {
	PID   int       `json:"PID"`   // 0 for the kernel's own
	Comm  string    `json:"Comm"`  // the process's name; "swap", or the name of the stacked device
	How   string    `json:"How"`   // "open", "mounted on /srv", "swap", or what is stacked on the disk and how to end that
	Mount string    `json:"Mount"` // where the disk is mounted, "" if this is no mount
	Since time.Time `json:"Since"` // The start of the process, and so the earliest time of the use. It is zero for the kernel's own.

	Writes bool `json:"Writes"` // It is a mount for writing, or a stacked device that is not read-only.
}

func (h Holder) String() string {
	return fmt.Sprintf("opened by %s (pid %d), %s", h.Comm, h.PID, h.How)
}

// Holders lists who uses the disk at path or one of its partitions, without opening it. The driver does not say who has
// opened a disk. So Holders searches the descriptors, mappings and mounts of all processes, swap, stacked devices and
// the kernel's targets, and may miss a user that starts meanwhile. It stats files of every process, so it hangs if one
// of those does. Call it only in a helper process (ServeClaim).
func Holders(path string) ([]Holder, error) {
	return search(path, processes, mounted, swaps, stacked, loops, targets)
}

// KernelHolders lists the mounts in all namespaces and the stacked devices, of the disk at path and of its
// partitions. Unlike Holders it asks no process about its files, so it does not hang.
func KernelHolders(path string) ([]Holder, error) { return search(path, mounted, stacked) }

func search(path string, looks ...func(devSet) ([]Holder, error)) ([]Holder, error) {
	devs, err := numbers(path)
	if err != nil {
		return nil, err
	}
	var all []Holder
	for _, look := range looks {
		found, err := look(devs)
		if err != nil {
			return nil, fmt.Errorf("holders of %s: %w", path, err)
		}
		all = append(all, found...)
	}
	return all, nil
}

// devSet are the numbers of a disk and its partitions.
type devSet []uint64

func numbers(path string) (devSet, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return nil, fmt.Errorf("holders of %s: %w", path, err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return nil, fmt.Errorf("holders of %s: not a block device", path)
	}
	return append(devSet{st.Rdev}, numbersIn(sysDir(st.Rdev)+"/*/dev")...), nil
}

func sysDir(dev uint64) string {
	return fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(dev), unix.Minor(dev))
}

// parseDev reads "major:minor".
func parseDev(s string) (uint64, bool) {
	major, minor, ok := strings.Cut(s, ":")
	a, err1 := strconv.ParseUint(major, 10, 32)
	b, err2 := strconv.ParseUint(minor, 10, 32)
	return unix.Mkdev(uint32(a), uint32(b)), ok && err1 == nil && err2 == nil
}

// nodeNumber returns the number of the block device to which path leads, or 0. It asks no file server.
func nodeNumber(path string) uint64 {
	var st unix.Statx_t
	if !filepath.IsAbs(path) || unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return 0
	}
	return unix.Mkdev(st.Rdev_major, st.Rdev_minor)
}

// isNode reports whether path leads to a block device of the set.
func (d devSet) isNode(path string) bool { return slices.Contains(d, nodeNumber(path)) }

// eachProcess calls f with the id of each process, and its folder in /proc.
func eachProcess(f func(pid int, dir string)) error {
	entries, err := os.ReadDir("/proc")
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			f(pid, filepath.Join("/proc", e.Name()))
		}
	}
	return err
}

// processes looks at the descriptors and mappings of every process but this one.
func processes(devs devSet) (found []Holder, err error) {
	err = eachProcess(func(pid int, dir string) {
		switch {
		case pid == os.Getpid():
		case devs.openIn(dir):
			found = append(found, process(pid, "open"))
		case devs.mappedIn(dir):
			found = append(found, process(pid, "mapped into its memory"))
		}
	})
	return found, err
}

// mappedIn reports whether the process has mapped the disk, which keeps the disk open without a descriptor.
func (d devSet) mappedIn(proc string) bool {
	maps, _ := os.ReadFile(proc + "/maps") // The process may have ended.
	for line := range strings.Lines(string(maps)) {
		if !strings.Contains(line, " /dev/") {
			continue
		}
		var from, to uint64
		if _, err := fmt.Sscanf(line, "%x-%x", &from, &to); err == nil && d.isNode(fmt.Sprintf("%s/map_files/%x-%x", proc, from, to)) {
			return true
		}
	}
	return false
}

// mounted looks at the mounts of every namespace.
func mounted(devs devSet) (found []Holder, err error) {
	devs = devs.withBtrfsPartners()
	seen := map[string]bool{}
	err = eachProcess(func(pid int, dir string) {
		ns, err := os.Readlink(dir + "/ns/mnt")
		if err != nil || seen[ns] {
			return // The process has ended, is a thread of the kernel, or has a namespace that was searched.
		}
		seen[ns] = true
		for _, m := range devs.mounts(dir + "/mountinfo") {
			h := process(pid, "mounted on "+m.Mountpoint)
			h.Mount, h.Writes = m.Mountpoint, MountWrites(m)
			found = append(found, h)
		}
	})
	return found, err
}

// MountWrites reports whether the file system of a mount may write. It may do so although this one mount is read-only.
func MountWrites(m *mountinfo.Info) bool {
	return slices.Contains(strings.Split(m.VFSOptions, ","), "rw")
}

// withBtrfsPartners adds the other devices of a mounted Btrfs that has one of these. Its mounts name only one device.
func (d devSet) withBtrfsPartners() devSet {
	all := d
	fileSystems, _ := filepath.Glob("/sys/fs/btrfs/*/devices") // Glob fails only for a malformed pattern.
	for _, dir := range fileSystems {
		if members := numbersIn(dir + "/*/dev"); slices.ContainsFunc(members, func(dev uint64) bool { return slices.Contains(d, dev) }) {
			all = slices.Concat(all, members)
		}
	}
	return all
}

// numbersIn reads the files "dev" of sysfs that match a pattern.
func numbersIn(pattern string) (devs devSet) {
	files, _ := filepath.Glob(pattern) // Glob fails only for a malformed pattern.
	for _, f := range files {
		if dev, ok := parseDev(attribute(f)); ok {
			devs = append(devs, dev)
		}
	}
	return devs
}

// attribute returns the text of a file in /sys, or "" if its device has gone.
func attribute(path string) string {
	text, _ := os.ReadFile(path)
	return strings.TrimSpace(string(text))
}

// openIn reports whether the process has a descriptor of the disk.
func (d devSet) openIn(proc string) bool {
	fds, err := os.ReadDir(proc + "/fd")
	if err != nil {
		return false // ended meanwhile
	}
	for _, fd := range fds {
		link := proc + "/fd/" + fd.Name()
		// Sockets, pipes and the like have no path; no need to stat them.
		if to, err := os.Readlink(link); err == nil && strings.HasPrefix(to, "/") && d.isNode(link) {
			return true
		}
	}
	return false
}

// mounts lists the mounts of the disk in a mountinfo file. The file of a process that has ended has none.
func (d devSet) mounts(path string) []*mountinfo.Info {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	root := filepath.Dir(path) + "/root"
	found, _ := mountinfo.GetMountsFromReader(f, func(m *mountinfo.Info) (skip, stop bool) {
		return !slices.Contains(d, MountedDevice(m, root)), false
	})
	return found
}

// MountedDevice returns the number of the block device below a mount, or 0. A file system with numbers of its own, such
// as Btrfs, is known by its source. root is the root folder of the mount's namespace. A container need not have
// the source's node, so that is also looked for in our own /dev.
func MountedDevice(m *mountinfo.Info, root string) uint64 {
	if m.Major != 0 {
		return unix.Mkdev(uint32(m.Major), uint32(m.Minor))
	}
	if !strings.HasPrefix(m.Source, "/dev/") {
		return 0
	}
	return cmp.Or(nodeNumber(root+m.Source), nodeNumber(m.Source))
}

// unescape undoes the octal escapes of /proc/swaps.
func unescape(s string) string {
	if !strings.Contains(s, `\`) {
		return s
	}
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(s)
}

// process describes pid.
func process(pid int, how string) Holder {
	h := Holder{PID: pid, Comm: "?", How: how}
	var up unix.Timespec
	if p, ok := procfs.ProcessOf(pid); ok && unix.ClockGettime(unix.CLOCK_BOOTTIME, &up) == nil {
		h.Comm, h.Since = p.Name, time.Now().Add(p.Started-time.Duration(up.Nano()))
	}
	return h
}

// swaps looks for the disk among the swap areas.
func swaps(devs devSet) ([]Holder, error) {
	b, err := os.ReadFile("/proc/swaps")
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil // a kernel without swap
	}
	if err != nil {
		return nil, err
	}
	var found []Holder
	s := bufio.NewScanner(strings.NewReader(string(b)))
	for s.Scan() {
		if f := strings.Fields(s.Text()); len(f) > 0 && devs.isNode(unescape(f[0])) {
			found = append(found, Holder{Comm: "swap", How: "swap"})
		}
	}
	return found, nil
}
