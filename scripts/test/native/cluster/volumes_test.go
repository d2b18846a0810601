package cluster

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/transport/wire"
)

// disksAre waits until all nodes know the state of a volume's disk on each node.
func disksAre(c *native.Cluster, volume int, states ...string) {
	v := fmt.Sprint(volume)
	c.Each(func(n *native.Node) {
		n.Await(fmt.Sprint("volume ", v, " with disks ", states), func(s *native.Status) bool {
			for i, o := range c.Nodes {
				is := s.Disks[v]
				if p := s.Peers[o.Name]; o != n {
					if p == nil || p.Volumes[v].Replication != "Established" {
						return false
					}
					is = p.Volumes[v].Disk
				}
				if is != states[i] {
					return false
				}
			}
			return true
		})
	})
}

// Volumes join a connected resource: node by node, and on all at once.
func TestScenario_add_disk(t *testing.T) {
	c := unconnected(t, 4, native.Options{Spare: 2, Diskless: hosts[3:4]})
	a, servers := c.Nodes[0], c.Nodes[:3]
	for v, add := range []func(){
		func() { everywhere(c, "up", r0) },
		func() {
			for _, n := range c.Nodes {
				n.Run("urbdadm", "new-minor", r0+"/1")
			}
			for _, n := range c.Nodes {
				n.Run("urbdadm", "adjust", r0)
			}
		},
		func() { everywhere(c, "adjust", r0) },
	} {
		volume := fmt.Sprint(r0, "/", v)
		c.Configure(func(o *native.Options) { o.Volumes = v + 1 })
		for _, n := range servers {
			n.Run("urbdadm", "create-md", "--force", "--no-checksums", volume)
		}
		add()
		disksAre(c, v, "Inconsistent", "Inconsistent", "Inconsistent", "Diskless")
		a.Run("urbdadm", "new-current-uuid", "--clear-bitmap", volume)
		disksAre(c, v, "UpToDate", "UpToDate", "UpToDate", "Diskless")
		if got := servers[1].Figures(v).Received; got != 0 {
			t.Errorf("%d KiB of volume %d were copied", got, v)
		}
	}
	c.Nodes[3].Run("urbdadm", "primary", r0)
	for v := range 3 {
		var load native.Load
		load.Start(c.Nodes[3], native.Minor(3, v), 1)
		load.Await(t)
		load.End(t)
		for _, n := range servers[1:] {
			lab.SameData(t, a.Disk(v), n.Disk(v), (diskMB-1)<<20)
		}
	}
	unbroken(t, c)
}

func TestScenario_add_disk_concurrent(t *testing.T) {
	c, a, b := two(t, native.Options{Spare: 1, Faults: true, Net: "tls no;"})
	c.Configure(func(o *native.Options) { o.Volumes = 2 })
	everywhere(c, "create-md", "--force", "--no-checksums", r0+"/1")
	a.Run("dd", "if=/dev/urandom", "of="+a.Disk(1).Path, "bs=1M", "count=1", "oflag=direct")
	held, heal := hold(t, a, 1, wire.PState)
	everywhere(c, "new-minor", r0+"/1")
	held()
	heal()
	everywhere(c, "attach", r0+"/1")
	disksAre(c, 1, "Inconsistent", "Inconsistent")
	a.Run("urbdadm", "new-current-uuid", "--force-resync", r0+"/1")
	disksAre(c, 1, "UpToDate", "UpToDate")
	lab.SameData(t, a.Disk(1), b.Disk(1), (diskMB-1)<<20)
	unbroken(t, c)
}

func TestScenario_max_peers_differ(t *testing.T) {
	c := unconnected(t, 3, native.Options{})
	a := c.Nodes[0]
	a.Run("urbdadm", "create-md", "--force", "--no-checksums", "--max-peers=1", r0)
	refuses(t, a, "slot", "urbdadm", "up", r0)
	a.Run("urbdadm", "down", r0)
	for i, slots := range []string{"2", "7", "31"} {
		c.Nodes[i].Run("urbdadm", "create-md", "--force", "--no-checksums", "--max-peers="+slots, r0)
	}
	everywhere(c, "up", r0)
	disksAre(c, 0, "Inconsistent", "Inconsistent", "Inconsistent") // sizes are agreed on
	a.Run("urbdadm", "primary", "--force", r0)
	c.InSync()
	var load native.Load
	for _, n := range c.Nodes[1:] { // bitmaps of each layout are exchanged
		n.Run("urbdadm", "down", r0)
		a.Await("the leave of "+n.Name, apart(n))
		load.Start(a, native.Minor(0, 0), 1)
		load.Await(t)
		load.End(t)
		n.Run("urbdadm", "up", r0)
		c.InSync()
		c.Compare(&load, a, native.Minor(0, 0))
	}
}
