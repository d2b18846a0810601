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
	heard    time.Time // When it last opened the disk.
	closed   bool      // It has closed the disk since, though it may have other descriptors.
	fds      []string  // Its descriptors of the disk, as paths in /proc; nil if they have to be searched.
	writable bool
}

// probes are the programs that open every disk for a moment.
var probes = []string{"(udev-worker)", "systemd-udevd", "blkid"}

// mostDescriptors is how many descriptors of an opener are searched for the disk. If the disk is not
// among them, an inquiry finds the opener.
const mostDescriptors = 1024

// installPatience is how long an opener may be without a descriptor. The kernel reports an open
// before it gives the descriptor to the process.
const installPatience = time.Second

// look brings fds up to date, and returns false if the opener can be forgotten.
func (o *opener) look(dev uint64) bool {
	if len(o.fds) == 0 || slices.ContainsFunc(o.fds, func(fd string) bool { return !isDescriptorOf(fd, dev) }) {
		dir, err := os.Open(fmt.Sprintf("/proc/%d/fd", o.pid))
		if err != nil {
			return false
		}
		names, _ := dir.Readdirnames(mostDescriptors) // the process may end meanwhile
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
	return len(o.fds) > 0 || !o.closed && time.Since(o.heard) < installPatience
}

// isDescriptorOf follows no link that leads out of /dev: a file server that is gone would block it.
func isDescriptorOf(fd string, dev uint64) bool {
	to, err := os.Readlink(fd)
	var st unix.Stat_t
	return err == nil && strings.HasPrefix(to, "/dev/") && unix.Stat(fd, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFBLK && st.Rdev == dev
}

func numbers(dev uint64) string { return fmt.Sprintf("%d:%d", unix.Major(dev), unix.Minor(dev)) }

// lookAtUsers brings holders and writable up to date, except for mounts.
func (d *disk) lookAtUsers() {
	d.holders, d.descriptor, d.writable = nil, false, false
	for pid, o := range d.openers {
		if !o.look(d.dev) {
			delete(d.openers, pid)
		} else if len(o.fds) > 0 {
			d.holders = append(d.holders, ublk.Holder{PID: pid, Comm: o.name, How: "open", Since: o.heard})
			d.descriptor, d.writable = true, d.writable || o.writable
		}
	}
	slices.SortFunc(d.holders, func(a, b ublk.Holder) int { return a.PID - b.PID })
	stacked, _ := os.ReadDir("/sys/dev/block/" + numbers(d.dev) + "/holders") // the disk may be gone
	for _, above := range stacked {
		d.holders = append(d.holders, ublk.Holder{Comm: above.Name(), How: "holder"})
	}
}

// hasKnownUser tells whether the disk had a user that needs no inquiry at the last look.
func (d *disk) hasKnownUser() bool { return len(d.holders) > 0 || len(d.mounts) > 0 }

// knownUsers names those users. A process may have run another program since it opened the disk.
func (d *disk) knownUsers() []ublk.Holder {
	users := slices.Clone(d.holders)
	for i, u := range users {
		if process, exists := procfs.ProcessOf(u.PID); exists {
			users[i].Comm = process.Name
		}
	}
	for _, where := range d.mounts {
		users = append(users, ublk.Holder{Comm: "mount", How: "mounted on " + where, Mount: where})
	}
	return users
}

func isProbe(h ublk.Holder) bool { return slices.Contains(probes, h.Comm) }

// OpenedBy reports whether a process with that name had a descriptor of the disk at the last call of Uses.
func (t *Tracker) OpenedBy(id int, name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.disks[id]
	return d != nil && slices.ContainsFunc(d.holders, func(h ublk.Holder) bool { return h.PID != 0 && h.Comm == name })
}
