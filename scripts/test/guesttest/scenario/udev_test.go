package scenario

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/vm"
)

// Debian 13's udev probes ublk devices, and LVM's rule activates what it finds there. A Secondary's
// device is left alone, whether it could be read or not. A Primary's is probed.
func TestUnits_CurrentUdev(t *testing.T) {
	c := newPair(t, resource{modules: []string{"dm_mod"}})
	a, dev := c.a, c.a.dev(0)
	a.adm("primary", "r0")
	a.mustLVM("vgcreate -q data " + dev + "; lvcreate -q -an -Zn -L 8M -n files data")
	a.adm("down", "r0")
	udevadm := a.startCurrentUdev()
	trigger := func() { udevadm("trigger", "--settle", "--action=add", dev) }
	active := func() bool { return strings.Contains(a.Run("dmsetup", "ls"), "data-files") }
	untouched := func(when string) {
		t.Helper()
		if known := udevadm("info", dev); !strings.Contains(known, "DRBD_MINOR=") || strings.Contains(known, "LVM2_member") || active() {
			t.Fatalf("%s: volume group active: %v; udev knows:\n%s", when, active(), known)
		}
	}

	ioErrors := watchKernelLog(t, "I/O error")
	c.b.adm("primary", "r0")
	a.adm("up", "r0")
	udevadm("settle")
	untouched("up beside a Primary")
	c.inSync()
	c.b.adm("down", "r0")

	a.adm("primary", "r0")
	udevadm("settle")
	if known := udevadm("info", dev); !strings.Contains(known, "LVM2_member") {
		t.Errorf("a Primary's device was not probed:\n%s", known)
	}
	a.adm("secondary", "r0")
	trigger()
	untouched("an event after a demotion")
	a.adm("down", "r0")
	a.adm("up", "r0") // it has gone on alone, so it may be read at once
	udevadm("settle")
	untouched("up after working alone")
	if lines := ioErrors(); lines != "" {
		t.Errorf("the kernel has logged:\n%s", lines)
	}

	// It is our rule that makes the difference.
	a.Run("rm", "/run/udev/rules.d/59-urbd.rules")
	udevadm("control", "--reload")
	trigger()
	if !active() {
		t.Errorf("this udev does not activate the volume group even without our rule:\n%s", udevadm("info", dev))
	}
	a.mustLVM("vgchange -q -an data")
}

// startCurrentUdev runs Debian 13's udevd on a node, with its own rules for storage, the machine's
// for LVM, and ours. It returns a function that runs its udevadm.
func (h *host) startCurrentUdev() (udevadm func(args ...string) string) {
	h.t.Helper()
	tree := os.Getenv(vm.UdevEnv)
	if tree == "" {
		h.t.Fatal("Debian 13's udev could not be fetched: see the warning at the guest's start")
	}
	lib := tree + "/usr/lib/x86_64-linux-gnu"
	as := func(name string, args ...string) []string {
		return append([]string{lib + "/ld-linux-x86-64.so.2", "--library-path", lib + ":" + lib + "/systemd", "--argv0", name, tree + "/usr/bin/udevadm"}, args...)
	}
	rules := map[string]string{
		// All nodes share one kernel: the disks of the lab and of the other node are not this node's.
		"58-lab.rules": fmt.Sprintf(`SUBSYSTEM=="block", KERNEL!="%s", ENV{UDEV_DISABLE_PERSISTENT_STORAGE_RULES_FLAG}="1"`+"\n", filepath.Base(h.dev(0))),
	}
	for _, name := range []string{"60-block.rules", "60-persistent-storage.rules"} {
		rules[name] = readFile(h.t, tree+"/usr/lib/udev/rules.d/"+name)
	}
	for _, name := range []string{"59-urbd.rules", "65-urbd.rules"} {
		rules[name] = strings.ReplaceAll(readFile(h.t, filepath.Join(repo, "scripts/dist", name)), "/usr/sbin/", os.Getenv("URBD_BIN")+"/")
	}
	for name, text := range rules {
		writeFile(h.t, h.Root("/run/udev/rules.d/"+name), text)
	}
	h.Start("udevd", as("systemd-udevd", "--resolve-names=never")...)
	lab.Eventually(h.t, 30*time.Second, "udevd", func() error { _, err := h.Try(as("udevadm", "control", "--ping")...); return err })
	h.t.Cleanup(func() {
		h.Try("sh", "-c", "rm -rf /dev/drbd/by-res /dev/drbd/by-disk /dev/disk /dev/drbd"+fmt.Sprint(h.minors[0]))
	})
	return func(args ...string) string {
		h.t.Helper()
		return h.Run(as("udevadm", args...)...)
	}
}
