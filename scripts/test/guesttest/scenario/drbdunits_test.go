package scenario

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
)

// The units of drbd-utils, with what the package urbd-drbd adds: they bring the daemon with them,
// and stay as they are when it is restarted.
func TestUnits_OfDRBD(t *testing.T) {
	l := lab.New(t, lab.Options{Modules: []string{"ublk_drv"}, Config: (&resource{protocol: "C", volumes: 1, pingInt: 1}).config()})
	m := startManager(t, l.Nodes()[0], os.Getenv("URBD_BIN"))
	m.run("bash", "-euc", `cp /lib/systemd/system/drbd{@.service,@.target,-promote@.service,-wait-promotable@.service} /run/units
		mkdir /run/units/drbd@.service.d; echo "$2" >/run/units/drbd@.service.d/urbd.conf
		for tool in adm setup meta; do mount --bind "$1/urbd$tool" /usr/sbin/drbd$tool; done
		systemctl daemon-reload
		drbdadm create-md --force r0
		systemctl start drbd@r0.target drbd@r0.service
		drbdadm primary --force r0
		drbdadm secondary r0`, "bash", os.Getenv("URBD_BIN"), readFile(t, filepath.Join(repo, "scripts/dist/packages/needs-urbd.conf")))
	role := func(want string) {
		t.Helper()
		if got := m.run("drbdadm", "role", "r0"); got != want {
			t.Fatalf("%s, want %s", got, want)
		}
	}
	m.ctl("start", "drbd-wait-promotable@r0.service")
	m.ctl("start", "drbd-promote@r0.service")
	before := incarnation(t, "/dev/ublkb10")
	m.ctl("restart", "urbd.service")
	m.run("dd", "if=/dev/ublkb10", "of=/dev/null", "count=1", "iflag=direct") // waits for the daemon
	role("Primary")
	m.ctl("stop", "drbd-promote@r0.service")
	role("Secondary")
	if incarnation(t, "/dev/ublkb10") != before {
		t.Error("the resource was taken down meanwhile")
	}
	m.ctl("stop", "drbd@r0.target", "drbd@r0.service")
	m.run("test", "!", "-e", "/dev/ublkb10")
}
