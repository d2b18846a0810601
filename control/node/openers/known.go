package openers

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/proc/procfs"
	"github.com/urbd/urbd/ublk"
)

// This file finds the users of a disk that can be known without an inquiry. None of it costs more
// when other processes have more descriptors.

// opener is a process that fanotify has reported to have opened a disk.
type opener struct {
	pid      int
	name     string
	openedAt time.Time // When it last opened the disk.
	closed   bool      // It has closed the disk since, though it may have other descriptors.
	fds      []string  // Its descriptors of the disk, as paths in /proc; nil if they have to be searched.
	writable bool
}

// probes are the programs that open every disk for a moment.
var probes = []string{"(udev-worker)", "systemd-udevd", "blkid"}

// maxDescriptors is how many descriptors of an opener are searched for the disk. If the disk is not
// among them, an inquiry finds the opener.
const maxDescriptors = 1024

// descriptorGrace is how long an opener may be without a descriptor. The kernel reports an open
// before it gives the descriptor to the process.
const descriptorGrace = time.Second

// refresh brings fds up to date, and returns false if the opener can be forgotten.
func (o *opener) refresh(dev uint64) bool {
	if len(o.fds) == 0 || slices.ContainsFunc(o.fds, func(fd string) bool { return !isDescriptorOf(fd, dev) }) {
		dir, err := os.Open(fmt.Sprintf("/proc/%d/fd", o.pid))
		if err != nil {
			return false
		}
		names, _ := dir.Readdirnames(maxDescriptors) // the process may end meanwhile
		_ = dir.Close()
		o.fds, o.writable = nil, false
		for _, name := range names {
			if fd := dir.Name() + "/" + name; isDescriptorOf(fd, dev) {
				var link unix.Stat_t // the rights of the link are the mode of the descriptor
				o.writable = o.writable || unix.Lstat(fd, &link) == nil && link.Mode&unix.S_IWUSR != 0
				o.fds = append(o.fds, fd)
			}
		}
	}
	return len(o.fds) > 0 || !o.closed && time.Since(o.openedAt) < descriptorGrace
}

// isDescriptorOf reports whether fd, a path in /proc, is a descriptor of the block device dev. It follows no link that
// leads out of /dev, because a file server that is gone would block it.
func isDescriptorOf(fd string, dev uint64) bool {
	to, err := os.Readlink(fd)
	var st unix.Stat_t
	return err == nil && strings.HasPrefix(to, "/dev/") && unix.Stat(fd, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFBLK && st.Rdev == dev
}

// refreshUsers brings holders and writable up to date, except for mounts.
func (d *disk) refreshUsers() {
	d.holders, d.descriptor, d.writable = nil, false, false
	for pid, o := range d.openers {
		if !o.refresh(d.dev) {
			delete(d.openers, pid)
		} else if len(o.fds) > 0 {
			d.holders = append(d.holders, ublk.Holder{PID: pid, Comm: o.name, How: "open", Since: o.openedAt})
			d.descriptor, d.writable = true, d.writable || o.writable
		}
	}
	slices.SortFunc(d.holders, func(a, b ublk.Holder) int { return a.PID - b.PID })
	d.holders = append(d.holders, ublk.Stacked(d.dev)...)
}

// use says how the disk was used at the last refresh.
func (d *disk) use() ublk.Use {
	writes := func(h ublk.Holder) bool { return h.Writes }
	return ublk.Use{Open: d.hasKnownUser() || d.open, Descriptor: d.descriptor, Writable: d.writable,
		KernelWrites: slices.ContainsFunc(d.holders, writes) || slices.ContainsFunc(d.mounts, writes) || slices.ContainsFunc(d.searched, writes)}
}

// hasKnownUser reports whether the last refresh found a user that needs no inquiry.
func (d *disk) hasKnownUser() bool { return len(d.holders) > 0 || len(d.mounts) > 0 }

// knownUsers names those users. A process may have run another program since it opened the disk.
func (d *disk) knownUsers() []ublk.Holder {
	users := slices.Clone(d.holders)
	for i, u := range users {
		if process, exists := procfs.ProcessOf(u.PID); exists {
			users[i].Comm = process.Name
		}
	}
	return append(users, d.mounts...)
}

// IsProbe reports whether a holder is a program that opens every disk for a moment, and never writes. A mount
// is none, although it has the name of udevd if it lies in the namespace of that program.
func IsProbe(h ublk.Holder) bool { return h.How == "open" && slices.Contains(probes, h.Comm) }

// IsMountCommand reports whether a holder is mount(8), while it looks for the type of the file system.
func IsMountCommand(h ublk.Holder) bool { return h.Comm == "mount" && h.How == "open" }
