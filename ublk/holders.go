package ublk

import (
	"bufio"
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

// Holder is one user of a disk: a process with a descriptor, a mount, swap, or
// a device stacked on it.
type Holder struct {
	PID   int       // 0 for the kernel's own
	Comm  string    // the process's name; "swap", or the name of the stacked device
	How   string    // "open", "mounted on /srv", "swap", "holder"
	Mount string    // where the disk is mounted, "" if this is no mount
	Since time.Time // not before: the process's start, zero if it has none
}

func (h Holder) String() string {
	return fmt.Sprintf("opened by %s (pid %d), %s", h.Comm, h.PID, h.How)
}

// Holders lists who uses the disk at path or one of its partitions, without
// opening it. The driver never says who opened, so this looks at the
// descriptors and mounts of all processes, at swap and at stacked devices; what
// starts meanwhile may be missed. It stats files of every process, so it may
// hang where one of them would: run it in a helper process (ServeClaim).
func Holders(path string) ([]Holder, error) {
	devs, err := numbers(path)
	if err != nil {
		return nil, err
	}
	var all []Holder
	for _, look := range []func(devSet) ([]Holder, error){processes, swaps, stacked, loops} {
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
	devs := devSet{st.Rdev}
	parts, err := filepath.Glob(sysDir(st.Rdev) + "/*/partition")
	if err != nil {
		return nil, err
	}
	for _, p := range parts {
		b, err := os.ReadFile(filepath.Join(filepath.Dir(p), "dev"))
		if err != nil {
			continue // gone since
		}
		if dev, ok := parseDev(strings.TrimSpace(string(b))); ok {
			devs = append(devs, dev)
		}
	}
	return devs, nil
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

// isNode reports whether path, followed, is a block device of the set. It asks no file server.
func (d devSet) isNode(path string) bool {
	var st unix.Statx_t
	return filepath.IsAbs(path) && unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE, &st) == nil &&
		st.Mode&unix.S_IFMT == unix.S_IFBLK && slices.Contains(d, unix.Mkdev(st.Rdev_major, st.Rdev_minor))
}

// processes looks at the descriptors of every process but this one, and once
// per mount namespace at the mounts.
func processes(devs devSet) ([]Holder, error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, err
	}
	var found []Holder
	seen := map[string]bool{}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		dir := filepath.Join("/proc", e.Name())
		if pid != os.Getpid() && devs.openIn(dir) {
			found = append(found, process(pid, "open"))
		}
		ns, err := os.Readlink(dir + "/ns/mnt")
		if err != nil || seen[ns] {
			continue // ended meanwhile, a kernel thread, or known
		}
		seen[ns] = true
		for _, m := range devs.mounts(dir + "/mountinfo") {
			h := process(pid, "mounted on "+m.Mountpoint)
			h.Mount = m.Mountpoint
			found = append(found, h)
		}
	}
	return found, nil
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
	found, _ := mountinfo.GetMountsFromReader(f, func(m *mountinfo.Info) (skip, stop bool) {
		// A file system with numbers of its own (btrfs) names its source.
		return !slices.Contains(d, unix.Mkdev(uint32(m.Major), uint32(m.Minor))) && !d.isNode(m.Source), false
	})
	return found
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

// stacked lists the devices that claimed the disk: device mapper, md.
func stacked(devs devSet) ([]Holder, error) {
	var found []Holder
	for _, dev := range devs {
		entries, err := os.ReadDir(sysDir(dev) + "/holders")
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		for _, e := range entries {
			found = append(found, Holder{Comm: e.Name(), How: "holder"})
		}
	}
	return found, nil
}

// loops lists loop devices on the disk, which claim nothing.
func loops(devs devSet) ([]Holder, error) {
	files, err := filepath.Glob("/sys/block/loop*/loop/backing_file")
	if err != nil {
		return nil, err
	}
	var found []Holder
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err == nil && devs.isNode(strings.TrimSpace(string(b))) {
			found = append(found, Holder{Comm: filepath.Base(filepath.Dir(filepath.Dir(f))), How: "holder"})
		}
	}
	return found, nil
}
