package cluster

import (
	"bytes"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

const diskMB = 16

// three is a cluster in sync, whose first node is Primary.
func three(t *testing.T, o native.Options) *native.Cluster {
	t.Helper()
	o.Nodes, o.DiskMB, o.Down = []string{"alpha", "beta", "gamma"}, diskMB, true
	c := native.New(t, o)
	c.Each(func(n *native.Node) { n.Run("urbdadm", "up", "all") })
	c.Each(func(n *native.Node) { n.Await("connections", (*native.Status).Connected) })
	c.Nodes[0].Run("urbdadm", "primary", "--force", native.Resource)
	c.InSync()
	return c
}

// A Primary's empty disk is copied to two nodes at once, then both get what it writes.
func TestResyncInitial(t *testing.T) {
	c := three(t, native.Options{})
	a := c.Nodes[0]
	var load native.Load
	load.Start(a, native.Minor(0, 0), 1)
	load.Await(t)
	load.End(t)
	c.Compare(&load, a, native.Minor(0, 0))
	for _, n := range c.Nodes {
		text := n.Run("urbdadm", "status", native.Resource)
		for _, o := range c.Nodes {
			if o != n && !strings.Contains(text, o.Name+" role:") {
				t.Errorf("%s does not show %s:\n%s", n.Name, o.Name, text)
			}
		}
		if strings.Count(text, "peer-disk:UpToDate") != 2 {
			t.Errorf("%s:\n%s", n.Name, text)
		}
	}
}

// The cluster has one Primary, whichever node asks, and whom it can reach.
func TestTwoPrimariesReject(t *testing.T) {
	c := three(t, native.Options{})
	a, b, d := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	for _, n := range []*native.Node{b, d} {
		n.Fails("urbdadm", "primary", native.Resource)
	}
	a.Run("urbdadm", "secondary", native.Resource)
	d.Run("urbdadm", "primary", native.Resource)
	for _, n := range []*native.Node{a, b} {
		n.Fails("urbdadm", "primary", native.Resource)
	}
}

// A node that crashes comes back and gets what was written lately, and no more.
func TestResync(t *testing.T) {
	c := three(t, native.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	volume, err := native.Dial(a.Socket(native.Minor(0, 0)))
	if err != nil {
		t.Fatal(err)
	}
	defer volume.Close()
	write := func(fill byte) {
		t.Helper()
		if err := volume.Do(native.Write, native.FUA, 1<<20, bytes.Repeat([]byte{fill}, 1<<20)); err != nil {
			t.Fatal(err)
		}
	}
	write(1)
	b.Kill()
	write(2)
	b.Boot()
	b.Run("urbdadm", "adjust", native.Resource)
	c.InSync()
	const extent = 4 << 10 // KiB, of the activity log
	if got := b.Figures(0).Received; got == 0 || got > extent {
		t.Errorf("%d KiB were copied", got)
	}
	for _, n := range c.Nodes[1:] {
		lab.SameData(t, a.Disk(0), n.Disk(0), diskMB<<20-1<<20)
	}
}

// The Primary crashes under load. Its peers, which may have got different amounts, become equal;
// one goes on, the other follows, and so does the old Primary when it is back.
//
//urbd:short
func TestResyncAfterPrimaryCrash(t *testing.T) {
	c := three(t, native.Options{})
	a, b, d := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	var load native.Load
	load.Start(a, native.Minor(0, 0), 1)
	load.Await(t)
	a.Kill()
	if err := load.Halt(); err != nil {
		t.Fatal(err)
	}
	alone := func(s *native.Status) bool { return s.Peers[a.Name].State != "Connected" }
	b.Await("loss of the Primary", alone)
	d.Await("loss of the Primary", alone)
	b.Run("urbdadm", "primary", native.Resource)
	load.Start(b, native.Minor(1, 0), 2)
	load.Await(t)
	a.Run("sh", "-c", "rm -rf /run/urbd/*") // the machine boots
	a.Boot()
	a.Run("urbdadm", "adjust", native.Resource)
	load.Await(t)
	load.End(t)
	c.InSync()
	c.Compare(&load, b, native.Minor(1, 0))
}

// resyncNeverYields is for a test that waits for a resync beside a load. On a busy machine the resync would give way to
// that load, down to 250 KiB/s. Tests that take a load through 0.5 need it too, because a resync may get slower still there.
const resyncNeverYields = "c-min-rate 0;"
