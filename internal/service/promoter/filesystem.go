package promoter

import (
	"errors"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/service/servicefile"
)

// whyUnusable says why a mounted file system does not work any more, or returns "". It writes nothing, so a file system
// that is full or frozen counts as working.
func whyUnusable(m servicefile.Mount) string {
	mounts, _ := mountinfo.GetMounts(func(i *mountinfo.Info) (skip, stop bool) { return i.Mountpoint != m.Dir, false })
	if len(mounts) == 0 {
		return "" // systemd reports that.
	}
	// ext4 and XFS refuse to look for an attribute once they have shut down. Only newer kernels show that among the options.
	_, err := unix.Getxattr(m.Dir, "user.urbd", nil)
	options := strings.Split(mounts[0].Options+","+mounts[0].VFSOptions, ",")
	isMeantReadOnly := slices.Contains(strings.Split(m.Options, ","), "ro") || slices.Contains([]string{"squashfs", "erofs", "iso9660"}, mounts[0].FSType)
	switch {
	case errors.Is(err, unix.EIO) || slices.Contains(options, "shutdown"):
		return "the file system on " + m.Dir + " has shut down"
	case !isMeantReadOnly && (slices.Contains(options, "ro") || slices.Contains(options, "emergency_ro")):
		return "the file system on " + m.Dir + " has become read-only"
	}
	return ""
}
