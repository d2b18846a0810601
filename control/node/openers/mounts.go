package openers

import (
	"fmt"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// This file finds where block devices are mounted.

const mountInfo = "/proc/self/mountinfo"

// mountTable is our namespace's list of mounts. It reads that list again only after the kernel has reported a
// change, because a node with containers has thousands of mounts, and each status would read them all.
// The zero value is ready for use.
type mountTable struct {
	watching bool
	watch    int // A descriptor of mountInfo. It is no os.File, because Go's poller would take its events away.
	byDevice map[string][]string
}

// points returns where block devices are mounted, by "major:minor". The caller must not change the result.
func (m *mountTable) points() map[string][]string {
	if m.isUnchanged() {
		return m.byDevice
	}
	all, err := mountinfo.GetMounts(nil)
	if err != nil {
		m.close() // The next call tries again.
	}
	m.byDevice = map[string][]string{}
	for _, mount := range all {
		if mount.Major != 0 {
			device := fmt.Sprintf("%d:%d", mount.Major, mount.Minor)
			m.byDevice[device] = append(m.byDevice[device], mount.Mountpoint)
		}
	}
	return m.byDevice
}

// isUnchanged reports whether nothing was mounted or unmounted since its last call. The kernel reports each change
// once, as POLLPRI; see proc_pid_mounts(5).
func (m *mountTable) isUnchanged() bool {
	if !m.watching {
		fd, err := unix.Open(mountInfo, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		m.watch, m.watching = fd, err == nil
		return false
	}
	n, err := unix.Poll([]unix.PollFd{{Fd: int32(m.watch), Events: unix.POLLPRI}}, 0)
	return n == 0 && err == nil
}

func (m *mountTable) close() {
	if m.watching {
		_ = unix.Close(m.watch) // Nothing was written to it.
		m.watching = false
	}
}
