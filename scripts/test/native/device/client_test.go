package device

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// A node without a disk has the volume before it has met a server, and a writer waits for one.
func TestBeforeFirstContact(t *testing.T) {
	c, client := withClient(t, 1, native.Options{More: "options { auto-promote-timeout 600; }"})
	c.Each(func(n *native.Node) { n.Run("urbdadm", "down", r0) })
	client.Run("urbdadm", "up", r0)
	_, err := os.Stat(client.Socket(native.Minor(1, 0)))
	must(t, err)
	client.Fails("urbdadm", "primary", r0)
	client.Restart()
	shows(t, c, 1, "export-size: 0")
	writer := client.Start("writer", "qemu-io", "-f", "raw", "-c", "write -P 7 14M 1M", "-c", "read -P 7 14M 1M", client.URI(native.Minor(1, 0)))
	said(t, client, "open:yes", "urbdadm", "status", r0)
	c.Nodes[0].Run("urbdadm", "up", r0)
	writer.Done(timeout)
}

// setBlock changes the logical block of a node's disk, which is not in use.
func setBlock(t *testing.T, n *native.Node, block int) {
	t.Helper()
	loop, err := os.Open(n.Disk(0).Raw)
	must(t, err)
	must(t, unix.IoctlSetInt(int(loop.Fd()), unix.LOOP_SET_BLOCK_SIZE, block), loop.Close())
}

// A server whose blocks are larger than those of the device in use is refused, and told why. One whose
// blocks the device has is taken back, also by a daemon that has never met it.
func TestServerWithLargerBlocks(t *testing.T) {
	c, client := withClient(t, 2, native.Options{Disk: fastResync})
	late := c.Nodes[1]
	late.Run("urbdadm", "down", r0)
	setBlock(t, late, 4096)
	client.Run("urbdadm", "primary", r0)
	late.Run("urbdadm", "up", r0)
	said(t, client, "logical block size of 4096", "urbdsetup", "status", "--json", r0)

	client.Run("urbdadm", "secondary", r0)
	client.Run("urbdadm", "adjust", r0)
	c.InSync()
	shows(t, c, 2, "block_size_minimum: 4096")
	late.Run("urbdadm", "down", r0)
	client.Run("urbdadm", "primary", r0)
	client.Upgrade()
	late.Run("urbdadm", "up", r0)
	c.InSync()
}

// It shows the largest logical block of its servers, and both can leave and come back in use.
func TestScenario_diskless_logical_block_size(t *testing.T) {
	c, client := withClient(t, 2, native.Options{Disk: fastResync})
	c.Each(func(n *native.Node) { n.Run("urbdadm", "down", r0) })
	client.Run("urbdadm", "up", r0)
	for i, block := range []int{2048, 4096} {
		setBlock(t, c.Nodes[i], block)
		c.Nodes[i].Run("urbdadm", "up", r0)
		shows(t, c, 2, fmt.Sprint("block_size_minimum: ", block))
	}
	c.InSync()
	var load native.Load
	load.Start(client, native.Minor(2, 0), 1)
	for _, n := range c.Nodes[:2] {
		n.Run("urbdadm", "down", r0)
		load.Await(t)
		n.Run("urbdadm", "up", r0)
		c.InSync()
	}
	load.End(t)
	load.Start(c.Nodes[0], native.Minor(0, 0), 2) // so can the one with larger blocks beside the other
	c.Nodes[1].Run("urbdadm", "down", r0)
	load.Await(t)
	load.End(t)
	c.Nodes[0].Run("urbdadm", "primary", r0)
	c.Nodes[1].Run("urbdadm", "up", r0)
	c.InSync()
	lab.SameData(t, c.Nodes[0].Disk(0), c.Nodes[1].Disk(0), dataSize)
}

// The daemon of a Primary without a disk hands over, again and again, under load.
func TestTakeovers(t *testing.T) {
	n, err := strconv.Atoi(cmp.Or(os.Getenv("URBD_UPGRADES"), "6"))
	must(t, err)
	c, client := withClient(t, 2, native.Options{More: "options { quorum majority; }"})
	var load native.Load
	load.Start(client, native.Minor(2, 0), 1)
	for range n {
		load.Await(t)
		client.Upgrade()
	}
	load.Await(t)
	load.End(t)
	c.InSync()
	lab.SameData(t, c.Nodes[0].Disk(0), c.Nodes[1].Disk(0), dataSize)
	t.Logf("%d takeovers, %d requests", n, load.Done.Load())
}
