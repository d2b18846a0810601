package cluster

import (
	"encoding/binary"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/transport/wire"
)

var hosts = []string{"alpha", "beta", "gamma", "delta", "epsilon", "zeta", "eta"}

// unconnected is a cluster of n nodes whose resource is down.
func unconnected(t testing.TB, n int, o native.Options) *native.Cluster {
	t.Helper()
	o.Nodes, o.DiskMB, o.Down = hosts[:n], diskMB, true
	return native.New(t, o)
}

// meshed waits until every node is connected to every other.
func meshed(c *native.Cluster) {
	c.Each(func(n *native.Node) {
		n.Await("connections", func(s *native.Status) bool { return s.Connected() && len(s.Peers) == len(c.Nodes)-1 })
	})
}

// everywhere runs a command of urbdadm on all nodes at once.
func everywhere(c *native.Cluster, args ...string) {
	c.Each(func(n *native.Node) { n.Run(append([]string{"urbdadm"}, args...)...) })
}

// withoutVolumes is a connected cluster of n nodes.
func withoutVolumes(t testing.TB, n int) *native.Cluster {
	t.Helper()
	c := unconnected(t, n, native.Options{})
	for _, verb := range []string{"new-resource", "new-peer", "new-path", "connect"} {
		everywhere(c, verb, r0)
	}
	meshed(c)
	return c
}

// broken is how a daemon logs that a connection ended otherwise than by agreement.
var broken = regexp.MustCompile(`.*from=Connected .*to=(Timeout|ProtocolError|NetworkFailure|BrokenPipe).*`)

// unbroken fails the test if a connection did.
func unbroken(t *testing.T, c *native.Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		log := n.Daemon().AwaitLog("to=Connected")
		for _, line := range broken.FindAllString(log, -1) {
			t.Errorf("%s: %s", n.Name, line)
		}
	}
}

// hold delays a packet of a node, and what follows it on its stream, until heal is called. held waits until the packet
// was sent. The cluster needs 'tls no', or the packet cannot be recognised.
func hold(t *testing.T, n *native.Node, volume uint16, code wire.Code) (held, heal func()) {
	const magic100 = 0x8620ec20
	hit, heal := n.Wire().Lose(binary.BigEndian.AppendUint64(nil, magic100<<32|uint64(volume)<<16|uint64(code)))
	return func() {
		t.Helper()
		select {
		case <-hit:
		case <-time.After(lab.Scale(30 * time.Second)):
			t.Fatalf("%s sends no %v", n.Name, code)
		}
	}, heal
}

func TestScenario_connect(t *testing.T) {
	for nodes := 2; nodes <= 5; nodes++ {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			c := withoutVolumes(t, nodes)
			for i, n := range c.Nodes {
				n.Run("urbdadm", "down", r0)
				for _, other := range c.Nodes[i+1:] {
					other.Await("the leave of "+n.Name, apart(n))
				}
			}
			unbroken(t, c)
		})
	}
}

func TestScenario_connect_no_volumes(t *testing.T) {
	c := withoutVolumes(t, 2)
	for i, n := range c.Nodes {
		for _, role := range []string{"Primary", "Secondary"} {
			n.Run("urbdadm", strings.ToLower(role), r0)
			c.Nodes[1-i].Await("a peer that is "+role, func(s *native.Status) bool { return s.Peers[n.Name].Role == role })
		}
	}
	c.Nodes[0].Run("urbdadm", "disconnect", r0)
	c.Each(func(n *native.Node) { n.Await("the end of the connection", (*native.Status).Alone) })
	unbroken(t, c)
}

func TestScenario_concurrent_disconnect(t *testing.T) {
	c := native.New(t, native.Options{Nodes: hosts[:3], DiskMB: diskMB})
	for _, verb := range []string{"disconnect", "del-peer", "disconnect", "del-peer"} {
		everywhere(c, verb, r0)
		c.Each(func(n *native.Node) { n.Await("no connections", (*native.Status).Alone) })
		everywhere(c, "adjust", r0)
		meshed(c)
	}
	replicates(t, c, 1)
}

