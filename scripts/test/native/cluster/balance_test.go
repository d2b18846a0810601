package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

const balanced = "load-balance-paths yes; socket-check-timeout 1;"

// spread waits until a pair is in sync over so many paths.
func spread(c *native.Cluster, paths int) {
	for i, n := range c.Nodes {
		n.Await("paths", func(s *native.Status) bool { return s.Synced() && s.Peers[c.Nodes[1-i].Name].Paths == paths })
	}
}

// A resync is faster than one path could carry it.
func TestScenario_lb_tcp(t *testing.T) {
	const mbit = 16
	c, a, b := two(t, native.Options{Faults: true, Net: balanced, Disk: "c-plan-ahead 0; resync-rate 8M;"})
	c.Adjust(withPaths(c, v4, v6))
	spread(c, 2)
	size := b.Figures(0).Size << 10
	a.Run("dd", "if=/dev/urandom", "of="+a.Disk(0).Path, "bs=1M", "count=15", "oflag=direct")
	a.Wire().Set(fault.Line{MBit: mbit, Twin: true}, fault.Line{})
	b.Run("urbdadm", "invalidate", r0)
	b.Await("a resync", func(s *native.Status) bool { return !s.UpToDate() })
	begin := time.Now()
	b.Await("its end", (*native.Status).UpToDate)
	rate := float64(8*size) / float64(time.Since(begin).Microseconds())
	t.Logf("%.1f MBit/s over two paths of %d", rate, mbit)
	if rate < 1.1*mbit {
		t.Error("one path can do that")
	}
	lab.SameData(t, a.Disk(0), b.Disk(0), size)
}

// Under load paths come and go within one connection. One that falls silent ends it, though no
// ping takes that path, and joins the next when it is back.
func TestBalancedPathsChange(t *testing.T) {
	c, a, b := two(t, native.Options{Net: balanced + "cram-hmac-alg sha1; shared-secret s;"})
	a.Run("urbdadm", "primary", r0)
	var load native.Load
	load.Start(a, native.Minor(0, 0), 1)
	for _, ends := range [][]func(*native.Node) string{{v4, v6}, {v6}, {v4, v6}} {
		c.Adjust(withPaths(c, ends...))
		spread(c, len(ends))
		load.Await(t)
	}
	load.End(t)
	if log := a.Daemon().Log(); strings.Contains(log, "from=Connected") {
		t.Errorf("a path that came or went has cost the connection:\n%s", log)
	}
	heal := block(c, func(n *native.Node) string { return n.Addr })
	spread(c, 1)
	refuses(t, a, "in use", "urbdsetup", "del-path", r0, "1", v6(a), v6(b))
	heal()
	spread(c, 2)
	c.Compare(&load, a, native.Minor(0, 0))
}

// The option comes to one node after the other.
func TestBalancedOnOneNode(t *testing.T) {
	c, _, _ := two(t, native.Options{Net: "socket-check-timeout 1;"})
	c.Adjust(withPaths(c, v4, v6))
	c.Configure(func(o *native.Options) { o.Net = balanced })
	for i, n := range c.Nodes {
		n.Run("urbdadm", "adjust", r0)
		n.Run("urbdadm", "wait-connect", r0)
		spread(c, i+1)
	}
	replicates(t, c, 0)
}
