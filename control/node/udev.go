package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/statefile"
)

// writeUdevFile writes the file from which the udev rules learn the names of a device, and whether udev
// may probe it. The file also makes systemd's mount units wait for the first promotion. At boot they would
// otherwise run before the peer is connected, and fail.
func (r *resource) writeUdevFile(v *volume) error {
	text := fmt.Sprintf("DRBD_MINOR=%d\nDRBD_RESOURCE=%s\nDRBD_VOLUME=%d\n", v.minor, r.name(), v.number)
	v.dev.udevMayProbe = r.isPrimary()
	if v.dev.udevMayProbe {
		v.dev.systemdReady = true
		text += "URBD_PRIMARY=1\n"
	}
	if !v.dev.systemdReady {
		text += "SYSTEMD_READY=0\n"
	}
	return atomicfile.WriteVolatile(r.udevFile(v), []byte(text), 0o644) // udev may be reading the file.
}

// updateUdevRole keeps the role in the udev files up to date, for the next udev event that anybody
// triggers. The caller holds the admin lock.
func (r *resource) updateUdevRole() error {
	var errs []error
	for _, v := range r.volumeList() {
		// announceDevices takes care of the first promotion.
		if v.dev != nil && v.dev.live && v.dev.systemdReady && v.dev.udevMayProbe != r.isPrimary() {
			errs = appendError(errs, r.writeUdevFile(v))
		}
	}
	return errors.Join(errs...)
}

// announceDevices sends udev an event for the devices of a Primary, which udev may have been unable to
// read before. Unless again is set, it does so only for devices that have never been announced. A demotion
// is not announced, because the programs that udev starts would open the device.
func (r *resource) announceDevices(ctx context.Context, again bool) {
	for _, v := range r.volumeList() {
		if v.dev == nil || !v.dev.live || v.dev.systemdReady && !again {
			continue
		}
		driver, err := r.n.ensureDriver(ctx)
		if err == nil {
			err = errors.Join(r.writeUdevFile(v), driver.Announce(v.dev.id))
		}
		if err != nil {
			r.log.Warn().Err(err).Uint32("volume", v.number).Msg("udev was not told of the promotion: run udevadm trigger")
		}
	}
}

func (r *resource) udevFile(v *volume) string {
	return statefile.Udev.Path(r.n.cfg.RunDir, v.minor)
}
