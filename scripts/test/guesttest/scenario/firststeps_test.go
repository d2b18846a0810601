//go:build ecosystem

package scenario

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// init sets up alpha with a real systemd and a real ublk device, and beta through a real ssh server.
// The nodes share a kernel and get the same minor, so the volume of beta has to be an NBD socket.
func TestEcosystem_InitUnderSystemd(t *testing.T) {
	l := lab.New(t, lab.Options{Nodes: []string{"alpha", "beta"}, Disks: 1, DiskMB: 32, Modules: []string{"ublk_drv", "ext4"}})
	alpha, beta := l.Pair()
	bin := os.Getenv("URBD_BIN")
	t.Cleanup(func() {
		alpha.Shell("rm -rf /etc/urbd.d /etc/systemd/system/*.target.wants/urbd*")
	})
	alpha.Shell("ssh-keygen -q -t ed25519 -N '' -f /run/key")
	public := alpha.Run("cat", "/run/key.pub")
	alpha.WriteFile("/etc/ssh/ssh_config", fmt.Sprintf("HostName %s\nIdentityFile /run/key\nBatchMode yes\nUserKnownHostsFile /run/known\nKexAlgorithms curve25519-sha256\n", beta.Addr))
	alpha.Shell(fmt.Sprintf("echo '* %s' >/run/known", strings.TrimSpace(public)))
	beta.Shell(fmt.Sprintf(`mkdir -p /run/etc /run/sshd; mount --bind /run/etc /etc; cd /etc; umask 077
		printf 'root:*:0:0::/run:/bin/sh\nsshd:*:100:65534::/run/sshd:/bin/false\n' >passwd; echo root:x:0: >group; echo '*' >urbd-nbd.conf
		echo '%s' >key; echo '%s' >authorized
		printf 'HostKey /etc/key\nAuthorizedKeysFile /etc/authorized\nStrictModes no\nPidFile none\nListenAddress %s\nSetEnv PATH=%s:/usr/bin:/bin\n' >sshd_config`,
		alpha.Run("cat", "/run/key"), public, beta.Addr, bin))
	sshd := beta.Start("sshd", "/usr/sbin/sshd", "-D", "-e", "-f", "/etc/sshd_config")
	lab.Eventually(t, time.Minute, "the ssh server", func() error {
		if log := sshd.Log(); !strings.Contains(log, "Server listening") {
			return fmt.Errorf("its log is %q", log)
		}
		return nil
	})
	beta.StartDaemon(time.Minute, "urbd", program("urbd"))
	m := startManager(t, alpha, bin)
	adm := program("urbdadm")

	text := m.run(adm, "init", "--yes", "demo", "alpha:"+alpha.Disk(0).Path, "beta:"+beta.Disk(0).Path)
	t.Log(text)
	if !strings.Contains(text, "Enable and start the units") || !strings.Contains(text, "/dev/drbd1 can be used there now") || strings.Contains(text, "Warning") {
		t.Errorf("init has not planned for systemd and ublk")
	}
	m.run("bash", "-euc", "mkfs.ext4 -q /dev/drbd1; mkdir -p /mnt; mount /dev/drbd1 /mnt; echo hello >/mnt/hello")
	m.run(adm, "wait-sync", "demo")
	// An emulated machine may have been slow under mkfs, and health says so for a minute.
	lab.Eventually(t, 2*time.Minute, "a healthy resource", func() error {
		_, err := m.node.Try(append(m.enter, adm, "health", "demo")...)
		return err
	})
	if text := m.run(adm, "health", "demo"); !strings.Contains(text, "demo/0 is in use by") {
		t.Errorf("health names no user of the mounted volume:\n%s", text)
	}
	m.run("umount", "/mnt")
	// This systemd reads units from one folder only, so is-enabled would not see the links in /etc.
	m.run("bash", "-euc", "cd /etc/systemd/system/multi-user.target.wants; test -L urbd.service; test -L urbd@demo.service")
	m.run("test", "-L", "/etc/systemd/system/timers.target.wants/urbd-scrub.timer")

	// The timer has missed a night, and makes up for it. The administrator has asked for repairs.
	m.ctl("is-active", "urbd-scrub.timer")
	m.ctl("stop", "urbd-scrub.timer")
	alpha.Shell(fmt.Sprintf(`cd %s; mkdir urbd-scrub.service.d urbd-scrub.timer.d
		printf '[Service]\nEnvironment=SCRUB_OPTIONS=--repair\n' >urbd-scrub.service.d/override.conf
		printf '[Timer]\nRandomizedDelaySec=0\n' >urbd-scrub.timer.d/override.conf`, units))
	m.run("touch", "-d", "40 days ago", "/var/lib/systemd/timers/stamp-urbd-scrub.timer")
	m.ctl("daemon-reload")
	m.ctl("start", "urbd-scrub.timer")
	lab.Eventually(t, 3*time.Minute, "the scrub of the timer", func() error {
		text, _ := m.node.Try(append(m.enter, adm, "scrub", "demo", "--status", "--json")...)
		if !strings.Contains(text, `"complete"`) || !strings.Contains(text, `"repair"`) {
			return fmt.Errorf("the status is %s", text)
		}
		return nil
	})

	// A reboot stops and starts the units.
	m.ctl("stop", "urbd@demo.service", "urbd.service")
	m.ctl("start", "urbd@demo.service")
	m.run(adm, "wait-connect", "demo")
	m.run(adm, "primary", "demo")
	m.run("bash", "-euc", "mount /dev/drbd1 /mnt; grep -q hello /mnt/hello; umount /mnt")
	m.ctl("stop", "urbd@demo.service", "urbd.service")
	beta.Run(adm, "down", "demo")
	beta.Shell("mount -t ext4 -o ro " + beta.Disk(0).Path + " /mnt; grep -q hello /mnt/hello; umount /mnt")
}
