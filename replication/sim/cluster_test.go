package sim

import (
	"cmp"
	stdflag "flag"
	"fmt"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// three is three nodes in sync; the first is Primary.
func three(c *Cluster) (a, b, d *Node) {
	for _, n := range c.Nodes {
		c.Up(n)
	}
	a, b, d = c.Nodes[0], c.Nodes[1], c.Nodes[2]
	c.Wait(20*Second, "all are connected", func() bool { return c.Joined(a) && c.Joined(b) && c.Joined(d) })
	c.Do(a, replication.Command{Kind: replication.CmdPrimary, Force: true})
	c.Wait(60*Second, "initial sync", c.InSync)
	return a, b, d
}

func TestClusterFirstSync(t *testing.T) {
	for seed := range uint64(5) {
		c := NewCluster(seed, 3, DefaultPair())
		run(t, c.World, func() {
			a, _, _ := three(c)
			c.IO(a, 200)
			c.Run(Second)
			c.CheckSettled()
		})
	}
}

var (
	clusterSeeds = stdflag.Uint64("cluster.seeds", 0, "how many clusters each test simulates, if not its own number")
	clusterSeed  = stdflag.Uint64("cluster.seed", 0, "simulate this cluster alone, from 1 on, and trace it")
)

// forSeeds runs a story in clusters of three, in sync, whose first node is Primary.
func forSeeds(t *testing.T, n uint64, story func(c *Cluster, a, b, d *Node)) {
	t.Helper()
	first, n := uint64(1), cmp.Or(*clusterSeeds, n)
	if *clusterSeed != 0 {
		first, n = *clusterSeed, 1
	}
	for seed := first; seed < first+n; seed++ {
		c := NewCluster(seed, 3, DefaultPair())
		if *clusterSeed != 0 {
			c.Log = func(line string) { t.Log(line) }
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			run(t, c.World, func() {
				a, b, d := three(c)
				c.IO(a, 50)
				story(c, a, b, d)
			})
		})
		if t.Failed() {
			t.Fatalf("again: go test ./replication/sim -run '%s$' -cluster.seed %d -v", t.Name(), seed)
		}
	}
}

// Of three nodes one is Primary, whichever asks.
func TestClusterOnePrimary(t *testing.T) {
	forSeeds(t, 5, func(c *Cluster, a, b, d *Node) {
		for _, n := range []*Node{b, d} {
			if r := c.Try(n, replication.Command{Kind: replication.CmdPrimary}); !r.Done || r.OK() {
				c.failf("node %d became Primary beside another", n.ID)
			}
		}
		c.Do(a, replication.Command{Kind: replication.CmdSecondary})
		one, two := b.Command(replication.Command{Kind: replication.CmdPrimary}), d.Command(replication.Command{Kind: replication.CmdPrimary})
		c.Wait(60*Second, "both are answered", func() bool { return one.Done && two.Done })
		if one.OK() == two.OK() {
			c.failf("of two that promote at once, %v and %v\n%s", one.Code, two.Code, c.Dump())
		}
	})
}

// A node that is killed gets what it missed, and no more.
func TestClusterNodeComesBack(t *testing.T) {
	forSeeds(t, 10, func(c *Cluster, a, b, d *Node) {
		for _, n := range []*Node{b, d} {
			n.Kill(c.rng.Chance(0.5))
			c.IO(a, 50)
			c.Restart(n)
			c.Wait(60*Second, "equal disks", c.InSync)
			c.IO(a, 20)
			c.Run(Second)
			c.CheckSettled()
		}
	})
}

