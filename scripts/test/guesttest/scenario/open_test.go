package scenario

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// Nobody says primary: a file system is made, and moves between the nodes, one of which has
// no disk at the end. Their devices stay the same.
func TestOpen_FileSystem(t *testing.T) {
	c := newPair(t, resource{modules: []string{"ext4"}})
	a, b := c.a.dev(0), c.b.dev(0)
	c.atRest()
	devA, devB := incarnation(t, a), incarnation(t, b)
	c.a.Shell("mkfs.ext4 -q " + a + "; mkdir -p /mnt; mount " + a + " /mnt; echo one >/mnt/file")
	c.a.is("Primary")

	c.b.readOnly(true)
	c.b.Run("mkdir", "-p", "/mnt")
	c.b.Fails("mount", b, "/mnt")
	c.b.Fails("blkid", "-p", b)
	c.b.Fails("dd", "if=/dev/zero", "of="+b, "bs=4k", "count=1") // the page cache would take it
	c.b.logged(0, "a peer is Primary")

	c.a.daemon.Kill()
	c.a.start()
	c.a.Shell("echo two >>/mnt/file; umount /mnt")
	c.inSync()
	c.atRest()
	c.b.Shell("blkid -p " + b + " | grep -q ext4; mount -o ro " + b + " /mnt; grep -q two /mnt/file; umount /mnt")
	if strings.Contains(c.b.daemon.Log(), "auto-promoted") {
		t.Error("a reader promoted")
	}
	if incarnation(t, a) != devA || incarnation(t, b) != devB {
		t.Error("a device was replaced")
	}

	c.b.adm("detach", "r0")
	c.b.Shell("mount " + b + " /mnt; echo three >>/mnt/file; umount /mnt")
	c.atRest()
	c.a.Shell("e2fsck -fn " + a + "; mount " + a + " /mnt; grep -q three /mnt/file; umount /mnt")
	c.atRest()
	c.b.adm("attach", "r0")
	c.sameData()
}

// The source of a resync reads its disk all the time. That is no use of its device, so the last close demotes it.
func TestOpen_LastCloseDuringAResync(t *testing.T) {
	c := newPair(t, resource{sizeMB: 256, disk: "c-plan-ahead 0; resync-rate 1M;"})
	c.atRest()
	c.b.adm("invalidate", "r0")
	c.a.Shell("dd if=/dev/zero of=" + c.a.dev(0) + " bs=4k count=1 oflag=direct status=none")
	if s := c.a.await("Secondary", func(s *status) bool { return s.Role == "Secondary" }); synced(s) {
		t.Error("the demotion has waited for the end of the resync")
	}
	if log := c.a.daemon.Log(); !strings.Contains(log, "auto-promoted") {
		t.Errorf("the write has promoted nobody:\n%s", log)
	}
}

// A reader keeps the peer from being promoted. If that happens behind his back, he gets errors,
// and later the new data: never what the page cache had.
func TestOpen_Reader(t *testing.T) {
	c := newPair(t, resource{})
	c.atRest()
	write := func() { // and neither flush nor demote
		c.a.Shell("head -c 8M /dev/urandom >/tmp/written; dd if=/tmp/written of=" + c.a.dev(0) + " bs=1M status=none")
	}
	compare := []string{"cmp", "-n", "8388608", "/tmp/written", c.b.dev(0)}
	write()
	c.atRest()
	reader, err := os.Open(c.b.dev(0))
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	c.b.Run(compare...)
	c.a.admFails("primary", "r0")
	c.a.Fails("dd", "if=/dev/zero", "of="+c.a.dev(0), "bs=4k", "count=1", "conv=fsync")
	c.b.admFails("down", "r0")
	c.b.Run(compare...)

	c.a.adm("disconnect", "r0")
	c.a.adm("primary", "--force", "r0")
	write()
	c.a.adm("connect", "r0")
	c.inSync()
	c.b.readOnly(true)
	if _, err := reader.ReadAt(make([]byte, 4096), 0); err == nil || !strings.Contains(err.Error(), syscall.EIO.Error()) {
		t.Errorf("a read beside a Primary: %v", err)
	}
	c.a.adm("secondary", "r0")
	lab.Eventually(t, 30*time.Second, "the new data", func() error { _, err := c.b.Try(compare...); return err })
	c.b.readOnly(true) // The reader is stale.
	if err := reader.Close(); err != nil {
		t.Fatal(err)
	}
	c.atRest()
	c.b.Run(compare...)
}

// Both nodes go back to a release and come again, below a file system that has promoted one of them.
func TestUpgrade_Opened(t *testing.T) {
	versions := thereAndBack(t)
	c := newPair(t, resource{modules: []string{"ext4"}})
	c.atRest()
	c.a.Shell("mkfs.ext4 -q " + c.a.dev(0) + "; mkdir -p /mnt; mount " + c.a.dev(0) + " /mnt")
	for _, to := range versions {
		for _, h := range c.both() {
			h.upgradeTo(to)
			c.inSync()
			c.a.Shell("echo line >>/mnt/file; sync /mnt/file")
		}
	}
	c.a.Run("umount", "/mnt")
	c.a.adm("secondary", "r0")
	c.atRest()
	lines := c.b.Shell("mkdir -p /mnt; mount " + c.b.dev(0) + " /mnt; cat /mnt/file; umount /mnt")
	if got, want := strings.Count(lines, "line"), 2*len(versions); got != want {
		t.Errorf("the peer has %d lines, want %d", got, want)
	}
	c.atRest()
	c.sameData()
}

func (h *host) is(role string) {
	h.t.Helper()
	h.await(role, func(s *status) bool { return s.Role == role })
}

// readOnly waits until the device is read-only, or writable.
func (h *host) readOnly(want bool) {
	h.t.Helper()
	lab.Eventually(h.t, 30*time.Second, "read-only flag of "+h.dev(0), func() error {
		flag, err := os.ReadFile("/sys/block/" + filepath.Base(h.dev(0)) + "/ro")
		if err == nil && (flag[0] == '1') != want {
			return errNotYet
		}
		return err
	})
}

// atRest waits until both nodes are Secondary, and either may be opened.
func (c *cluster) atRest() {
	c.t.Helper()
	for _, h := range c.both() {
		h.is("Secondary")
	}
	for _, h := range c.both() {
		h.readOnly(false)
	}
}
