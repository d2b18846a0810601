package sim

import (
	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// Cluster is a set of nodes that share one resource and speak DRBD 9's dialect. Normally one node is Primary at a time.
type Cluster struct {
	*World
	Conf  PairConfig
	Apart map[[2]uint8]bool // These pairs of nodes have no configured connection. The lower id comes first.

	clients   nodes.Set      // These nodes are meant to have no disk.
	far       nodes.Set      // These nodes are at another site. Connections across sites have allow-remote-read no.
	witnesses nodes.Set      // These clients are witnesses to the other nodes.
	upper     *Node          // If set, this node uses the upper half of a volume, and the others the lower half.
	resuming  map[*Node]bool // The applications of these nodes wait for a new engine to become Primary.

	discards    bool // Applications also discard blocks.
	usesOwnSize bool // The nodes may differ in size, and applications use all that their node has.
}

// NewCluster makes n nodes whose cores run, with nothing configured.
func NewCluster(seed uint64, n int, conf PairConfig) *Cluster {
	c := &Cluster{World: New(seed), Conf: conf, Apart: map[[2]uint8]bool{}, resuming: map[*Node]bool{}}
	c.localFlush = false
	if conf.MD != md.V08 {
		conf.Slots = max(conf.Slots, uint32(n-1))
	}
	for i := range n {
		node := c.AddNode(uint8(i))
		for _, o := range c.Nodes[:i] {
			l := c.AddLink(o, node)
			l.eager = seed%3 == 0
			l.dialect = dialect{124, wire.FeaturesOfUrbd, release.Current}
		}
		for k := range conf.Volumes {
			v := node.AddVolumeAt(uint16(k), conf.Sectors, conf.MD, conf.Slots, conf.Meta)
			for _, d := range v.disks() {
				d.Volatile = conf.Volatile
			}
		}
		node.seen = conf.Seen
		node.Start(conf.Res)
	}
	return c
}

// peersOf returns the nodes that n is configured to connect to.
func (c *Cluster) peersOf(n *Node) (peers []*Node) {
	for _, o := range c.Nodes {
		if o != n && !c.Apart[[2]uint8{min(n.ID, o.ID), max(n.ID, o.ID)}] {
			peers = append(peers, o)
		}
	}
	return peers
}

// Up configures a node, attaches its disks and starts its connections, as "urbdadm up" does.
func (c *Cluster) Up(n *Node) {
	for _, v := range n.vols {
		n.Command(replication.Command{Kind: replication.CmdNewVolume, Vol: int(v.num), Client: c.client(n), Vote: v.vote.data})
	}
	n.Command(replication.Command{Kind: replication.CmdResOpts, Res: &c.Conf.Res})
	peers := c.peersOf(n)
	for _, o := range peers {
		c.addPeer(n, o)
	}
	for _, v := range n.vols {
		if !c.client(n) && (n.exposed == nil || v.had) {
			v.Attach(c.Conf.Disk)
		}
	}
	if n.exposed != nil {
		n.Command(replication.Command{Kind: replication.CmdResumePrimary, Exposed: n.exposed})
	}
	for _, o := range peers {
		n.Command(replication.Command{Kind: replication.CmdConnect, Peer: o.ID})
	}
}

// Restart boots a node that was killed.
func (c *Cluster) Restart(n *Node) {
	n.Start(c.Conf.Res)
	c.Up(n)
}

// Try gives a command, and runs the simulation until the command ends or 60 seconds have passed.
func (c *Cluster) Try(n *Node, cmd replication.Command) *Pending {
	r := n.Command(cmd)
	c.Until(60*Second, func() bool { return r.Done })
	return r
}

// Do is Try for a command that has to succeed.
func (c *Cluster) Do(n *Node, cmd replication.Command) {
	if r := c.Try(n, cmd); !r.OK() {
		c.failf("node %d: %s: done %v, %d %s\n%s", n.ID, cmdNames[cmd.Kind], r.Done, r.Code, r.Text, c.Dump())
	}
}

// Wait runs until cond holds and fails if it does not within d ns.
func (c *Cluster) Wait(d int64, what string, cond func() bool) {
	if !c.Until(d, cond) {
		c.failf("not within %d s: %s\n%s", d/Second, what, c.Dump())
	}
}

// Joined reports whether n replicates with all its running peers.
func (c *Cluster) Joined(n *Node) bool {
	return n.eachPeer(func(_ replication.DeviceStatus, p replication.PeerDeviceStatus, o *Node) bool {
		return o.Core == nil || p.Repl >= state.Established
	})
}

// InSync reports whether all running nodes say that they replicate with each other, and that their disks are UpToDate
// with no block out of sync.
func (c *Cluster) InSync() bool {
	for _, n := range c.Nodes {
		if n.Core != nil && !n.eachPeer(func(d replication.DeviceStatus, p replication.PeerDeviceStatus, o *Node) bool {
			return o.Core == nil || (d.Disk == state.UpToDate || c.client(n)) && (p.Disk == state.UpToDate || c.client(o)) &&
				p.Repl == state.Established && (c.unexplained(p) == 0 || c.client(o))
		}) {
			return false
		}
	}
	return true
}

// eachPeer reports whether holds returns true for every combination of a volume and a peer of n.
func (n *Node) eachPeer(holds func(replication.DeviceStatus, replication.PeerDeviceStatus, *Node) bool) bool {
	s := n.Core.Status()
	for _, x := range s.Conns {
		for i, p := range x.Devices {
			if !holds(s.Devices[i], p, n.w.Nodes[x.Peer]) {
				return false
			}
		}
	}
	return true
}

// Quiet tells whether no request and no I/O is under way.
func (c *Cluster) Quiet() bool {
	for _, n := range c.Nodes {
		for _, v := range n.vols {
			if v.Busy() > 0 || v.inflight > 0 {
				return false
			}
		}
	}
	return true
}

// request submits a random request, and returns nil if Submit does not take it. Flushes and FUA are used only under
// protocol C, because under A and B they promise nothing about the peers.
func (c *Cluster) request(v *Volume) *operation {
	op, n, flushes := replication.OpWrite, 1<<c.rng.Intn(7), c.Conf.Net.Protocol == replication.ProtocolC
	switch k := c.rng.Intn(20); {
	case k < 5:
		op = replication.OpRead
	case k < 7 && flushes:
		op = replication.OpFlush
	case k == 7:
		op = replication.OpWriteZeroes
	case k == 8 && c.discards:
		op = replication.OpDiscard
	}
	if flushes {
		op = v.logged(op, &c.rng)
	}
	if op == replication.OpFlush {
		return v.Submit(op, 0, 0, false, nil)
	}
	size := c.Conf.Sectors
	if c.usesOwnSize {
		d, _ := v.status()
		size = max(size, d.Size)
	}
	at := unit.Sector(c.rng.Intn(int(size) - n))
	if half := c.Conf.Sectors / 2; c.upper != nil {
		at %= half - unit.Sector(n)
		if v.n == c.upper {
			at += half
		}
	}
	if c.sumDice != nil && c.sumDice.Chance(0.6) && c.upper == nil { // Only whole blocks get checksums.
		at, n = unit.BitOf(at).Sector(), max(n, unit.SectorsPerBit)
	}
	return v.Submit(op, at, n, flushes && wantsFUA(op, at, &c.rng), nil)
}

// CheckSettled checks the running nodes that have disks, once they are in sync and idle. The disks must be equal and
// satisfy the oracle, and no buffer or unfinished work may be left.
func (c *Cluster) CheckSettled() {
	var first *Node
	for _, n := range c.Nodes {
		if n.Core == nil || c.client(n) {
			continue
		}
		if first == nil {
			first = n
		}
		for i, v := range n.vols {
			a, b := first.vols[i].disk.now.data, v.disk.now.data
			for s := range a {
				if a[s] != b[s] {
					c.failf("volume %d differs at sector %d: %x on node %d, %x on node %d\n%s", i, s, a[s], first.ID, b[s], n.ID, c.Dump())
				}
			}
			c.oracle.check(c.World, v.num, b, "all nodes")
		}
		if len(n.bufs) > 0 {
			c.failf("node %d: %d buffers were never freed", n.ID, len(n.bufs))
		}
		if err := n.Core.CheckIdle(); err != nil {
			c.failf("node %d: %v\n%s", n.ID, err, c.Dump())
		}
	}
}
