package openers

import (
	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk"
)

// This file finds where block devices are mounted.

const mountInfo = "/proc/self/mountinfo"

// mountTable is our namespace's list of mounts. It reads that list again only after the kernel has reported a
// change, because a node with containers has thousands of mounts, and each status would read them all.
// The zero value is ready for use.
type mountTable struct {
	watching bool
	watch    int // A descriptor of mountInfo. It is no os.File, because Go's poller would take its events away.
	byDevice map[uint64][]ublk.Holder
}

// points returns the mounts of block devices, by the number of the device. The caller must not change the result.
func (m *mountTable) points() map[uint64][]ublk.Holder {
	if m.isUnchanged() {
		return m.byDevice
	}
	all, err := mountinfo.GetMounts(nil)
	if err != nil {
		m.close() // The next call tries again.
	}
	m.byDevice = map[uint64][]ublk.Holder{}
	for _, mount := range all {
		if device := ublk.MountedDevice(mount, ""); device != 0 {
			m.byDevice[device] = append(m.byDevice[device],
				ublk.Holder{Comm: "mount", How: "mounted on " + mount.Mountpoint, Mount: mount.Mountpoint, Writes: ublk.MountWrites(mount)})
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
