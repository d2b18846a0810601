package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

const r0 = native.Resource

// A node's ends of two paths, as urbdsetup and its events write them.
func v4(n *native.Node) string { return "ipv4:" + n.Addr + ":7789" }
func v6(n *native.Node) string { return "ipv6:[" + n.Addr6() + "]:7789" }

// withPaths configures the connection of a pair.
func withPaths(c *native.Cluster, ends ...func(*native.Node) string) func(*native.Options) {
	text := ""
	for _, end := range ends {
		text += "path {"
		for _, n := range c.Nodes {
			text += fmt.Sprintf(" host %s address %s;", n.Name, strings.Replace(end(n), ":", " ", 1))
		}
		text += " }\n"
	}
	return func(o *native.Options) { o.Connections = "connection {\n" + text + "}\n" }
}

// two is a pair in sync.
func two(t *testing.T, o native.Options) (c *native.Cluster, a, b *native.Node) {
	t.Helper()
	o.DiskMB = diskMB
	c = native.New(t, o)
	return c, c.Nodes[0], c.Nodes[1]
}

// over waits until a pair is connected over a path.
func over(c *native.Cluster, end func(*native.Node) string) {
	for i, n := range c.Nodes {
		peer := c.Nodes[1-i]
		n.Await("connection to "+end(peer), func(s *native.Status) bool { return s.Connected() && s.Peers[peer.Name].Path == end(peer) })
	}
}

// block silently drops all packets that the nodes of a pair send to some addresses of each other, until heal is called.
func block(c *native.Cluster, addr func(*native.Node) string) (heal func()) {
	neighbours := func(verb string, more ...string) {
		for i, n := range c.Nodes {
			n.Run(append([]string{"ip", "neighbour", verb, addr(c.Nodes[1-i]), "dev", "eth0"}, more...)...)
		}
	}
	neighbours("replace", "lladdr", "02:00:00:00:00:01", "nud", "permanent")
	return func() { neighbours("delete") }
}

// refuses runs a command that has to fail with some words.
func refuses(t *testing.T, n *native.Node, words string, args ...string) {
	t.Helper()
	if out := n.Fails(args...); !strings.Contains(out.Stderr, words) {
		t.Errorf("%s: %v says\n%swant %q", n.Name, args, out.Stderr, words)
	}
}

// replicates makes the i-th node Primary for some writes, which all disks have to get.
func replicates(t *testing.T, c *native.Cluster, i int) {
	t.Helper()
	c.InSync()
	n := c.Nodes[i]
	n.Run("urbdadm", "primary", r0)
	var load native.Load
	load.Start(n, native.Minor(i, 0), 1)
	load.Await(t)
	load.End(t)
	c.Compare(&load, n, native.Minor(i, 0))
}

// Writes go on while the connection moves to a path that was added to it, and back. Once both
// nodes have lost one path, they need less than ping-timeout to connect over the other.
func TestScenario_multi_path(t *testing.T) {
	const pingTimeout = 2 * time.Second
	c, a, b := two(t, native.Options{})
	c.Adjust(withPaths(c, v4, v6))
	c.Each(func(n *native.Node) { n.Run("urbdadm", "net-options", "--connect-int=120", r0) })
	a.Run("urbdadm", "primary", r0)
	var load native.Load
	load.Start(a, native.Minor(0, 0), 1)
	over(c, v4)
	for _, move := range []struct{ dead, to func(*native.Node) string }{
		{func(n *native.Node) string { return n.Addr }, v6},
		{(*native.Node).Addr6, v4},
	} {
		load.Await(t)
		was := []string{a.Status().Peers[b.Name].Path, b.Status().Peers[a.Name].Path}
		heal := block(c, move.dead)
		a.Await("loss of the path", func(s *native.Status) bool { return s.Peers[b.Name].Path != was[0] })
		first := time.Now()
		b.Await("loss of the path", func(s *native.Status) bool { return s.Peers[a.Name].Path != was[1] })
		both := time.Now()
		over(c, move.to)
		t.Logf("the Primary was alone for %v", time.Since(first))
		if took := time.Since(both); took > lab.Scale(pingTimeout) {
			t.Errorf("fail-over took %v, ping-timeout is %v", took, pingTimeout)
		}
		c.InSync()
		heal()
	}
	load.End(t)
	c.Compare(&load, a, native.Minor(0, 0))
}

