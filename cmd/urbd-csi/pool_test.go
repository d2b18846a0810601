package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/controller"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/health"
)

// mountPool gives the node's pool a file system of its own, whose loop device goes with the mount.
func (n *siteNode) mountPool(mkfs string, sector int) {
	image := filepath.Join(n.site.dir, n.Name+".pool")
	n.Shell(fmt.Sprintf(`truncate -s 320M %[1]s
		until loop=$(losetup -f) && loop=${loop%%%% *} && { [ -e $loop ] || mknod $loop b 7 ${loop#/dev/loop}; } && losetup -b %[2]d $loop %[1]s; do :; done
		exec 3<$loop; losetup -d $loop; %[3]s $loop >/dev/null; mount $loop %[4]s`, image, sector, mkfs, volume.Pool))
}

// fillPool leaves no block free.
func (n *siteNode) fillPool() {
	n.Shell("cd " + volume.Pool + `; i=0; for size in 64M 8M 1M 64K 4K; do while i=$((i+1)); fallocate -l $size filler$i 2>/dev/null; do :; done; sync -f .; done`)
}

func TestLongFullPools(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	for i, mkfs := range []string{"mkfs.ext4 -q -m0", "mkfs.xfs -q", "mkfs.btrfs -q"} {
		s.nodes[i].mountPool(mkfs, 512)
	}
	alpha := s.nodes[0]
	c := s.newClaim("data", "", 96*mib)
	c.request.Parameters = map[string]string{"copies": "3"}
	c.create()

	t.Log("A disk grows although its pool has no room for a second one of that size.")
	s.nodes[1].Run("fallocate", "-l", "80M", volume.Pool+"/filler")
	c.grow(132 * mib)
	c.startPod(alpha)
	write := "dd if=/dev/urandom of=" + c.target() + " bs=1M count=24 oflag=direct conv=fsync status=none"
	alpha.Shell(write)

	t.Log("Neither a discard nor zeroes give room back, so writes succeed on a full pool.")
	alpha.Shell("blkdiscard -f -l 16M " + c.target() + "; blkdiscard -fz -o 16M -l 8M " + c.target() + "; sync " + c.target())
	for _, n := range s.nodes {
		var blocks, size int64
		must(fmt.Sscan(n.Run("stat", "-c", "%b %s", volume.DiskOf(c.id)), &blocks, &size))
		if blocks*512 < size {
			t.Errorf("the disk of %s has given %d bytes back", n.Name, size-blocks*512)
		}
		n.fillPool()
	}
	alpha.Shell("cmp -n 24M /dev/zero " + c.target())
	alpha.Shell(write + "; " + write)
	for _, n := range s.nodes {
		if state := n.Run("urbdadm", "dstate", c.id); !strings.HasPrefix(state, "UpToDate") {
			t.Errorf("the disk of %s is %s", n.Name, state)
		}
	}
}

func TestLongMissingPool(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	beta, own := s.nodes[1], filepath.Join(s.dir, "pool")
	mount := "mkdir -p " + own + "; mount --bind " + own + " " + volume.Pool
	restart := func(script string) {
		beta.agent.Kill()
		beta.Shell(script)
		beta.startAgent()
	}
	restart(mount)
	s.awaitHealth(health.OK)
	c := s.newClaim("data", "", 8*mib).create()
	restart("urbdadm down all; umount " + volume.Pool)
	s.awaitHealth(health.Warning, volume.Pool+" is not the pool")
	_, err := s.CreateVolume(context.WithValue(t.Context(), onlyOnce{}, true), s.newClaim("other", "", 8*mib).request)
	expectRefusal(t, "a disk in the missing pool", err, "is not the pool")
	if _, err := os.Stat(beta.Root(volume.DiskOf(c.id))); err == nil {
		t.Error("the system disk has got a copy")
	}
	restart(mount)
	s.awaitHealth(health.OK)

	t.Log("A pool that is lost for good is given up as the message says.")
	restart("urbdadm down all; umount " + volume.Pool)
	s.awaitHealth(health.Warning, "remove /var/lib/urbd/pool.json")
	beta.Run("rm", "/var/lib/urbd/pool.json")
	s.awaitHealth(health.OK)
}

func TestLongLargerSectors(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	alpha, beta, gamma := s.nodes[0], s.nodes[1], s.nodes[2]
	gamma.mountPool("mkfs.ext4 -q", 4096)
	c := s.newClaim("data", "ext4", 16*mib).create()
	c.startPod(alpha)
	c.write(alpha, "first")
	beta.stop()
	s.restartController(func(o *controller.Options) { o.RebuildAfter = time.Second })
	s.await("the new copy", func() error {
		if state, _ := gamma.Try("urbdadm", "dstate", c.id); !strings.HasPrefix(state, "UpToDate") {
			return fmt.Errorf("it is %s", state)
		}
		return nil
	})
	c.write(alpha, "second")
}
