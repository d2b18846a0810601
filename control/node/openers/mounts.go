package openers

import (
	"os"
	"strings"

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
	text, err := os.ReadFile(mountInfo)
	if err != nil {
		m.close() // The next call tries again.
	}
	m.byDevice = map[string][]string{}
	for line := range strings.Lines(string(text)) {
		if f := strings.SplitN(line, " ", 6); len(f) == 6 && !strings.HasPrefix(f[2], "0:") {
			m.byDevice[f[2]] = append(m.byDevice[f[2]], unescape.Replace(f[4]))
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

var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
