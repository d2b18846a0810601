package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/moby/sys/mountinfo"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// This file has the paths at which volumes are mounted. The agent's container shares only the kubelet's folder with the
// node. A mount anywhere else succeeds too, but the pod would get an empty folder of the node's own disk.

// checkShared refuses a path at which the node would not see the agent's mount.
func (a *Agent) checkShared(path string) error {
	if err := a.whyUnshared(filepath.Clean(path)); err != nil {
		return status.Errorf(codes.FailedPrecondition, "the node would not see a mount at %q, because %v. Set the chart's csi.kubeletDir to the kubelet's --root-dir", path, err)
	}
	return nil
}

func (a *Agent) whyUnshared(path string) error {
	top, err := filepath.EvalSymlinks(a.KubeletDir)
	if err != nil {
		return err
	}
	folder, err := filepath.EvalSymlinks(filepath.Dir(path)) // The kubelet has made it.
	if err != nil {
		return fmt.Errorf("the agent has no such folder (%w)", err)
	}
	if !strings.HasPrefix(folder+"/", top+"/") {
		return fmt.Errorf("that is outside of %s", a.KubeletDir)
	}
	if _, err := os.Readlink(path); err == nil {
		return errors.New("that is a symbolic link")
	}
	above, err := mountinfo.GetMounts(mountinfo.ParentsFilter(folder + "/"))
	nearest := &mountinfo.Info{}
	for _, m := range above {
		if strings.HasPrefix(folder+"/", strings.TrimSuffix(m.Mountpoint, "/")+"/") && len(m.Mountpoint) >= len(nearest.Mountpoint) {
			nearest = m
		}
	}
	if err == nil && !strings.Contains(nearest.Optional, "shared:") {
		return fmt.Errorf("the mount %s is not shared", nearest.Mountpoint)
	}
	return err
}

// makeMountPoint makes a folder, or for a raw device a file. The folder above it is the kubelet's.
func makeMountPoint(path string, isFile bool) (err error) {
	if isFile {
		err = syscall.Mknod(path, syscall.S_IFREG|0o600, 0)
	} else {
		err = syscall.Mkdir(path, 0o750)
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("making %s: %w", path, err)
	}
	return nil
}

// dropMount unmounts a path and removes it. The removal also ends the copies of that mount which other containers have
// made with a hostPath. Each of those would keep the device open.
func (a *Agent) dropMount(path string) error {
	if err := a.unmount(path); err != nil {
		return err
	}
	// A folder with files has never had the volume, and the files may be somebody's data.
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTEMPTY) {
		return err
	}
	return nil
}
