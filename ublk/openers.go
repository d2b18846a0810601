package ublk

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Openers tells which disks are in use, for a status that is asked for all the time:
// the descriptors of all processes are looked at only after somebody has opened or
// closed a disk. Safe for concurrent use.
//
// It does not see users inside the kernel or mappings without a descriptor. The daemon does not use
// it: it asks the kernel.
type Openers struct {
	mu     sync.Mutex
	events int                // inotify of the disks' nodes; -1: there is none, look each time
	disks  map[string]watched // by path
	count  string             // path of the driver's reference count: openers by whatever node, and mounts
	refs   string             // what it was
	open   map[uint64]Use     // by number: block devices that were open at the last look
	looked time.Time          // when that was
	stale  bool               // a disk may have been opened or closed since
	stirs  uint64             // how often that was so

	stirred chan struct{}
	touched map[int]bool // watches that had events since Touched was asked
	anyone  bool         // or something happened that may be about any disk
}

// Use is how a disk is used.
type Use struct {
	Open       bool // by whatever means
	Descriptor bool // a process has one
	Writable   bool // one of them is for writing
}

// lookAgain is how long a look counts: the driver's count is the same
// after one user came and another went.
const lookAgain = 10 * time.Second

type watched struct {
	watch int // the same while the node is
	devs  devSet
}

// NewOpeners makes an Openers. Close frees it.
func NewOpeners() *Openers {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		fd = -1
	}
	return &Openers{events: fd, stirred: make(chan struct{}, 1), touched: map[int]bool{}, disks: map[string]watched{}, count: "/sys/module/ublk_drv/refcnt"}
}

// Close ends the watch.
func (o *Openers) Close() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.events < 0 {
		return nil
	}
	fd := o.events
	o.events = -1
	return unix.Close(fd)
}

// InUse returns those of the disks at paths that a process has open, that are mounted
// or used for swap, or that another device is made of. It does not count this process
// and its children, the server and its helpers. Unlike Holders it follows no path that
// is not below /dev, and does not hang.
func (o *Openers) InUse(paths []string) map[string]bool {
	used := map[string]bool{}
	for path, use := range o.Uses(paths) {
		used[path] = use.Open
	}
	return used
}

// Uses is InUse, and says how.
func (o *Openers) Uses(paths []string) map[string]Use {
	if len(paths) == 0 {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stir()
	o.watch(paths)
	if o.stale || time.Since(o.looked) > lookAgain {
		o.open, o.looked, o.stale = openDevices(), time.Now(), false
	}
	kernels := map[uint64]bool{}
	mountedDevices("/proc/self/mountinfo", kernels)
	swapDevices(kernels)
	used := map[string]Use{}
	for _, path := range paths {
		d, there := o.disks[path]
		if !there {
			continue
		}
		above, _ := stacked(d.devs) // what can't be read is gone
		use := o.open[d.devs[0]]
		use.Open = len(above) > 0 || slices.ContainsFunc(d.devs, func(dev uint64) bool { return o.open[dev].Open || kernels[dev] })
		used[path] = use
	}
	return used
}

// Changes counts how often a disk that InUse was asked about may have been opened or
// closed.
func (o *Openers) Changes() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stir()
	return o.stirs
}

// stir notes whether a disk may have been opened or closed since the last time.
func (o *Openers) stir() {
	refs, err := os.ReadFile(o.count) // a driver that is built in has none
	happened := o.happened()
	if !happened && string(refs) != o.refs {
		happened, o.anyone = true, true
	}
	if happened {
		o.ring()
	}
	if happened || err != nil || o.events < 0 {
		o.stale = true
		o.stirs++
	}
	o.refs = string(refs)
}

// watch begins to watch the disks at paths that are new.
func (o *Openers) watch(paths []string) {
	for _, path := range paths {
		watch, err := -1, error(nil)
		if o.events >= 0 {
			watch, err = unix.InotifyAddWatch(o.events, path, unix.IN_OPEN|unix.IN_CLOSE)
		}
		d, known := o.disks[path]
		if err == nil && (!known || d.watch != watch) {
			d.watch, o.stale = watch, true
			d.devs, err = numbers(path)
		}
		if err != nil { // it is not there
			delete(o.disks, path)
			continue
		}
		o.disks[path] = d
	}
}