// The Primary dies under load; another node goes on, and the third follows it.
func TestClusterPrimaryDies(t *testing.T) {
	forSeeds(t, 20, func(c *Cluster, a, b, d *Node) {
		for range 8 {
			c.request(a.vols[0])
		}
		c.Run(c.rng.Between(0, 1e6))
		a.Kill(false)
		c.Wait(60*Second, "the others miss it", func() bool { return c.lost(b, a) && c.lost(d, a) })
		c.Do(b, replication.Command{Kind: replication.CmdPrimary})
		c.IO(b, 50)
		c.Wait(60*Second, "the survivors are equal", c.InSync)
		c.Run(Second)
		c.CheckSettled()
		c.Restart(a)
		c.Wait(60*Second, "equal disks", c.InSync)
		c.IO(b, 20)
		c.Run(Second)
		c.CheckSettled()
	})
}

// The end of a chain whose link to the Primary is cut has old data, can't become Primary, and gets
// what it lacks when the Primary is one no longer, or back.
func TestClusterChain(t *testing.T) {
	forSeeds(t, 20, func(c *Cluster, a, b, d *Node) {
		l := c.linkOf(a, d)
		l.Cut()
		c.Wait(60*Second, "both miss each other", func() bool { return c.lost(a, d) && c.lost(d, a) })
		c.IO(a, 50)
		c.Wait(60*Second, "the end of the chain knows that its data are old", func() bool { return d.vols[0].Disk() == state.Outdated })
		if r := c.Try(d, replication.Command{Kind: replication.CmdPrimary}); !r.Done || r.OK() {
			c.failf("node %d became Primary beside one that it can't see", d.ID)
		}
		if c.rng.Chance(0.5) {
			c.Do(a, replication.Command{Kind: replication.CmdSecondary})
			c.Wait(60*Second, "the end of the chain gets what it lacks", func() bool { return d.vols[0].Disk() == state.UpToDate })
			c.Do(d, replication.Command{Kind: replication.CmdPrimary})
			c.IO(d, 20)
			c.Do(d, replication.Command{Kind: replication.CmdSecondary})
			l.Heal()
			c.Wait(60*Second, "all are connected", func() bool { return c.Joined(a) && c.Joined(d) })
			c.Wait(60*Second, "equal disks", c.InSync)
			c.Do(b, replication.Command{Kind: replication.CmdPrimary})
			c.IO(b, 20)
		} else {
			l.Heal()
			c.Wait(60*Second, "equal disks", c.InSync)
			c.IO(a, 20)
		}
		c.Run(Second)
		c.CheckSettled()
	})
}

// A peer that goes silent costs a write its timeouts, and the other peer nothing.
func TestClusterSilentPeer(t *testing.T) {
	forSeeds(t, 10, func(c *Cluster, a, b, d *Node) {
		c.linkOf(a, d).CutTo(a)
		c.linkOf(b, d).CutTo(b)
		begin := c.Now()
		c.IO(a, 50)
		most := int64(c.Conf.Net.PingInt)*Second + int64(c.Conf.Net.PingTimeo)*Second/10 + int64(c.Conf.Net.Timeout)*Second/10*int64(c.Conf.Net.KoCount)
		if took := c.Now() - begin; took > most {
			c.failf("writes took %d ms beside a silent peer", took/1e6)
		}
		if c.lost(a, b) {
			c.failf("the other peer was lost, too")
		}
		c.linkOf(a, d).Heal()
		c.linkOf(b, d).Heal()
		c.Wait(60*Second, "equal disks", c.InSync)
		c.IO(a, 20)
		c.Run(Second)
		c.CheckSettled()
	})
}

// Each link breaks and heals, in any order, while the Primary writes; so do nodes, and the Primary
// changes. When all is well again the disks are equal, and hold what was acknowledged.
func TestClusterTurmoil(t *testing.T) {
	forSeeds(t, 10, func(c *Cluster, _, _, _ *Node) {
		for range 12 {
			c.mischief()
			c.Run(c.rng.Between(0, 12*Second))
		}
		for _, l := range c.links {
			l.Heal()
		}
		for _, n := range c.Nodes {
			if n.Core == nil {
				c.Restart(n)
			}
		}
		c.Wait(120*Second, "equal disks", c.InSync)
		c.Run(Second)
		c.CheckSettled()
	})
}

