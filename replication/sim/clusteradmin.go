package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// This file has the actions that operators take on a whole cluster.

// begin brings all nodes up with equal disks, and promotes the first node. With skipSync, "new-current-uuid
// --clear-bitmap" takes the place of the initial sync.
func (c *Cluster) begin(skipSync bool) {
	c.upAll()
	first := c.Nodes[0]
	if skipSync {
		for _, v := range first.vols {
			c.Do(first, replication.Command{Kind: replication.CmdNewCurrentUUID, Vol: int(v.num), ClearBitmap: true})
		}
		c.await("all disks are good", c.InSync)
	} else {
		for _, n := range c.Nodes[1:] {
			n.leaveOldData()
		}
	}
	c.Do(first, replication.Command{Kind: replication.CmdPrimary, Force: !skipSync})
	c.await("initial sync", c.InSync)
}

func (c *Cluster) upAll() {
	for _, n := range c.Nodes {
		c.Up(n)
	}
	c.await("all are connected", func() bool { return !slices.ContainsFunc(c.Nodes, func(n *Node) bool { return !c.Joined(n) }) })
}

// within is like Until, but tests cond only at growing intervals. It suits a condition that is expensive to test and
// stays true once it holds.
func (c *Cluster) within(d int64, cond func() bool) bool {
	for end, step := c.now+d, int64(1e6); c.now < end; step = min(2*step, Second/2) {
		c.Run(step)
		if cond() {
			return true
		}
	}
	return false
}

// await fails the run unless cond holds within 120 seconds. Like within, it tests cond only at intervals.
func (c *Cluster) await(what string, cond func() bool) {
	if !c.within(120*Second, cond) {
		c.failf("not within 120 s: %s\n%s", what, c.Dump())
	}
}

func (c *Cluster) client(n *Node) bool { return c.clients.Has(int(n.ID)) }

func (c *Cluster) eachLink(n *Node, do func(*link)) {
	for _, o := range c.Nodes {
		if o != n {
			do(c.linkOf(n, o))
		}
	}
}

func (c *Cluster) isolate(n *Node) { c.eachLink(n, (*link).Cut) }

func (c *Cluster) healAll() {
	for _, l := range c.links {
		l.Heal()
	}
}

func (c *Cluster) restartAll() {
	for _, n := range c.Nodes {
		if n.Core == nil {
			c.Restart(n)
		}
	}
}

func (c *Cluster) attachAll() {
	for _, n := range c.Nodes {
		for _, v := range n.vols {
			if n.Core != nil && !c.client(n) {
				v.Attach(c.Conf.Disk)
			}
		}
	}
}

// connectAll starts all connections that are StandAlone. If loses is not nil, it says whether n connects to o with
// --discard-my-data. A connection that needs this flag and is already Connecting is restarted.
func (c *Cluster) connectAll(loses func(n, o *Node) bool) {
	for _, n := range c.Nodes {
		if n.Core == nil {
			continue
		}
		for _, x := range n.Core.Status().Conns {
			discard := loses != nil && loses(n, c.Nodes[x.Peer])
			if discard && x.State == state.Connecting {
				c.Try(n, replication.Command{Kind: replication.CmdDisconnect, Peer: x.Peer, Force: true})
			} else if x.State != state.StandAlone {
				continue
			}
			n.Command(replication.Command{Kind: replication.CmdConnect, Peer: x.Peer, Net: &replication.NetConf{DiscardMyData: discard}})
		}
	}
}

// replaceEngine kills the engine of a Primary, and starts the next one below the same devices.
func (c *Cluster) replaceEngine(n *Node) {
	n.KillEngine()
	c.Restart(n)
	c.resuming[n] = true
	n.Reissue()
}

// resumeAll tries to promote each node whose applications still wait for a new engine.
func (c *Cluster) resumeAll() {
	for _, n := range c.Nodes {
		if c.resuming[n] && !n.rising() {
			r := n.Command(replication.Command{Kind: replication.CmdPrimary})
			r.then = append(r.then, func(r *Pending) { c.resuming[n] = c.resuming[n] && !r.OK() })
		}
	}
}

// rolesAgree reports whether no change of roles is half done: each node knows the true role of each peer, no command is
// unanswered, and no new engine waits for its promotion.
func (c *Cluster) rolesAgree() bool {
	for _, n := range c.Nodes {
		for _, x := range n.Core.Status().Conns {
			if c.resuming[n] || len(n.replies) > 0 || (x.Role == state.Primary) != c.Nodes[x.Peer].Core.Primary() {
				return false
			}
		}
	}
	return true
}

// idle tells whether no core has anything left to do.
func (c *Cluster) idle() bool {
	return !slices.ContainsFunc(c.Nodes, func(n *Node) bool { return n.Core != nil && n.Core.CheckIdle() != nil })
}

// netBetween returns the options of the connection between two nodes.
func (c *Cluster) netBetween(n, o *Node) replication.NetConf {
	conf := c.Conf.Net
	conf.NoRemoteRead = conf.NoRemoteRead || c.far.Has(int(n.ID)) != c.far.Has(int(o.ID))
	conf.Witness = c.witnesses.Has(int(o.ID))
	return conf
}

// addPeer configures a connection.
func (c *Cluster) addPeer(n, o *Node) {
	conf := c.netBetween(n, o)
	n.Command(replication.Command{Kind: replication.CmdNewPeer, Peer: o.ID, Net: &conf})
	idx, ok := n.Core.ConnOf(o.ID)
	if !ok {
		c.failf("node %d: no connection to node %d", n.ID, o.ID)
	}
	n.peers = append(n.peers, &peer{own: n, node: o, idx: idx})
	for _, v := range n.vols {
		dev := c.Conf.PeerDev
		dev.Client = c.client(o)
		n.Command(replication.Command{Kind: replication.CmdPeerDeviceOpts, Peer: o.ID, Vol: int(v.num), PeerDev: &dev})
	}
}

// delPeer removes the connection from n to o, and reports whether that succeeded.
func (c *Cluster) delPeer(n, o *Node) bool {
	c.Try(n, replication.Command{Kind: replication.CmdDisconnect, Peer: o.ID, Force: true})
	if !c.Try(n, replication.Command{Kind: replication.CmdDelPeer, Peer: o.ID}).OK() {
		return false
	}
	n.peers = slices.DeleteFunc(n.peers, func(p *peer) bool { return p.node == o })
	return true
}