// adjust takes a path away, also the one in use.
func TestAdjustPaths(t *testing.T) {
	c, a, b := two(t, native.Options{})
	c.Adjust(withPaths(c, v4, v6))
	refuses(t, a, "in use", "urbdsetup", "del-path", r0, "1", v4(a), v4(b))
	c.Adjust(withPaths(c, v4))
	if log := a.Daemon().Log(); strings.Contains(log, "from=Connected") {
		t.Errorf("a spare path that came and went has cost the connection:\n%s", log)
	}
	c.Adjust(withPaths(c, v4, v6))
	c.Adjust(withPaths(c, v6))
	over(c, v6)
	replicates(t, c, 0)
}

// A path from an address that is not there yet keeps no other from being tried, and is
// used as soon as it is.
func TestPathAppears(t *testing.T) {
	c, a, b := two(t, native.Options{Down: true})
	late := map[*native.Node]string{a: "10.78.0.1", b: "10.78.0.2"}
	end := func(n *native.Node) string { return "ipv4:" + late[n] + ":7789" }
	block(c, func(n *native.Node) string { return n.Addr })
	for i, n := range c.Nodes {
		n.Run("urbdadm", "up", r0)
		n.Run("urbdadm", "net-options", "--connect-int=120", r0)
		n.Run("urbdsetup", "new-path", r0, fmt.Sprint(1-i), end(n), end(c.Nodes[1-i]))
	}
	for _, n := range c.Nodes {
		n.Run("ip", "address", "add", late[n]+"/24", "dev", "eth0")
	}
	over(c, end)
}

// Three nodes of one resource at one address, with a port each.
func TestNodesAtOneAddress(t *testing.T) {
	n := native.New(t, native.Options{Down: true, DiskMB: diskMB}).Nodes[0]
	n.Shell(`for i in 0 1 2; do
		urbdsetup new-resource r$i $i
		for p in 0 1 2; do [ $p = $i ] || {
			urbdsetup new-peer r$i $p --_name=node$p --connect-int=120
			urbdsetup new-path r$i $p 127.0.0.1:700$i 127.0.0.1:700$p
		}; done
		for p in 0 1 2; do [ $p = $i ] || urbdsetup connect r$i $p; done
	done`)
	n.Await("both peers", func(s *native.Status) bool { return s.Connected() && len(s.Peers) == 2 })
	if log := n.Daemon().Log(); strings.Contains(log, "presented a node_id") {
		t.Errorf("one node was taken for another:\n%s", log)
	}
}

func TestScenario_add_connect_delete(t *testing.T) {
	c, a, b := two(t, native.Options{})
	b.Run("urbdadm", "down", r0)
	a.Await("a search for the peer", func(s *native.Status) bool { return s.Peers[b.Name].State == "Connecting" })
	refuses(t, a, "last path", "urbdadm", "del-path", r0)
	a.Run("urbdadm", "del-peer", r0)
	a.Await("no peer", func(s *native.Status) bool { return len(s.Peers) == 0 })
	c.Each(func(n *native.Node) { n.Run("urbdadm", "adjust", r0) })
	replicates(t, c, 0)
}

func TestScenario_add_path_multiple_times(t *testing.T) {
	c, a, _ := two(t, native.Options{})
	before := a.Run("urbdsetup", "show", r0)
	for range 3 {
		refuses(t, a, "has this path", "urbdadm", "new-path", r0)
		refuses(t, a, "already exists", "urbdadm", "new-peer", r0)
	}
	if after := a.Run("urbdsetup", "show", r0); after != before {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
	replicates(t, c, 0)
}

// A path is either taken away or in use, whenever that is asked for.
func TestScenario_del_path_during_connect(t *testing.T) {
	c, a, b := two(t, native.Options{Net: "socket-check-timeout 1;"})
	c.Adjust(withPaths(c, v4, v6))
	first, second := v4, v6
	for range 30 {
		a.Run("urbdsetup", "disconnect", r0, "1")
		a.Await("the end of the connection", func(s *native.Status) bool { return s.Peers[b.Name].State == "StandAlone" })
		connect := a.Start("connect", "urbdsetup", "connect", r0, "1")
		_, err := a.Try("urbdsetup", "del-path", r0, "1", first(a), first(b))
		connect.Done(time.Minute)
		switch {
		case err == nil:
			over(c, second)
			a.Run("urbdsetup", "new-path", r0, "1", first(a), first(b))
			first, second = second, first
		case strings.Contains(err.Error(), "in use"):
			a.Await("connection", (*native.Status).Connected)
		default:
			t.Fatal(err)
		}
	}
	replicates(t, c, 0)
}