// mischief is one thing that happens to a cluster. One node at most is dead.
func (c *Cluster) mischief() {
	n, l := c.Nodes[c.rng.Intn(len(c.Nodes))], c.links[c.rng.Intn(len(c.links))]
	dead := slices.IndexFunc(c.Nodes, func(n *Node) bool { return n.Core == nil })
	primary := slices.IndexFunc(c.Nodes, func(n *Node) bool { return n.Core != nil && n.Core.Primary() })
	switch c.rng.Intn(6) {
	case 0:
		l.Cut()
	case 1:
		l.Heal()
	case 2:
		if dead < 0 {
			n.Kill(false)
		}
	case 3:
		if dead >= 0 {
			c.Restart(c.Nodes[dead])
		}
	case 4:
		if primary >= 0 {
			c.Wait(120*Second, "requests are answered", c.Quiet)
			c.Do(c.Nodes[primary], replication.Command{Kind: replication.CmdSecondary})
		}
		if n.Core != nil && !slices.ContainsFunc(c.links, func(l *link) bool { return l.dead() }) {
			c.Try(n, replication.Command{Kind: replication.CmdPrimary})
		}
	default:
		for range 10 {
			if primary >= 0 {
				c.request(c.Nodes[primary].vols[0])
			}
		}
	}
}

// A Primary without quorum doesn't go on: its requests wait or fail. The others do, and it follows them.
func TestClusterQuorum(t *testing.T) {
	forSeeds(t, 10, func(c *Cluster, a, b, d *Node) {
		c.Conf.Res.Quorum = replication.QuorumOpts{Nodes: replication.QuorumMajority, Suspend: c.rng.Chance(0.5)}
		for _, n := range c.Nodes {
			c.Do(n, replication.Command{Kind: replication.CmdResOpts, Res: &c.Conf.Res})
		}
		c.IO(a, 20)
		c.linkOf(a, b).Cut()
		c.linkOf(a, d).Cut()
		c.Wait(60*Second, "the Primary is alone", func() bool { return c.lost(a, b) && c.lost(a, d) && c.lost(b, a) && c.lost(d, a) })
		write := a.vols[0].Submit(replication.OpWrite, 0, 8, false, nil)
		c.Run(10 * Second)
		if write.Done == c.Conf.Res.Quorum.Suspend || write.Done && write.Errno == 0 {
			c.failf("suspend %v: a write without quorum: done %v, errno %d", c.Conf.Res.Quorum.Suspend, write.Done, write.Errno)
		}
		c.Do(b, replication.Command{Kind: replication.CmdPrimary})
		c.IO(b, 20)
		c.Do(a, replication.Command{Kind: replication.CmdSecondary, Force: true})
		if r := c.Try(a, replication.Command{Kind: replication.CmdPrimary}); r.Code != state.SSNoQuorum {
			c.failf("promotion without quorum: %d", r.Code)
		}
		c.linkOf(a, b).Heal()
		c.linkOf(a, d).Heal()
		c.Wait(60*Second, "equal disks", c.InSync)
		c.IO(b, 20)
		c.Run(Second)
		c.CheckSettled()
	})
}

// Nodes that leave in order don't count: the last one goes on.
func TestClusterLastManStanding(t *testing.T) {
	forSeeds(t, 10, func(c *Cluster, a, b, d *Node) {
		c.Conf.Res.Quorum = replication.QuorumOpts{Nodes: replication.QuorumMajority}
		for _, n := range c.Nodes {
			c.Do(n, replication.Command{Kind: replication.CmdResOpts, Res: &c.Conf.Res})
		}
		for _, n := range []*Node{b, d} {
			for _, x := range n.Core.Status().Conns {
				if x.State == state.Connected {
					c.Do(n, replication.Command{Kind: replication.CmdDisconnect, Peer: x.Peer})
				}
			}
			c.Run(Second)
			write := a.vols[0].Submit(replication.OpWrite, 0, 8, false, nil)
			c.Wait(60*Second, "an answer", func() bool { return write.Done })
			if write.Errno != 0 {
				c.failf("node %d has left, and a write fails with %d\n%s", n.ID, write.Errno, c.Dump())
			}
		}
	})
}

