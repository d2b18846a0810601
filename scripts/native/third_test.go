package native

import (
	"strings"
	"testing"
)

// A pair, which speaks level 101, gets a third node while its Primary works.
func TestThirdNode(t *testing.T) {
	all := []string{"alpha", "beta", "gamma"}
	c := New(t, Options{Nodes: all, DiskMB: 16, Down: true})
	a, b := c.Nodes[0], c.Nodes[1]
	c.Configure(func(o *Options) { o.Nodes = all[:2] })
	a.Run("urbdadm", "up", Resource)
	b.Run("urbdadm", "up", Resource)
	a.Run("urbdadm", "primary", "--force", Resource)
	a.Await("equal disks", (*Status).Synced)
	if log := a.Daemon().Log(); !strings.Contains(log, "version=101") || strings.Contains(log, "version=124") {
		t.Fatalf("the pair does not speak level 101:\n%s", log)
	}
	var load Load
	load.Start(a, Minor(0, 0), 1)
	load.Await(t)
	c.Configure(func(o *Options) { o.Nodes = all })
	for _, n := range c.Nodes {
		n.Run("urbdadm", "adjust", Resource)
		load.Await(t)
	}
	load.End(t)
	c.InSync()
	c.Compare(&load, a, Minor(0, 0))
}
