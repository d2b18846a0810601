package sim

import (
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file has what only tests do to nodes and clusters.

// lost reports whether n is not connected to o, as n sees it.
func (c *Cluster) lost(n, o *Node) bool {
	for _, x := range n.Core.Status().Conns {
		if x.Peer == o.ID {
			return x.State != state.Connected
		}
	}
	return true
}

// IO does n requests on a Primary and waits for their end.
func (c *Cluster) IO(node *Node, n int) {
	for n > 0 {
		if c.request(node.vols[c.rng.Intn(len(node.vols))]) != nil {
			n--
		}
		c.Run(c.rng.Between(0, 200e3))
	}
	c.Wait(60*Second, "requests are answered", func() bool {
		for _, v := range node.vols {
			if v.Busy() > 0 {
				return false
			}
		}
		return true
	})
}

// snapshot is a copy of a whole machine: its disks, and its folder of votes.
type snapshot struct {
	disks images
	votes []voteFile // By the position of the volume.
}

func (n *Node) takeSnapshot() snapshot {
	all := snapshot{disks: n.takeImages()}
	for _, v := range n.vols {
		all.votes = append(all.votes, voteFile{data: v.vote.data, highWaterMarks: sideFile{data: v.vote.highWaterMarks.data}})
	}
	return all
}

// restoreSnapshot puts a snapshot back. The node must not be running.
func (n *Node) restoreSnapshot(all snapshot) {
	n.restore(all.disks)
	for i, v := range n.vols {
		v.vote.data, v.vote.highWaterMarks.data = all.votes[i].data, all.votes[i].highWaterMarks.data
	}
}

// AddVolume gives a node a disk of data and meta-data sectors, with fresh meta
// data of version v.
func (n *Node) AddVolume(num uint16, data unit.Sector, v md.Version, peers uint32) *Volume {
	return n.AddVolumeAt(num, data, v, peers, MetaPlace{})
}

// OutOfSync returns the dirty sectors toward the first peer.
func (v *Volume) OutOfSync() uint64 {
	_, p := v.status()
	return p.OutOfSync
}

// Now returns the time in ns.
func (w *World) Now() int64 { return w.now }
