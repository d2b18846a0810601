package scenario

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/urbd/urbd/scripts/lab/vm"
	"golang.org/x/sys/unix"
)

// initEnv has the test binary, as the first process of a guest, prepare a system and become its
// systemd: see guesttest's group Reboot.
const initEnv = "URBD_SYSTEMD"

// units are where that systemd finds them: those of urbd are installed by scenarios, and what
// fstab leads to is generated.
const units = "/run/units"

// whole is what such a system has of Debian's, beside system.
var whole = append([]string{"multi-user.target", "local-fs.target", "local-fs-pre.target", "remote-fs.target", "network.target",
	"sockets.target", "slices.target", "timers.target", "paths.target", "swap.target", "reboot.target", "systemd-reboot.service",
	"systemd-udevd.service", "systemd-udevd-control.socket", "systemd-udevd-kernel.socket"}, system...)

// tester runs the test. Like the peer's daemon, which is its child, it stays until everything else
// has ended, and the network is there when the peer is.
const tester = `[Unit]
DefaultDependencies=no
After=basic.target
Before=network-online.target
[Service]
Type=notify
NotifyAccess=all
TimeoutStartSec=infinity
OOMScoreAdjust=-1000
ExecStart=` + vm.Command + "\n"

// becomeSystem does not return, unless it fails.
func becomeSystem() error {
	write := func(path, text string) error {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		return os.WriteFile(path, []byte(text), 0o644)
	}
	for path, text := range map[string]string{
		"/etc/hostname":   "alice\n",
		"/etc/machine-id": strings.Repeat("a", 32) + "\n", // or this were the first boot ever
		"/etc/fstab":      "",
		// The guest's console outlives it.
		"/etc/systemd/journald.conf": "[Journal]\nForwardToConsole=yes\nStorage=volatile\n",
		"/etc/urbd.conf":             "", // the tester's to write, before any of urbd's units starts
		units + "/tester.service":    tester,
	} {
		if err := write(path, text); err != nil {
			return err
		}
	}
	for _, u := range whole {
		if err := os.Symlink("/lib/systemd/system/"+u, filepath.Join(units, u)); err != nil {
			return err
		}
	}
	// Where this machine is a container the guest has its files, and is none.
	if err := os.Remove("/.dockerenv"); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := want("multi-user.target", "tester.service"); err != nil {
		return err
	}
	if err := want("sockets.target", "systemd-udevd-control.socket", "systemd-udevd-kernel.socket", "systemd-journald.socket"); err != nil {
		return err
	}
	if os.Getenv("URBD_REBOOT_LIFE") != "1" {
		if err := install(os.Getenv("URBD_BIN")); err != nil {
			return err
		}
	}
	const program = "/lib/systemd/systemd"
	err := unix.Exec(program, []string{program, "--unit=multi-user.target", "--log-target=console", "--show-status=no"},
		[]string{"PATH=" + os.Getenv("PATH"), "SYSTEMD_UNIT_PATH=" + units + ":/run/systemd/generator"})
	return fmt.Errorf("%s: %w", program, err)
}

// want has a target start units, as systemctl enable does.
func want(target string, wanted ...string) error {
	dir := filepath.Join(units, target+".wants")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, u := range wanted {
		of := u
		if name, instance, ok := strings.Cut(u, "@"); ok {
			of = name + "@" + filepath.Ext(instance)
		}
		if err := os.Symlink(filepath.Join(units, of), filepath.Join(dir, u)); err != nil {
			return err
		}
	}
	return nil
}
