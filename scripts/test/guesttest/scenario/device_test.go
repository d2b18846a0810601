package scenario

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// has waits until sysfs says something of h's device.
func (h *host) has(attribute string, want any) {
	h.t.Helper()
	lab.Eventually(h.t, 30*time.Second, fmt.Sprint(h.dev(0), ": ", attribute, " ", want), func() error {
		text, err := os.ReadFile(filepath.Join("/sys/block", filepath.Base(h.dev(0)), attribute))
		if string(text) != fmt.Sprintln(want) {
			return fmt.Errorf("%q, %v", text, err)
		}
		return nil
	})
}

// serve gives a cluster with a client its data.
func (c *cluster) serve() {
	c.t.Helper()
	c.b.adm("up", "r0")
	c.b.adm("primary", "--force", "r0")
	c.b.adm("secondary", "r0")
}

// The option shows with a disk and without, where the device is there before it has a size.
func TestScenario_discard_granularity(t *testing.T) {
	c := newCluster(t, resource{client: true, disk: "discard-granularity 65536;"})
	c.a.adm("up", "r0")
	c.a.has("size", 0)
	c.a.readOnly(true)
	c.a.daemon.Kill()
	c.a.start()
	c.serve()
	size := 2 * c.b.status().Devices[0].Size
	for _, h := range c.both() {
		h.has("size", size)
		h.has("queue/discard_granularity", 65536)
	}
	c.atRest()
	c.a.Run("blkdiscard", "-f", "-l", "1M", c.a.dev(0))
	c.a.adm("secondary", "r0")
}

// A file system on a Primary without a disk is busy while the daemon is replaced.
func TestUpgrade_Diskless(t *testing.T) {
	c := newCluster(t, resource{client: true, modules: []string{"ext4"}})
	c.serve()
	c.a.adm("up", "r0")
	c.a.adm("wait-connect", "r0")
	c.a.adm("primary", "r0")
	dev := c.a.dev(0)
	c.a.Shell("mkfs.ext4 -q " + dev + "; mkdir -p /mnt; mount " + dev + " /mnt")
	p := c.a.probe("/mnt/probe")
	for i := range times(t, "URBD_UPGRADES", 3) {
		c.underLoad()
		t.Log(i+1, c.a.upgrade())
	}
	c.underLoad()
	p.end(c.a)
	c.a.Shell("umount /mnt; e2fsck -fn " + dev)
	c.a.adm("secondary", "r0")
}

// While I/O is suspended the lower disk has a file system that is clean and has all, unless it was
// not to be frozen. It is thawed also where the daemon dies meanwhile.
func TestScenario_suspend_io_bdev_freeze(t *testing.T) {
	c := newCluster(t, resource{sizeMB: 16, modules: []string{"ext4"}})
	a := c.a
	a.adm("up", "r0")
	a.adm("primary", "--force", "r0")
	a.Shell("mkfs.ext4 -q " + a.dev(0) + "; mkdir -p /mnt; mount " + a.dev(0) + " /mnt")
	for i, round := range []struct {
		option       string
		clean, crash bool
	}{{"--bdev-freeze=yes", true, false}, {"--bdev-freeze=no", false, false}, {"", true, true}} {
		word := fmt.Sprint("round-", i)
		a.Shell("echo " + word + " >>/mnt/file")
		a.adm(strings.Fields("suspend-io r0 " + round.option)...)
		if round.crash {
			a.daemon.Kill()
			a.start()
		}
		text := a.Run("sh", "-c", `printf 'features\ncat file\n' | debugfs -D -f - `+a.Disk(0).Path)
		if strings.Contains(text, "needs_recovery") == round.clean || round.clean && !strings.Contains(text, word) {
			t.Errorf("%+v: the lower disk has\n%s", round, text)
		}
		a.adm("resume-io", "r0")
	}
	a.Shell("echo thawed >>/mnt/file")
	lab.Eventually(t, 30*time.Second, "the end of who thawed", func() error {
		_, err := a.Try("umount", "/mnt")
		return err
	})
}
