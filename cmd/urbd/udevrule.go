package main

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/atomicfile"
)

// udevRule keeps udev, and so LVM and mdadm, from looking into the device of a Secondary.
const udevRule = "59-urbd.rules"

// offerUdevRule copies udevRule into the folder that URBD_UDEV_RULES_DIR names. In a container that is the host's
// /run/udev/rules.d, where udev finds a new rule by itself. A failure keeps no volume from being served.
func offerUdevRule(self string, log zerolog.Logger) {
	dir := os.Getenv("URBD_UDEV_RULES_DIR")
	if dir == "" {
		return
	}
	if err := copyUdevRule(self, dir); err != nil {
		log.Warn().Err(err).Msg("the host has not got urbd's udev rule, so its LVM may activate a volume group on a Secondary: install " + udevRule + " there by hand")
	}
}

// copyUdevRule takes the rule from where "make install" and the image have it, as seen from the daemon's program.
func copyUdevRule(self, dir string) error {
	rule, err := os.ReadFile(filepath.Join(filepath.Dir(self), "../lib/udev/rules.d", udevRule))
	if err == nil {
		err = atomicfile.WriteVolatile(filepath.Join(dir, udevRule), rule, 0o644)
	}
	if err != nil {
		return fmt.Errorf("copy %s to %s: %w", udevRule, dir, err)
	}
	return nil
}