// What a node got by a resync a third one lacks as well, and gets from it when nobody else is left.
func TestClusterSecondHand(t *testing.T) {
	forSeeds(t, 10, func(c *Cluster, a, b, d *Node) {
		b.Kill(false)
		c.linkOf(a, d).Cut()
		c.IO(a, 50)
		c.Restart(b)
		c.Wait(60*Second, "the node that is back has all data", func() bool { return b.vols[0].Disk() == state.UpToDate && b.vols[0].Repl() == state.Established })
		c.Run(Second)
		a.Kill(false)
		c.Wait(60*Second, "the survivors are equal", func() bool { return c.lost(b, a) && c.InSync() })
		c.Do(d, replication.Command{Kind: replication.CmdPrimary})
		c.IO(d, 20)
		c.Run(Second)
		c.CheckSettled()
	})
}

// What a rival says in a handshake that comes to nothing does not count.
func TestRivalsGenerationIsNotTaken(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.cut(nA, nB, nC)
		s.primary(nB)
		s.write(nB, 0, 2)
		s.healAll()
		s.Run(5 * Second)
		s.expect(s.vol(nA).gen() != s.vol(nB).gen(), "old data have the new generation")
		s.secondary(nA)
	}, majority)
}

// A write that a peer lacks needs a new generation, also if that peer is removed meanwhile.
func TestWriteThatARemovedPeerLacks(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.Run(Second)
		s.link(nA, nB).Cut()
		s.vol(nC).disk.stick(Second)
		op := s.submit(nA, replication.OpWrite, 1)
		s.delPeer(s.Nodes[nA], s.Nodes[nB])
		s.ends(op, 0)
		s.expect(s.vol(nA).gen() != s.vol(nB).gen(), "no generation was begun")
		s.addPeer(s.Nodes[nA], s.Nodes[nB])
	})
}

// The next engine of a Primary goes on with the data that applications saw: not with an older disk
// of its own, and with a peer's also if that is Outdated.
func TestNextEngineFindsItsData(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.do(nA, detaching)
		s.write(nA, 0, 2)
		s.replaceEngine(s.Nodes[nA])
		s.heal(nA, nB, nC)
		s.Run(Second)
		s.isolate(s.Nodes[nA])
		s.vol(nA).Attach(s.Conf.Disk)
		s.cut(nA, nB, nC)
		s.refuses(nA, promotion)
		s.cut(nB, nC)
		s.do(nB, command{Kind: replication.CmdOutdate})
		s.heal(nA, nB)
		s.await("it is Primary again", func() bool { s.resumeAll(); return !s.resuming[s.Nodes[nA]] })
		s.write(nA, 2, 1)
	})
}

// Each node that has data, or is getting them, refuses one whose disk is too small for them.
func TestSmallDiskIsRefused(t *testing.T) {
	for seed := range uint64(10) {
		s := &stage{Cluster: NewCluster(seed, 3, DefaultPair())}
		run(t, s.World, func() {
			small := s.Nodes[nC]
			small.vols = nil
			small.AddVolume(0, s.Conf.Sectors/2, s.Conf.MD, 2)
			s.Up(s.Nodes[nA])
			s.Up(s.Nodes[nB])
			s.heal(nA, nB)
			s.do(nA, byForce)
			if seed%2 == 0 {
				s.are(state.UpToDate, nB)
			} else {
				s.do(nB, command{Kind: replication.CmdPauseSync, Peer: nA})
				s.are(state.Inconsistent, nB)
			}
			s.Up(small)
			s.Run(10 * Second)
			s.expect(s.conn(nA, nC).State == state.StandAlone && s.conn(nB, nC).State == state.StandAlone, "it is not refused")
			s.write(nA, 0, 1)
		})
	}
}
