package e2e

import (
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// A pair whose meta data have one slot gets a third disk, as docs/routine.md describes it.
func TestAddSlots_ThirdDisk(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, DiskMB: 32, Down: true})
	alpha, beta, gamma := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	c.Configure(func(o *native.Options) { o.Nodes = o.Nodes[:2] })
	for _, n := range c.Nodes[:2] {
		n.Run("urbdadm", "create-md", "--force", "--no-checksums", "r0")
		n.Run("urbdadm", "up", "r0")
	}
	alpha.Await("the connection", (*native.Status).Met)
	alpha.Run("urbdadm", "new-current-uuid", "--clear-bitmap", "r0/0")
	alpha.Await("equal disks", (*native.Status).Synced)
	alpha.Run("urbdadm", "primary", "r0")
	want := make([]byte, 31*mib)
	change := func(seed byte) {
		at := int(seed) * mib
		copy(want[at:], noise(seed, 64<<10))
		write(t, alpha, native.Minor(0, 0), int64(at), want[at:at+64<<10])
	}
	change(1)
	expectText(t, beta.Fails("urbdadm", "add-slots", "r0", "--max-peers=5").Stderr, "is configured!", "take it down first")
	beta.Run("urbdadm", "down", "r0")
	change(2) // Only alpha's bitmap knows of this write, and has to keep it.
	alpha.Run("urbdadm", "down", "r0")
	for _, n := range c.Nodes[:2] {
		expectText(t, n.Fails("urbdadm", "add-slots", "r0", "--max-peers=5").Stderr, "has no room for 5 bitmap slots", "KiB larger")
		n.Disk(0).Grow(33, 0xaa)
		expectText(t, n.Run("urbdadm", "add-slots", "r0", "--max-peers=5"), "5 bitmap slots instead of 1")
	}
	alpha.Run("urbdadm", "up", "r0")
	beta.Run("urbdadm", "up", "r0")
	beta.Await("equal disks", (*native.Status).Synced)
	gamma.Disk(0).Grow(33, 0xbb)
	c.Configure(func(o *native.Options) { o.Nodes = []string{"alpha", "beta", "gamma"} })
	gamma.Run("urbdadm", "create-md", "--force", "--no-checksums", "r0")
	c.Each(func(n *native.Node) { n.Run("urbdadm", "adjust", "r0") })
	c.InSync()
	c.Each(func(n *native.Node) { expectEqual(t, "the disk of "+n.Name, stored(t, n.Disk(0), len(want)), want) })
}
