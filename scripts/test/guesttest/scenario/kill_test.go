package scenario

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// briskResync does not give way to the load, which tests would only wait for.
const briskResync = "c-min-rate 40M;"

// The Secondary's daemon dies under load, later both die at once: the next ones take
// up where they were.
func TestKill_SecondaryThenBoth(t *testing.T) {
	c := newPair(t, resource{disk: briskResync})
	c.a.adm("primary", "r0")
	load := c.a.load(3*time.Second, c.a.dev(0))
	c.underLoad()
	c.b.daemon.Kill()
	c.a.await("loss of the peer", lost)
	c.b.start()
	c.inSync()
	load.Done(60 * time.Second)

	load = c.a.load(3*time.Second, c.a.dev(0))
	c.underLoad()
	c.a.daemon.Kill()
	c.b.daemon.Kill()
	c.each((*host).start)
	c.inSync()
	load.Done(60 * time.Second)
	c.sameData()
}

// The Primary's daemon dies under a mounted file system that is being written: the
// device stays, the next daemon serves it, and no request is lost.
//
//urbd:short
func TestKill_PrimaryUnderFileSystem(t *testing.T) {
	c := newPair(t, resource{modules: []string{"ext4"}, disk: briskResync})
	c.a.adm("primary", "r0")
	before := incarnation(t, c.a.dev(0))
	c.a.Shell("mkfs.ext4 -q " + c.a.dev(0) + "; mkdir -p /mnt; mount " + c.a.dev(0) + " /mnt; truncate -s 24M /mnt/file")
	load := c.a.load(3*time.Second, "/mnt/file")
	c.underLoad()
	c.a.daemon.Kill()
	c.b.await("loss of the peer", lost)
	c.a.start()
	c.inSync()
	load.Done(60 * time.Second)
	if after := incarnation(t, c.a.dev(0)); after != before {
		t.Errorf("%s was replaced: inode %d, now %d", c.a.dev(0), before, after)
	}
	c.a.Shell("umount /mnt; e2fsck -fn " + c.a.dev(0))
	c.sameData()
}

// incarnation tells a block device from a later one of the same name: each is
// another directory of sysfs.
func incarnation(t *testing.T, dev string) uint64 {
	t.Helper()
	info, err := os.Stat("/sys/block/" + filepath.Base(dev) + "/queue")
	if err != nil {
		t.Fatal(err)
	}
	return info.Sys().(*syscall.Stat_t).Ino
}