// The node that leads a connect is cut off when the others have agreed to it. They do not
// wait for its word until twopc-timeout.
func TestScenario_connect_abort(t *testing.T) {
	c := native.New(t, native.Options{Nodes: hosts[:3], DiskMB: diskMB, Faults: true, Net: "tls no;", More: "options { twopc-timeout 600; }"})
	a, b, d := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	a.Run("urbdadm", "disconnect", r0)
	b.Await("the leave of alpha", apart(a))
	d.Await("the leave of alpha", apart(a))
	held, heal := hold(t, a, wire.VolumeNone, wire.PTwoPCCommit)
	a.Run("urbdadm", "connect", r0+":"+b.Name)
	held()
	a.Cut()
	d.RunFor(20*time.Second, "urbdadm", "primary", r0)
	heal()
	a.Reconnect()
	a.Run("urbdadm", "adjust", r0)
	replicates(t, c, 2)
}

func TestScenario_connect_differing_sizes(t *testing.T) {
	large := func(t *testing.T) (c *native.Cluster, a, b, small *native.Node) {
		c = unconnected(t, 3, native.Options{})
		a, b, small = c.Nodes[0], c.Nodes[1], c.Nodes[2]
		for _, n := range c.Nodes[:2] {
			n.Run("urbdadm", "wipe-md", "--force", r0)
			n.Disk(0).Grow(2*diskMB, 0)
			n.Run("urbdadm", "create-md", "--force", "--no-checksums", r0)
			n.Run("urbdadm", "up", r0)
		}
		a.Await("beta", func(s *native.Status) bool { return !apart(b)(s) })
		return c, a, b, small
	}
	t.Run("empty", func(t *testing.T) {
		c, a, _, small := large(t)
		small.Run("urbdadm", "up", r0)
		disksAre(c, 0, "Inconsistent", "Inconsistent", "Inconsistent") // sizes are agreed on
		a.Run("urbdadm", "primary", "--force", r0)
		replicates(t, c, 0)
		for _, n := range c.Nodes {
			if size, want := n.Figures(0).Size, small.Figures(0).Size; size != want || size > diskMB<<10 {
				t.Errorf("%s has %d KiB, the small node %d", n.Name, size, want)
			}
		}
		unbroken(t, c)
	})
	t.Run("with data", func(t *testing.T) {
		c, a, b, small := large(t)
		a.Run("urbdadm", "primary", "--force", r0)
		b.Await("the data", (*native.Status).UpToDate)
		small.Run("urbdadm", "up", r0)
		for _, n := range c.Nodes[:2] {
			lab.Eventually(t, 30*time.Second, n.Name+" and the small node part", func() error {
				if here, there := n.Run("urbdadm", "cstate", r0+":"+small.Name), small.Run("urbdadm", "cstate", r0+":"+n.Name); !strings.Contains(here+there, "StandAlone") {
					return fmt.Errorf("%q, %q", here, there)
				}
				return nil
			})
			if f := n.Figures(0); f.Size <= diskMB<<10 || f.PeerDisk != "UpToDate" {
				t.Errorf("%s: %+v", n.Name, f)
			}
		}
	})
}

// BenchmarkTwoPhaseCommit is a promotion that six peers have to agree to, from the start of
// urbdsetup to its end.
func BenchmarkTwoPhaseCommit(b *testing.B) {
	c := native.New(b, native.Options{Nodes: hosts, DiskMB: diskMB})
	var took []time.Duration
	for i := 0; b.Loop(); i++ {
		n := c.Nodes[i%len(c.Nodes)]
		seen := func(role string) {
			c.Each(func(o *native.Node) {
				o.Await(n.Name+" as "+role, func(s *native.Status) bool { return o == n || s.Peers[n.Name].Role == role })
			})
		}
		begin := time.Now()
		n.Run("urbdsetup", "primary", r0)
		took = append(took, time.Since(begin))
		seen("Primary")
		n.Run("urbdsetup", "secondary", r0)
		seen("Secondary")
	}
	slices.Sort(took)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(took[len(took)/2].Seconds()*1e3, "median-ms")
	b.ReportMetric(took[len(took)-1].Seconds()*1e3, "worst-ms")
}
