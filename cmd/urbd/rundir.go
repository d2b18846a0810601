package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/node"
)

// Block devices outlive their daemon, and only the run directory says what they are. This file keeps
// a daemon from starting where that directory was lost, or will be.

const abandonDevices = "URBD_ABANDON_DEVICES"

// checkRunDir refuses a run directory that no daemon has served, if this node has block devices. The
// resources would come up as Secondaries, beside file systems that wait for ever with unwritten data.
func (d *daemon) checkRunDir(ctx context.Context) error {
	if _, err := os.Stat(filepath.Join(d.o.runDir, lockName)); err == nil {
		return nil
	}
	devices, err := node.MarkedDevices(ctx)
	switch {
	case err != nil:
		d.log.Debug().Err(err).Msg("the machine's ublk devices cannot be seen")
	case len(devices) == 0:
	case os.Getenv(abandonDevices) == "1":
		d.log.Warn().Strs("devices", devices).Msg("these block devices of another daemon are not taken over")
	default:
		return fmt.Errorf("%s is empty, but another urbd of this node has made %s, whose I/O waits unless that daemon still runs. "+
			"Start urbd with that daemon's run directory; a container needs it from the host. "+
			"If it is lost, reboot, or set %s=1 to start without these devices", d.o.runDir, strings.Join(devices, ", "), abandonDevices)
	}
	return nil
}

// checkOutlivesContainer refuses a run directory in the file system of a container's image.
func checkOutlivesContainer(runDir string) error {
	var fs unix.Statfs_t
	if err := unix.Statfs(runDir, &fs); err != nil {
		return fmt.Errorf("%s: %w", runDir, err)
	}
	if fs.Type == unix.OVERLAYFS_SUPER_MAGIC {
		return fmt.Errorf("%s would end with this container, and the next one could not take over the block devices: mount the host's %[1]s there", runDir)
	}
	return nil
}
