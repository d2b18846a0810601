package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/moby/sys/mountinfo"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/ondisk/signature"
	"github.com/urbd/urbd/internal/proc/program"
)

// This file has the steps from which node.go builds CSI's calls: it promotes and demotes the node, finds a volume's
// block device, and checks, unmounts and grows its file system. A volume is "staged" on the node that is its Primary.

// promote makes this node Primary, if a majority lets it.
func promote(ctx context.Context, id string) error {
	r, err := running(id)
	if err != nil {
		return err
	}
	c := describe(&volume.Copy{}, r)
	for host, p := range c.Peers {
		if p.IsPrimary {
			return fmt.Errorf("%s is in use on %s. It can be staged here when its pods there have ended", id, host)
		}
	}
	switch {
	case !c.IsUp:
		return fmt.Errorf("%s is not up on this node yet. The log of its agent says why", id)
	case !c.HasQuorum:
		return fmt.Errorf("this node does not reach most of the nodes of %s. Bring them back", id)
	case c.IsPrimary:
		return nil
	}
	return adm(ctx, "primary", id)
}

// release demotes this node. It retries for a while, because udev may have the device open for a moment.
func (a *Agent) release(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return retry(ctx, func() error {
		r, err := running(id)
		if err != nil || r == nil {
			return err
		}
		if socket := r.Devices[0].Stats.Socket; socket != "" && a.NBDHelper != "" {
			err = program.Run(ctx, a.NBDHelper, "detach", socket)
		}
		if err != nil || r.Info.Role != genl.RolePrimary {
			return err
		}
		return adm(context.WithoutCancel(ctx), "secondary", id)
	})
}

// device returns the block device of a volume of which this node is Primary.
func (a *Agent) device(ctx context.Context, id string) (string, error) {
	r, err := running(id)
	if err != nil {
		return "", err
	}
	switch {
	case r == nil || r.Info.Role != genl.RolePrimary:
		return "", fmt.Errorf("%s is not staged on this node", id)
	case r.Devices[0].Stats.Socket == "":
		path := fmt.Sprintf("/dev/drbd%d", r.Devices[0].Minor)
		if target, err := filepath.EvalSymlinks(path); err == nil && strings.HasPrefix(target, "/dev/ublkb") {
			return target, nil
		}
		return "", fmt.Errorf("%s is no block device of urbd. Run 'modprobe ublk_drv' on this node, and let no kernel DRBD use that minor", path)
	case a.NBDHelper == "":
		return "", errors.New("this node has no ublk driver. Run 'modprobe ublk_drv' there, and restart its pod of urbd")
	}
	helper := exec.CommandContext(ctx, a.NBDHelper, "attach", r.Devices[0].Stats.Socket)
	helper.Stderr = os.Stderr
	path, err := helper.Output()
	if err != nil {
		return "", fmt.Errorf("%s attach: %w", a.NBDHelper, err)
	}
	return strings.TrimSpace(string(path)), nil
}

// knownDevice returns the block device that a volume has on this node, or "". Unlike device, it makes none.
func (a *Agent) knownDevice(id string) string {
	c := held(id)
	if c == nil || c.Record == nil {
		return ""
	}
	if a.NBDHelper != "" {
		path, _ := exec.Command(a.NBDHelper, "find", fmt.Sprint(c.Record.Minor())).Output() // It prints nothing if there is none.
		return strings.TrimSpace(string(path))
	}
	path, _ := filepath.EvalSymlinks(fmt.Sprintf("/dev/drbd%d", c.Record.Minor())) // This too gives "" if there is none.
	return path
}

// mountAt returns the mount at a path, or nil. It does not touch the path, whose file system may have shut down.
func mountAt(path string) (*mountinfo.Info, error) {
	path = filepath.Clean(path)
	dir, err := filepath.EvalSymlinks(filepath.Dir(path))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	found, err := mountinfo.GetMounts(mountinfo.SingleEntryFilter(filepath.Join(dir, filepath.Base(path))))
	if len(found) == 0 {
		return nil, err
	}
	return found[0], nil
}

// unmount removes all mounts that are stacked at a path.
func (a *Agent) unmount(path string) error {
	for {
		if m, err := mountAt(path); m == nil {
			return err
		}
		if err := a.mounter.Unmount(path); err != nil {
			return err
		}
	}
}

// checkFileSystem repairs what a crash has left in ext4, and refuses a file system with worse damage. XFS does both
// when it is mounted.
func checkFileSystem(ctx context.Context, v *volume.Volume, device string) error {
	if v.FS != "ext4" || isMounted(device) {
		return nil
	}
	const hasRepaired = 1 | 2 // These bits of the exit code are no failure.
	err := program.Run(ctx, "e2fsck", "-p", device)
	if exit, hasRun := errors.AsType[*exec.ExitError](err); err == nil || hasRun && exit.ExitCode()&^hasRepaired == 0 {
		return nil
	}
	return fmt.Errorf("the file system of %s (/dev/drbd%d) is not mounted, because %w. See 'Repair a file system' in urbd's manual", v.ID, v.Minor(), err)
}

// isMounted also finds a mount that only another container has.
func isMounted(device string) bool {
	f, err := os.OpenFile(device, os.O_RDONLY|os.O_EXCL, 0)
	if err == nil {
		_ = f.Close() // Nothing was written.
	}
	return errors.Is(err, syscall.EBUSY)
}

// growFileSystem lets a mounted file system fill its device.
func growFileSystem(ctx context.Context, m *mountinfo.Info) error {
	if m.FSType == "xfs" {
		return program.Run(ctx, "xfs_growfs", "-d", m.Mountpoint)
	}
	if fillsDevice(m.Source) { // resize2fs needs CAP_SYS_RESOURCE even if it has nothing to do.
		return nil
	}
	return program.Run(ctx, "resize2fs", m.Source)
}

// fillsDevice reports whether the file system on a device is known to have the device's size.
func fillsDevice(path string) bool {
	device, err := os.Open(path)
	if err != nil {
		return false
	}
	defer device.Close()
	size, err := device.Seek(0, io.SeekEnd)
	if err != nil {
		return false
	}
	found, _, err := signature.Read(device, uint64(size))
	return err == nil && found.Bytes == uint64(size)
}
