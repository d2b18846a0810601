package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// halfUsed runs a story in clusters that are in sync and use half of their disks, whose other
// halves differ. The first node is Primary.
func halfUsed(t *testing.T, nodes int, story func(c *Cluster, whole unit.Sector)) {
	for seed := uint64(1); seed <= max(*clusterSeeds, 5); seed++ {
		conf := DefaultPair()
		conf.Disk.DiskSize = conf.Sectors / 2
		c := NewCluster(seed, nodes, conf)
		c.Conf.Sectors /= 2
		t.Run(fmt.Sprintf("%d-nodes-%d", nodes, seed), func(t *testing.T) {
			if *clusterSeed == seed {
				c.Log = func(line string) { t.Log(line) }
			}
			run(t, c.World, func() {
				for _, n := range c.Nodes {
					c.Up(n)
				}
				for _, n := range c.Nodes {
					c.Wait(60*Second, "all are connected", func() bool { return c.Joined(n) })
				}
				c.Do(c.Nodes[0], replication.Command{Kind: replication.CmdPrimary, Force: true})
				c.Wait(60*Second, "initial sync", c.InSync)
				c.IO(c.Nodes[0], 30)
				c.Run(Second)
				story(c, conf.Sectors)
			})
		})
	}
}

func resizeTo(s unit.Sector) replication.Command {
	return replication.Command{Kind: replication.CmdResize, Size: s}
}

// soil leaves something in the unused half of all disks but one, which only a resync from that removes.
func (c *Cluster) soil(but *Node) {
	for _, n := range c.Nodes {
		if n != but {
			n.vols[0].disk.now.data[c.Conf.Sectors+100]++
		}
	}
}

// hasSize fails unless the volume of all that live has a size.
func (c *Cluster) hasSize(want unit.Sector) {
	c.Run(Second)
	for _, n := range c.Nodes {
		if n.Core != nil && n.Core.Status().Devices[0].Size != want {
			c.failf("node %d: %d sectors, want %d\n%s", n.ID, n.Core.Status().Devices[0].Size, want, c.Dump())
		}
	}
}

// hasGrown fails unless all come to the same data in a volume of that size.
func (c *Cluster) hasGrown(to unit.Sector) {
	c.hasSize(to)
	c.Wait(60*Second, "new space is in sync", c.InSync)
	c.Run(Second)
	c.CheckSettled()
}

func (c *Cluster) anyNode() *Node { return c.Nodes[c.rng.Intn(len(c.Nodes))] }

// New space comes from the Primary, whoever asks, while it writes.
func TestResizeBesidePrimary(t *testing.T) {
	for nodes := 2; nodes <= 4; nodes++ {
		halfUsed(t, nodes, func(c *Cluster, whole unit.Sector) {
			c.soil(c.Nodes[0])
			r := c.anyNode().Command(resizeTo(whole))
			c.IO(c.Nodes[0], 100)
			c.Wait(10*Second, "the resize succeeds", r.OK)
			c.hasGrown(whole)
		})
	}
}

// Without a Primary it comes from who asks.
func TestResizeOfSecondaries(t *testing.T) {
	for nodes := 2; nodes <= 4; nodes++ {
		halfUsed(t, nodes, func(c *Cluster, whole unit.Sector) {
			c.Do(c.Nodes[0], replication.Command{Kind: replication.CmdSecondary})
			c.Run(5 * Second)
			n := c.anyNode()
			c.soil(n)
			c.Do(n, resizeTo(whole))
			c.hasGrown(whole)
		})
	}
}

func TestResizeByTwoAtOnce(t *testing.T) {
	halfUsed(t, 3, func(c *Cluster, whole unit.Sector) {
		c.soil(c.Nodes[0])
		one, two := c.Nodes[1].Command(resizeTo(whole)), c.Nodes[2].Command(resizeTo(whole))
		c.Wait(60*Second, "both are answered, one with success", func() bool { return one.Done && two.Done && (one.OK() || two.OK()) })
		c.hasGrown(whole)
	})
}

// One node without room keeps all from growing, and so does one that can't be asked.
func TestResizeNeedsEveryDisk(t *testing.T) {
	halfUsed(t, 3, func(c *Cluster, whole unit.Sector) {
		c.Do(c.Nodes[2], replication.Command{Kind: replication.CmdPin, Force: true})
		c.Do(c.Nodes[0], resizeTo(whole))
		c.hasSize(whole / 2)
		c.Nodes[2].Kill(false)
		c.Do(c.Nodes[0], resizeTo(whole))
		c.hasSize(whole / 2)
	})
}

// A Primary without room keeps all from growing. To a Secondary that asks, that is no error.
func TestResizeBesidePrimaryWithoutRoom(t *testing.T) {
	halfUsed(t, 3, func(c *Cluster, whole unit.Sector) {
		c.Do(c.Nodes[0], replication.Command{Kind: replication.CmdPin, Force: true})
		c.Do(c.Nodes[1], resizeTo(whole))
		c.hasSize(whole / 2)
	})
}

// A node without a disk follows, and its disk gets the new space when it is back.
func TestResizeWithDisklessNode(t *testing.T) {
	halfUsed(t, 3, func(c *Cluster, whole unit.Sector) {
		c.Do(c.Nodes[2], replication.Command{Kind: replication.CmdDetach})
		c.Run(Second)
		c.soil(c.Nodes[0])
		c.Do(c.Nodes[0], replication.Command{Kind: replication.CmdResize, Size: whole, Force: true})
		c.hasSize(whole)
		c.Conf.Disk.DiskSize = whole
		c.Nodes[2].vols[0].Attach(c.Conf.Disk)
		c.hasGrown(whole)
	})
}

func TestResizeShrinksOnlySecondaries(t *testing.T) {
	halfUsed(t, 3, func(c *Cluster, whole unit.Sector) {
		shrink := resizeTo(whole / 4)
		if r := c.Try(c.Nodes[1], shrink); r.Code != state.SSCWFailedByPeer {
			c.failf("shrinking beside a Primary: %v %s", r.Code, r.Text)
		}
		c.hasSize(whole / 2)
		c.Do(c.Nodes[0], replication.Command{Kind: replication.CmdSecondary})
		c.Do(c.Nodes[1], shrink)
		c.hasSize(whole / 4)
	})
}

// An initiator that dies in any phase leaves nothing half done once it is back.
func TestResizeInitiatorDies(t *testing.T) {
	halfUsed(t, 3, func(c *Cluster, whole unit.Sector) {
		c.soil(c.Nodes[0])
		c.Nodes[1].Command(resizeTo(whole))
		c.Run(c.rng.Between(0, 1e6))
		c.Nodes[1].Kill(false)
		c.Run(40 * Second)
		c.Conf.Disk.DiskSize = whole
		c.Restart(c.Nodes[1])
		c.Wait(60*Second, "it is back", c.InSync)
		c.Do(c.Nodes[1], resizeTo(whole))
		c.hasGrown(whole)
	})
}
