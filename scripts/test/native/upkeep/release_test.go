package upkeep

import (
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/test/native"
)

// This tree goes by the notes that 0.4 has made of the disks: it refuses two that are swapped, and takes them back.
func TestStoredBy04(t *testing.T) {
	released := filepath.Join(native.Release(t, gotool.Release04), "urbd")
	c := native.New(t, native.Options{DiskMB: diskMB, Volumes: 2, Program: released})
	a, b := c.Nodes[0], c.Nodes[1]
	writeMark(t, a, 1)
	for _, n := range c.Nodes {
		adm(n, "down r0")
		n.Program = ""
		n.Restart()
	}
	swap := func() {
		first, second, between := "disk "+b.Disk(0).Path+";", "disk "+b.Disk(1).Path+";", "disk between;"
		configure(t, b, first, between)
		configure(t, b, second, first)
		configure(t, b, between, second)
	}
	swap()
	refused(t, b, "urbdadm up r0", "this node knows it as the disk of r0/")
	swap()
	c.Each(func(n *native.Node) { adm(n, "adjust r0") })
	servesMark(t, c, 1)
}
