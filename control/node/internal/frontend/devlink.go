package frontend

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/urbd/urbd/ublk"
)

// Orchestrators build the name /dev/drbdN from the minor, and a pod brings no udev rule to its host.
// So the daemon makes that link itself. It is the same link that 65-urbd.rules makes.

func drbdPath(id int) string { return fmt.Sprintf("/dev/drbd%d", id) }

// link makes /dev/drbdN for a live device.
func (k *kernel) link(id int) {
	if err := makeLink(drbdPath(id), ublk.BlockPath(id)); err != nil {
		k.log.Warn().Err(err).Msgf("the volume is only at %s", ublk.BlockPath(id))
	}
}

// Delete removes the link /dev/drbdN, and then the device.
func (k *kernel) Delete(ctx context.Context, id int) error {
	removeLink(drbdPath(id), ublk.BlockPath(id))
	return k.Controller.Delete(ctx, id)
}

// DeleteAsync is like Delete, but does not wait for the device's users.
func (k *kernel) DeleteAsync(ctx context.Context, id int) error {
	removeLink(drbdPath(id), ublk.BlockPath(id))
	return k.Controller.DeleteAsync(ctx, id)
}

// makeLink makes name a symbolic link to a device in the same folder. It never replaces a file, because
// that file may be a device of the kernel's DRBD.
func makeLink(name, disk string) error {
	err := os.Symlink(filepath.Base(disk), name)
	switch {
	case err == nil || leadsTo(name, disk):
		return nil
	case os.IsExist(err):
		return fmt.Errorf("%s is something else, perhaps a device of the kernel's DRBD, and is left alone", name)
	}
	return err
}

func removeLink(name, disk string) {
	if leadsTo(name, disk) {
		_ = os.Remove(name) // udev may have removed the link already.
	}
}

func leadsTo(name, disk string) bool {
	to, err := os.Readlink(name)
	return err == nil && (to == disk || to == filepath.Base(disk))
}
