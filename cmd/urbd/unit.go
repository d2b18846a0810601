package main

import "golang.org/x/sys/unix"

// leaveUnit moves a helper process that waits for I/O on our devices out of the control group of urbd.service. If the
// daemon died, that I/O would wait for the next daemon, but systemd starts the next daemon only when the group is
// empty.
func leaveUnit() {
	for _, root := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified", "/sys/fs/cgroup/systemd"} {
		fd, err := unix.Open(root+"/cgroup.procs", unix.O_WRONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			continue // The control groups are mounted in another way.
		}
		_, _ = unix.Write(fd, []byte("0")) // Without systemd a failure makes no difference.
		_ = unix.Close(fd)
	}
}
