package slow

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
)

// This file has the rows that use a volume as an administrator uses a block device, at a usual size and at ten times that.
// Their disks and links take no time, so what shows is the subject's own work and its pauses.

// The usual size of the file system, and of what is written to it.
const (
	usualGiB   = 6
	usualFiles = 20
	fileKiB    = 64
)

// These scripts find the device in $DEVICE, and the numbers above in $GIB, $FILES and $KIB.
const (
	makeExt4 = `mkfs.ext4 -qF "$DEVICE" "${GIB}G"`
	mount    = `mount -o noinit_itable "$DEVICE" mnt`
	makeTree = `mkdir mnt tree; head -c $((FILES * KIB))K /dev/urandom | split -b "${KIB}K" -a 4 - tree/`
)

func (p *player) mkfs(measured func(func() (float64, error)) error) error {
	return p.timeScript(measured, "true", makeExt4)
}

func (p *player) copyFiles(measured func(func() (float64, error)) error) error {
	return p.timeScript(measured, makeTree+"; "+makeExt4, mount+"; cp -r tree mnt; umount mnt; "+mount+"; diff -r tree mnt/tree; umount mnt")
}

func (p *player) fstrim(measured func(func() (float64, error)) error) error {
	return p.timeScript(measured, "mkdir mnt; "+makeExt4+"; "+mount, "fstrim mnt; umount mnt")
}

// timeScript runs two scripts, and measures the second as one op. A rehearsal first loads their programs and modules.
func (p *player) timeScript(measured func(func() (float64, error)) error, before, script string) error {
	unmeasured := func(op func() (float64, error)) error {
		_, err := op()
		return err
	}
	if err := p.runScripts(unmeasured, before, script); err != nil {
		return err
	}
	return p.runScripts(measured, before, script)
}

// runScripts runs them in a new folder.
func (p *player) runScripts(measured func(func() (float64, error)) error, before, script string) error {
	dir, err := os.MkdirTemp("", "urbd-ext4-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	return p.OnDevice(func(device string) error {
		sh := func(script string) error {
			c := exec.Command("sh", "-ec", script)
			c.Dir, c.Env = dir, append(os.Environ(), "DEVICE="+device, fmt.Sprint("GIB=", p.scale*usualGiB),
				fmt.Sprint("FILES=", p.scale*usualFiles), fmt.Sprint("KIB=", fileKiB))
			if out, err := c.CombinedOutput(); err != nil {
				return fmt.Errorf("%s: %w\n%s", script, err, out)
			}
			return nil
		}
		err := sh(before)
		if err == nil {
			err = measured(func() (float64, error) { return 1, sh(script) })
		}
		return errors.Join(err, sh("! mountpoint -q mnt || umount mnt"))
	})
}
