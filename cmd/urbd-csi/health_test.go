package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/controller"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/health"
)

func TestHealthOfAClusterWithoutAgents(t *testing.T) {
	var text strings.Builder
	c := controller.New(controller.Options{}, &memoryCluster{nodes: []decide.Node{{Name: "alpha"}}}, zerolog.Nop())
	if level := c.PrintHealth(t.Context(), &text); level != health.Warning || !strings.Contains(text.String(), "csi.kubeletDir") {
		t.Errorf("it is %v: %s", level, &text)
	}
}

func TestLongLostData(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	alpha := s.nodes[0]
	c := s.newClaim("data", "", 8*mib).create()
	c.startPod(alpha)
	alpha.Shell("dd if=/dev/urandom of=" + c.target() + " bs=4k seek=256 count=1 oflag=direct conv=fsync status=none")
	c.endPod(alpha)
	for _, n := range s.nodes[:2] {
		n.Shell("dd if=/dev/urandom of=" + volume.DiskOf(c.id) + " bs=4k seek=256 count=1 oflag=direct conv=notrunc status=none")
	}
	c.startPod(alpha)
	alpha.Fails("dd", "if="+c.target(), "of=/dev/null", "bs=4k", "skip=256", "count=1", "iflag=direct")
	s.await("urbd's finding", func() error {
		if text := s.health(); strings.HasPrefix(text, "OK") || !strings.Contains(text, "checksum") {
			return fmt.Errorf("the health is %s", text)
		}
		return nil
	})
}

func TestLongFileSystemsAreChecked(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	alpha := s.nodes[0]
	for fs, size := range map[string]int64{"ext4": 16 * mib, "xfs": 300 * mib} {
		c := s.newClaim(fs, fs, size).create()
		c.startPod(alpha)
		s.awaitHealth(health.OK)
		alpha.Shell(fmt.Sprintf("fallocate -l %d %s", c.stats(alpha).Usage[0].Available-mib/2, c.file()))
		s.awaitHealth(health.Warning, "file system is full")
		alpha.Shell("rm " + c.file() + "; xfs_io -x -c 'shutdown -f' " + c.target())
		s.awaitHealth(health.Critical, "shut down")
		c.endPod(alpha)
		c.startPod(alpha)
		s.awaitHealth(health.OK)
		c.endPod(alpha)
	}
}

func TestLongFailedDisksComeBack(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	alpha, beta := s.nodes[0], s.nodes[1]
	c := s.newClaim("data", "", 8*mib).create()
	c.startPod(alpha)
	c.write(alpha, "first")
	disk := volume.DiskOf(c.id)
	for _, n := range s.nodes[:2] {
		n.Shell("mv " + disk + " " + disk + "-away; urbdadm detach --force " + c.id)
	}
	s.awaitHealth(health.Critical, "no good copy")
	for _, n := range s.nodes[:2] {
		n.Run("mv", disk+"-away", disk)
	}
	s.awaitHealth(health.OK)
	c.write(alpha, "second")
	c.endPod(alpha)
	c.startPod(beta)
	c.expect(beta, "second")
}

func TestLongClaimWhileANodeIsDown(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	alpha, gamma := s.nodes[0], s.nodes[2]
	gamma.agent.Kill()
	two, three := s.newClaim("two", "ext4", 16*mib), s.newClaim("three", "", 256*mib)
	three.request.Parameters = map[string]string{"copies": "3"}
	for _, c := range []*claim{two, three} {
		c.create().startPod(alpha)
		c.write(alpha, "first")
	}
	s.awaitHealth(health.Warning, "only two nodes")
	gamma.startAgent()
	s.awaitHealth(health.OK)
	if v := three.secret(); !v.HasDisk(gamma.kubeName()) {
		t.Errorf("the third copy is missing in %+v", v)
	}

	t.Log("Both have quorum like any other volume, so they go on without one node.")
	s.nodes[1].destroy()
	two.write(alpha, "second")
	three.write(alpha, "second")
}