// happened takes all events that are there.
func (o *Openers) happened() (some bool) {
	if o.events < 0 {
		return false
	}
	var buf [4096]byte
	for {
		n, err := unix.Read(o.events, buf[:])
		if n <= 0 && err != unix.EINTR {
			return some
		}
		some = true
		for b := buf[:max(n, 0)]; len(b) >= unix.SizeofInotifyEvent; {
			watch, name := int32(binary.NativeEndian.Uint32(b)), binary.NativeEndian.Uint32(b[12:])
			o.touched[int(watch)], o.anyone = true, o.anyone || watch < 0 // events were lost
			b = b[unix.SizeofInotifyEvent+name:]
		}
	}
}

// openDevices looks at the descriptors of all processes, at the mounts of each mount
// namespace and at loop devices.
func openDevices() map[uint64]Use {
	uses, open, seen := map[uint64]Use{}, map[uint64]bool{}, map[string]bool{}
	pids, _ := userProcesses()
	self := os.Getpid()
	for _, pid := range pids {
		dir := "/proc/" + strconv.Itoa(pid)
		if pid == self {
			continue
		}
		devs := descriptors(dir)
		if len(devs) > 0 && parent(dir) != self {
			for _, d := range devs {
				uses[d.dev] = Use{Open: true, Descriptor: true, Writable: d.writable || uses[d.dev].Writable}
			}
		}
		if ns, err := os.Readlink(dir + "/ns/mnt"); err == nil && !seen[ns] {
			seen[ns] = true
			mountedDevices(dir+"/mountinfo", open)
		}
	}
	files, _ := filepath.Glob("/sys/block/loop*/loop/backing_file")
	for _, f := range files {
		text, _ := os.ReadFile(f)
		addNode(strings.TrimSpace(string(text)), open)
	}
	for dev := range open {
		if !uses[dev].Open {
			uses[dev] = Use{Open: true}
		}
	}
	return uses
}

type descriptor struct {
	dev      uint64
	writable bool
}

// descriptors are the block devices that a process has open.
func descriptors(proc string) (devs []descriptor) {
	fds, _ := os.ReadDir(proc + "/fd")
	for _, fd := range fds {
		link := filepath.Join(proc, "fd", fd.Name())
		if to, err := os.Readlink(link); err != nil || !strings.HasPrefix(to, "/dev/") {
			continue
		}
		var st unix.Stat_t // by the link: the path may be another namespace's
		if unix.Stat(link, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFBLK {
			var mode unix.Stat_t // a link's rights are the descriptor's mode
			devs = append(devs, descriptor{st.Rdev, unix.Lstat(link, &mode) == nil && mode.Mode&unix.S_IWUSR != 0})
		}
	}
	return devs
}

// parent returns the parent of a process, 0 if it has ended.
func parent(proc string) int {
	text, _ := os.ReadFile(proc + "/stat")
	stat := string(text)
	f := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	if len(f) < 2 {
		return 0
	}
	pid, _ := strconv.Atoi(f[1])
	return pid
}

// mountedDevices adds the devices of a mountinfo file. A file system with numbers of its
// own, as btrfs has, names its device.
func mountedDevices(path string, to map[uint64]bool) {
	text, _ := os.ReadFile(path)
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		sep := slices.Index(f, "-")
		if sep < 3 || len(f) < sep+3 {
			continue
		}
		if dev, ok := parseDev(f[2]); ok {
			to[dev] = true
		}
		addNode(unescape(f[sep+2]), to)
	}
}

func swapDevices(to map[uint64]bool) {
	text, _ := os.ReadFile("/proc/swaps")
	for line := range strings.Lines(string(text)) {
		name, _, _ := strings.Cut(line, " ")
		addNode(unescape(name), to)
	}
}

// addNode adds the block device at a path below /dev.
func addNode(path string, to map[uint64]bool) {
	var st unix.Stat_t
	if strings.HasPrefix(path, "/dev/") && unix.Stat(path, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFBLK {
		to[st.Rdev] = true
	}
}
