package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

const (
	resource = "demo" // in demo.res
	diskMB   = 400    // of each node's ram disk
	mnt      = "/run/mnt"
)

// fileSystem is how one kind of file system is made and checked.
type fileSystem struct {
	mkfs, check []string
}

var fileSystems = map[string]fileSystem{
	"ext4": {mkfs: []string{"mkfs.ext4", "-q", "-F"}, check: []string{"e2fsck", "-fn"}},
	"xfs":  {mkfs: []string{"mkfs.xfs", "-q", "-f"}, check: []string{"xfs_repair", "-n"}},
}

// cluster is the two nodes, whoever of them is Primary.
type cluster struct {
	s           *stage
	alpha, beta *node
	tree        tree
	fs          fileSystem
}

// play is the demo with one file system, from empty disks to equal ones.
func play(s *stage, dir, kind string, t tree) {
	fs, ok := fileSystems[kind]
	if !ok {
		s.Fatalf("%s: want ext4 or xfs", kind)
	}
	s.act("two nodes, alpha and beta: network, host name, files and a ram disk of %d MiB each", diskMB)
	l := lab.New(s, lab.Options{Nodes: []string{"alpha", "beta"}, Kind: lab.RAM, DiskMB: diskMB, Modules: []string{"ublk_drv", kind}})
	c := &cluster{s: s, tree: t, fs: fs}
	c.alpha, c.beta = newNode(s, l, dir, "alpha"), newNode(s, l, dir, "beta")
	s.diagnose = func() {
		s.perform(c.alpha.diagnose)
		s.perform(c.beta.diagnose)
	}
	c.up()
	c.initialSync()
	c.makeFileSystem()
	c.copyThroughCut()
	c.failOver()
	c.compareDisks()
	c.down()
	s.summary()
}

// up brings the resource up on both nodes.
func (c *cluster) up() {
	c.s.act("meta data on both disks (urbdadm create-md), daemons, urbdadm up")
	for _, n := range []*node{c.alpha, c.beta} {
		n.adm("create-md", "--force", resource)
		n.startDaemon()
		n.adm("up", resource)
	}
	for _, n := range []*node{c.alpha, c.beta} {
		n.await("connection", (*status).connected)
	}
	c.alpha.showStatus()
}

// initialSync copies the whole disk: nobody has said which of the two holds the data.
func (c *cluster) initialSync() {
	c.s.act("alpha's data become the good ones (urbdadm primary --force): initial full sync")
	start := time.Now()
	c.alpha.follow()
	mark := c.alpha.mark()
	c.alpha.adm("primary", "--force", resource)
	total := c.alpha.watchSync(mark)
	c.s.say("full sync done: %.0f MiB/s", float64(total)/1024/time.Since(start).Seconds())
	c.beta.await("both UpToDate", (*status).bothUpToDate)
	c.alpha.showStatus()
}

func (c *cluster) makeFileSystem() {
	dev := c.alpha.device()
	c.s.act("%s and mount of %s on alpha", c.fs.mkfs[0], dev)
	c.alpha.work(append(c.fs.mkfs, dev)...)
	c.alpha.mount(dev)
}

// copyThroughCut copies the tree, and pulls the cable for the middle third of it.
func (c *cluster) copyThroughCut() {
	c.s.act("copying the tree (%v) on alpha", c.tree)
	size := c.tree.bytes()
	cp := c.alpha.startCopy()
	c.awaitCopied(cp, size/3)
	c.s.act("cutting the cable with %d of %d MB copied; the copy goes on", cp.copied()/1e6, size/1e6)
	c.alpha.Cut()
	start := time.Now()
	lost := c.alpha.await("loss of the peer", func(st *status) bool { return !st.connected() })
	c.s.say("writes waited %.1f s, then alpha gave its peer up: %v", time.Since(start).Seconds(), lost)
	c.awaitCopied(cp, size*2/3)
	cut := c.alpha.status()
	c.s.say("%d MB copied: %v", cp.copied()/1e6, cut)
	if cut.peer().OutOfSync == 0 {
		c.s.Fatalf("alpha wrote alone, but counts nothing as out of sync")
	}
	c.alpha.showStatus()

	c.s.act("plugging the cable in: resync of what changed, while the copy goes on")
	start = time.Now()
	mark := c.alpha.mark()
	c.alpha.Reconnect()
	changed := c.alpha.watchSync(mark)
	c.alpha.finish("the copy", cp.Proc)
	whole := c.alpha.status().dev().Size
	c.s.say("resynced %d KiB of %d KiB (%.1f %%), %.1f s after the cable was whole; the copy is complete",
		changed, whole, 100*float64(changed)/float64(whole), time.Since(start).Seconds())
	c.s.say("no write of the copy waited for longer than %.1f s", longestPause(cp.Log()))
	if changed < cut.peer().OutOfSync || changed >= whole {
		c.s.Fatalf("the resync went through %d KiB of %d KiB; %d KiB were out of sync", changed, whole, cut.peer().OutOfSync)
	}
	c.alpha.umount()
	c.alpha.await("both UpToDate", (*status).bothUpToDate)
}

func (c *cluster) awaitCopied(cp *copying, bytes int64) {
	c.s.await(fmt.Sprintf("a copy of %d MB", bytes/1e6), func() (string, bool) {
		n := cp.copied()
		return fmt.Sprintf("%d MB copied, %s", n/1e6, completedIO()), n >= bytes
	})
}

// failOver makes beta the Primary and checks its data.
func (c *cluster) failOver() {
	c.s.act("fail-over: alpha becomes Secondary, beta Primary")
	c.alpha.adm("secondary", resource)
	c.beta.await("both UpToDate", (*status).bothUpToDate)
	c.beta.adm("primary", resource)
	c.beta.showStatus()
	dev := c.beta.device()
	c.s.act("mount of %s on beta, comparing all %d files by SHA-256", dev, len(c.tree.Files))
	c.beta.mount(dev)
	c.beta.compareTree()
	c.s.say("they are all there, and nothing else is")
	c.beta.umount()
	c.s.act("%s on beta", strings.Join(c.fs.check, " "))
	c.beta.work(append(c.fs.check, dev)...)
	c.s.say("it found nothing to repair")
	c.beta.adm("secondary", resource)
}

// compareDisks compares the data area of both lower disks: all but the meta data.
func (c *cluster) compareDisks() {
	for _, n := range []*node{c.alpha, c.beta} {
		n.await("both UpToDate", (*status).bothUpToDate)
	}
	kib := c.beta.status().dev().Size
	a, b := c.alpha.Disk(0), c.beta.Disk(0)
	c.s.act("comparing %s with %s byte for byte (%d KiB)", a.Path, b.Path, kib)
	lab.SameData(c.s, a, b, kib<<10)
	c.s.say("they are equal")
}

// down ends everything in order; what does not is a failure.
func (c *cluster) down() {
	c.s.act("urbdadm down on both, end of the daemons")
	for _, n := range []*node{c.alpha, c.beta} {
		n.adm("down", resource)
	}
	for _, n := range []*node{c.alpha, c.beta} {
		n.stopDaemon()
	}
	if left, _ := filepath.Glob("/dev/ublkc*"); len(left) > 0 {
		c.s.Errorf("ublk devices are left: %v", left)
	}
	if _, err := os.Stat("/dev/ublk-control"); err != nil {
		c.s.Errorf("the driver is gone: %v", err)
	}
}
