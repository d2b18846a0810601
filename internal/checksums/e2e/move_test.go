package e2e

import (
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// Each disk has a corrupt block that nobody has read. Only checksums that have moved with the meta data can tell which.
func TestChecksumsMoveWithTheMetaData(t *testing.T) {
	const grownMB = 32
	down := func(c *native.Cluster) {
		c.Nodes[0].Run("urbdadm", "secondary", r0)
		c.Each(func(n *native.Node) { n.Run("urbdadm", "down", r0) })
	}
	up := func(c *native.Cluster) {
		c.Each(func(n *native.Node) { n.Run("urbdadm", "up", r0) })
		c.InSync()
		c.Nodes[0].Run("urbdadm", "primary", r0)
	}
	grow := func(c *native.Cluster, mb int) { c.Each(func(n *native.Node) { n.Disk(0).Grow(mb, 0) }) }
	addSlots := func(n *native.Node) { n.Run("urbdadm", "add-slots", "--force", "--max-peers=7", r0) }
	shrink := func(t *testing.T, c *native.Cluster) {
		c.Nodes[0].Run("urbdadm", "secondary", r0)
		change(t, c.Nodes[0], "resize", r0, "--size=14M", "--yes")
		c.Nodes[0].Run("urbdadm", "primary", r0)
	}
	for name, step := range map[string]func(*testing.T, *native.Cluster){
		"in use": func(t *testing.T, c *native.Cluster) {
			load := native.Load{Span: 4 * mib}
			load.Start(c.Nodes[0], native.Minor(0, 0), 1)
			grow(c, 17)
			change(t, c.Nodes[0], "resize", r0)
			c.InSync()
			grow(c, grownMB)
			change(t, c.Nodes[1], "resize", r0)
			load.Await(t)
			load.End(t)
			if size := c.Nodes[0].Figures(0).Size; size < (grownMB-1)<<10 {
				t.Fatalf("the volume has %d KiB", size)
			}
		},
		"in use, and then down": func(t *testing.T, c *native.Cluster) {
			grow(c, 17)
			change(t, c.Nodes[0], "resize", r0)
			c.InSync()
			down(c)
			up(c)
		},
		"down":                   func(_ *testing.T, c *native.Cluster) { down(c); grow(c, 24); up(c) },
		"more slots":             func(_ *testing.T, c *native.Cluster) { down(c); grow(c, 17); c.Each(addSlots); up(c) },
		"shrunk":                 shrink,
		"shrunk, and more slots": func(t *testing.T, c *native.Cluster) { shrink(t, c); down(c); c.Each(addSlots); up(c) },
	} {
		t.Run(name, func(t *testing.T) {
			c := native.New(t, native.Options{DiskMB: 16, NoTimeouts: true, Checksums: true})
			a, b := c.Nodes[0], c.Nodes[1]
			a.Run("urbdadm", "primary", r0)
			write(t, a, 9*mib, 2)
			write(t, a, 13*mib, 3)
			corruption(t, a, 9*mib)
			corruption(t, b, 13*mib)
			step(t, c)
			c.InSync()
			expect(t, a, 9*mib, 2)
			change(t, a, "secondary", r0) // The repair may still be under way.
			change(t, b, "primary", r0)
			expect(t, b, 13*mib, 3)
			says(t, b.Run("urbdadm", "scrub", r0), "equal")
		})
	}
}
