package cluster

import (
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// Under load a node leaves for good, and a new one takes its place in the bitmaps.
func TestReplaceNode(t *testing.T) {
	const without = "connection-mesh { hosts alpha beta; }"
	c := unconnected(t, 4, native.Options{Connections: "connection-mesh { hosts alpha beta gamma; }"})
	a, b, old, fresh := c.Nodes[0], c.Nodes[1], c.Nodes[2], c.Nodes[3]
	everywhere(c, "create-md", "--force", "--no-checksums", "--max-peers=2", r0)
	c.Nodes = []*native.Node{a, b, old}
	everywhere(c, "up", r0)
	meshed(c)
	a.Run("urbdadm", "primary", "--force", r0)
	c.InSync()
	var load native.Load
	load.Start(a, native.Minor(0, 0), 1)
	load.Await(t)
	refuses(t, a, "(125)", "urbdsetup", "forget-peer", r0, "2")

	c.Nodes = []*native.Node{a, b}
	c.Adjust(func(o *native.Options) { o.Connections = without })
	load.Await(t)

	c.Nodes = []*native.Node{a, b, fresh}
	c.Configure(func(o *native.Options) { o.Connections = "connection-mesh { hosts alpha beta delta; }" })
	b.Run("urbdsetup", "forget-peer", r0, "2") // On alpha, adjust has to do that.
	everywhere(c, "adjust", r0)
	meshed(c)
	load.Await(t)
	load.End(t)
	c.InSync()
	c.Compare(&load, a, native.Minor(0, 0))
}

// Nodes that were lost count for quorum until they are forgotten, which outlasts a crash.
func TestForgetPeerAndQuorum(t *testing.T) {
	c := native.New(t, native.Options{Nodes: hosts[:3], DiskMB: diskMB, More: "options { quorum majority; }"})
	a := c.Nodes[0]
	a.Run("urbdadm", "disconnect", "--force", r0)
	a.Run("urbdadm", "del-peer", r0)
	quorumIs(t, a, false)
	a.Run("urbdadm", "forget-peer", r0+":beta", r0+":gamma")
	quorumIs(t, a, true)
	a.Kill()
	a.Boot()
	quorumIs(t, a, true)
}
