package agent

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/health"
)

// mountOf returns the first mount of a volume's file system, or nil.
func (a *Agent) mountOf(id string) *mountinfo.Info {
	device := a.knownDevice(id)
	found, _ := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Source != device, m.Source == device })
	if device == "" || len(found) == 0 {
		return nil
	}
	return found[0]
}

// checkMountedFileSystem says whether a pod can use a mounted file system. After an I/O error a file system stays
// broken until it is mounted again, although the volume below it is healthy.
func checkMountedFileSystem(m *mountinfo.Info) (health.Level, string) {
	const (
		restart  = " Scale its workload to zero and up again, so that it is checked and mounted anew."
		leastUse = 1 << 20 // A full file system still shows some free blocks.
	)
	has := func(options, name string) bool { return slices.Contains(strings.Split(options, ","), name) }
	isReadOnly := has(m.Options, "ro")
	// Both ext4 and XFS refuse this call when they have shut down.
	if _, err := unix.Getxattr(m.Mountpoint, "user.urbd", nil); errors.Is(err, unix.EIO) {
		return health.Critical, "Its file system has shut down after an error." + restart
	}
	if !isReadOnly && (has(m.VFSOptions, "ro") || has(m.VFSOptions, "emergency_ro")) {
		return health.Critical, "Its file system has become read-only after an error." + restart
	}
	if count, err := os.ReadFile("/sys/fs/ext4/" + filepath.Base(m.Source) + "/errors_count"); err == nil && strings.TrimSpace(string(count)) != "0" {
		return health.Warning, "Its file system has met errors." + restart
	}
	var fs unix.Statfs_t
	switch err := unix.Statfs(m.Mountpoint, &fs); {
	case errors.Is(err, unix.ENOENT): // It has just been unmounted.
	case err != nil:
		return health.Critical, fmt.Sprintf("Its file system fails: %v.%s", err, restart)
	case !isReadOnly && (int64(fs.Bavail)*int64(fs.Frsize) < leastUse || fs.Ffree == 0):
		return health.Warning, "Its file system is full. Delete files, or raise the request of its claim."
	}
	return health.OK, ""
}
