package scenario

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// deviceBytes is the size of h's block device, 0 if there is none.
func (h *host) deviceBytes() (n int64) {
	out, err := h.Try("blockdev", "--getsize64", h.dev(0))
	if err == nil {
		_, err = fmt.Sscan(out, &n)
	}
	if err != nil {
		return 0
	}
	return n
}

// larger waits until the volume, and the Primary's device, are larger than they were.
func (c *cluster) larger(was int64) {
	c.t.Helper()
	for _, h := range c.both() {
		h.await("growth", func(s *status) bool { return len(s.Devices) > 0 && s.Devices[0].Size > was })
	}
	c.inSync()
	lab.Eventually(c.t, 30*time.Second, "the device", func() error {
		if n := c.a.deviceBytes(); n != c.a.status().Devices[0].Size<<10 {
			return fmt.Errorf("%d bytes", n)
		}
		return nil
	})
}

// Lower disks grow. A Primary whose device is open keeps its size where the kernel
// can't resize it, whichever node is asked; closed, its device is made anew. The new
// space is synchronised, meta data are found at their new place, also by DRBD's tool.
func TestResize_Online(t *testing.T) {
	c := newPair(t, resource{flakey: true})
	c.a.adm("primary", "r0")
	c.a.Fio(lab.Fio{Target: c.a.dev(0), Size: "8m"})
	was := c.a.status().Devices[0].Size
	c.a.Disk(0).Grow(96, 0xaa)
	c.b.Disk(0).Grow(96, 0xbb)

	reader := c.a.Start("reader", "bash", "-c", "exec 3<"+c.a.dev(0)+"; echo open; exec sleep 1000")
	lab.Eventually(t, 30*time.Second, "reader", func() error {
		if !strings.Contains(reader.Log(), "open") {
			return errNotYet
		}
		return nil
	})
	live := false
	for _, h := range c.both() {
		_, err := h.Try(program("urbdadm"), "resize", "r0")
		if err == nil {
			live = true // UPDATE_SIZE
			break
		}
		if !strings.Contains(err.Error(), "UPDATE_SIZE, Linux 6.16") {
			t.Errorf("%s: resize in use: %v", h.Name, err)
		}
		if n := c.a.status().Devices[0].Size; n != was || c.b.status().Devices[0].Size != was || c.a.deviceBytes() != was<<10 {
			t.Errorf("%s: refused, and the size is %d KiB, was %d", h.Name, n, was)
		}
	}
	t.Logf("the kernel resizes live disks: %v", live)
	if live {
		c.larger(was)
	}
	reader.Kill()
	c.b.adm("resize", "r0")
	c.larger(was)
	c.a.Fio(lab.Fio{Target: c.a.dev(0), Size: "8m", Verify: true})
	c.a.Fio(lab.Fio{Target: c.a.dev(0), Size: "4m", Extra: []string{"--offset=80m"}})
	c.sameData()
	c.offline()
}

// offline: meta data are read at their new place after a restart, also by DRBD's
// tool, and those of a disk that grew while nobody used it are moved.
func (c *cluster) offline() {
	c.t.Helper()
	c.each(func(h *host) { h.adm("down", "r0") })
	c.a.Run("drbdmeta", "--force", "10", "v09", c.a.Disk(0).Path, "internal", "apply-al")
	if text := c.a.Run("drbdmeta", "--force", "10", "v09", c.a.Disk(0).Path, "internal", "dump-md"); !strings.Contains(text, "la-size-sect") {
		c.t.Errorf("drbdmeta: %s", text)
	}
	was := int64(80 << 10)
	c.each(func(h *host) {
		h.Disk(0).Grow(128, 0xcc)
		h.adm("check-resize", "r0")
		h.adm("up", "r0")
	})
	c.inSync()
	c.a.adm("primary", "r0")
	c.larger(was)
	c.sameData()
}

// suspend-io returns when nothing is under way, and secondary --force gives up what
// waits, although a file system is mounted.
func TestAdmin_SuspendAndForce(t *testing.T) {
	c := newPair(t, resource{modules: []string{"ext4"}})
	c.a.adm("primary", "r0")
	load := c.a.load(2*time.Second, c.a.dev(0))
	c.underLoad()
	c.a.adm("suspend-io", "r0")
	stat := c.a.Run("cat", "/sys/block/ublkb10/stat")
	disk := c.a.Run("cat", "/sys/block/"+strings.TrimPrefix(c.a.Disk(0).Path, "/dev/")+"/inflight")
	if f := strings.Fields(disk); len(f) != 2 || f[0] != "0" || f[1] != "0" {
		t.Errorf("suspended, and the lower disk has requests in flight: %s (%s)", disk, stat)
	}
	c.a.adm("resume-io", "r0")
	load.Done(60 * time.Second)
	c.a.Shell("mkfs.ext4 -q " + c.a.dev(0) + "; mkdir -p /mnt; mount " + c.a.dev(0) + " /mnt")
	c.a.adm("suspend-io", "r0")
	writer := c.a.Start("writer", "bash", "-c", "dd if=/dev/zero of=/mnt/file bs=4k count=1 conv=fsync; echo status $?")
	c.a.adm("secondary", "--force", "r0")
	lab.Eventually(t, 30*time.Second, "the writer's error", func() error {
		if !strings.Contains(writer.Log(), "status 1") {
			return fmt.Errorf("%q", writer.Log())
		}
		return nil
	})
	if s := c.a.status(); s.Role != "Secondary" {
		t.Errorf("%v", s)
	}
	failing := func(want string) error {
		if s := c.a.Run(program("urbdsetup"), "status", "-v"); !strings.Contains(s, "force-io-failures:"+want) {
			return fmt.Errorf("%s", s)
		}
		return nil
	}
	if err := failing("yes"); err != nil {
		t.Errorf("while mounted: %v", err)
	}
	c.a.Run("umount", "/mnt")
	c.a.adm("resume-io", "r0")
	lab.Eventually(t, 30*time.Second, "the end of force-io-failures", func() error { return failing("no") })
	lab.Eventually(t, 30*time.Second, "promotion", func() error {
		_, err := c.a.Try(program("urbdadm"), "primary", "r0")
		return err
	})
	c.a.Shell("e2fsck -fy " + c.a.dev(0) + " || test $? -le 2")
	c.sameData()
}
