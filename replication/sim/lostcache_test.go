package sim

import (
	"fmt"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// These tests are about a Primary that outlives the caches of all disks (rule LostCache).

// A cacheScene is a client that is Primary, and the nodes that have its disks.
type cacheScene struct {
	*World
	client  *Node
	servers []*Node
	boot    func(*Node) // boot starts a node's daemon again, and brings its resource up.
	Wait    func(limit int64, what string, done func() bool)

	addClient func(*Node) // addClient gives a server a new connection to the client.
}

// withEachClient plays a story beside one server in a pair, and beside two servers in a cluster. In DRBD 8.4's dialect
// the nodes tell each other of no lost cache.
func withEachClient(t *testing.T, story func(*cacheScene)) {
	t.Run("pair", func(t *testing.T) {
		for seed := uint64(1); seed <= 2; seed++ {
			playBesideOneServer(t, seed, story)
		}
	})
	for name, set := range map[string]setup{"without quorum": func(*stage) {}, "with quorum": suspending} {
		t.Run("cluster "+name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.primary(nC)
				s.write(nC, 0, 1)
				s.Run(Second)
				addClient := func(n *Node) { s.addPeer(n, s.Nodes[nC]) }
				story(&cacheScene{s.World, s.Nodes[nC], s.Nodes[:nC], s.Restart, s.Wait, addClient})
			}, clients(nC), set, func(s *stage) { withVolatileCaches(&s.Conf) })
		})
	}
}

// withVolatileCaches puts the meta data on a device of their own, so that no write of them flushes the data.
func withVolatileCaches(c *PairConfig) {
	c.Volatile, c.Meta.External, c.Res.OnNoData = true, true, replication.OnDSuspendIO
}

func playBesideOneServer(t *testing.T, seed uint64, story func(*cacheScene)) {
	p := featurePair(seed, func(c *PairConfig) {
		c.speak(124)
		withVolatileCaches(c)
	})
	boot := func(n *Node) {
		n.Start(p.Conf.Res)
		if n == p.B {
			p.Up(n)
			return
		}
		p.Configure(n)
		n.Command(command{Kind: replication.CmdResumePrimary, Exposed: n.exposed})
		p.Connect(n)
	}
	run(t, p.World, func() {
		p.bringUp()
		p.await(p.A.vols[0].Detach(false))
		p.writeStable(p.A.vols[0])
		p.Run(Second)
		story(&cacheScene{p.World, p.A, []*Node{p.B}, boot, p.Wait, p.addPeer})
	})
}

func (s *cacheScene) answer(op *operation) int32 {
	s.Wait(120*Second, "an answer", func() bool { return op.Done })
	return op.Errno
}

// write has the client write a block, which is only in the servers' caches when write returns.
func (s *cacheScene) write() {
	if errno := s.answer(s.client.vols[0].Submit(replication.OpWrite, 64, 8, false, nil)); errno != 0 {
		s.failf("a write failed with errno %d", errno)
	}
}

func (s *cacheScene) beginFlush() *operation {
	return s.client.vols[0].Submit(replication.OpFlush, 0, 0, false, nil)
}

func (s *cacheScene) expectAnswer(flush *operation, want int32) {
	if errno := s.answer(flush); errno != want {
		s.failf("a flush ended with errno %d, want %d", errno, want)
	}
}

// cutPower takes the power from all servers, and with it all that their caches hold.
func (s *cacheScene) cutPower() {
	s.cacheLost()
	for _, n := range s.servers {
		n.vols[0].disk.cache = nil
		n.Kill(true)
	}
}

func (s *cacheScene) killServers() {
	for _, n := range s.servers {
		n.Kill(false)
	}
}

func (s *cacheScene) bootServers() {
	for _, n := range s.servers {
		s.boot(n)
	}
}

func (s *cacheScene) eachLinkOfClient(do func(*link)) {
	for _, l := range s.links {
		if l.a == s.client || l.b == s.client {
			do(l)
		}
	}
}

// promoteClient repeats the command until the client has good data and quorum again.
func (s *cacheScene) promoteClient() {
	for end := s.now + 120*Second; !s.client.Core.Primary(); s.Run(Second) {
		if s.now > end {
			s.failf("the client is not promoted")
		}
		r := s.client.Command(promotion)
		s.Wait(120*Second, "the promotion", func() bool { return r.Done })
	}
	if s.client.exposed != nil {
		s.client.Reissue()
	}
}

// expectFailingFlushes checks that flushes fail until the client has been Secondary.
func (s *cacheScene) expectFailingFlushes() {
	s.expectAnswer(s.beginFlush(), errIO)
	s.write()
	s.expectAnswer(s.beginFlush(), errIO)
	if !s.client.Core.Facts(s.now)[0].WritesLost {
		s.failf("the client does not say that writes are lost")
	}
	s.Wait(60*Second, "the demotion", s.client.Command(demotion).OK)
	s.promoteClient()
	s.write()
	s.expectAnswer(s.beginFlush(), 0)
}

func TestFlushFailsAfterAllCachesAreLost(t *testing.T) {
	stories := map[string]func(*cacheScene){
		"the flush comes later": func(s *cacheScene) {
			s.cutPower()
			s.Run(30 * Second)
			s.bootServers()
		},
		"the flush is under way": func(s *cacheScene) {
			s.cutPower()
			flush := s.beginFlush()
			s.Run(30 * Second)
			s.bootServers()
			s.expectAnswer(flush, errIO)
		},
		"the servers' daemons are replaced before they meet the client": func(s *cacheScene) {
			s.cutPower()
			s.eachLinkOfClient((*link).Cut)
			s.bootServers()
			s.Run(30 * Second)
			s.killServers()
			s.bootServers()
			s.eachLinkOfClient((*link).Heal)
		},
		"the client's daemon dies before it misses the servers": func(s *cacheScene) {
			s.cutPower()
			s.client.KillEngine()
			s.boot(s.client)
			s.bootServers()
			s.promoteClient()
		},
		"the client's daemon is replaced after a flush has failed": func(s *cacheScene) {
			s.cutPower()
			s.bootServers()
			s.expectAnswer(s.beginFlush(), errIO)
			s.client.KillEngine()
			s.boot(s.client)
			s.promoteClient()
		},
	}
	for name, story := range stories {
		t.Run(name, func(t *testing.T) {
			withEachClient(t, func(s *cacheScene) {
				s.write()
				story(s)
				s.expectFailingFlushes()
			})
		})
	}
}

// In these stories no answered write is lost, so the flush succeeds. The write is then stable on a disk.
func TestFlushSucceedsIfNoCacheIsLost(t *testing.T) {
	stories := map[string]func(*cacheScene){
		"the network fails, and the disks are slow to flush": func(s *cacheScene) {
			for _, n := range s.servers {
				n.vols[0].disk.stick(5 * Second)
			}
			s.eachLinkOfClient((*link).Reset)
		},
		"the servers' daemons crash": func(s *cacheScene) {
			s.killServers()
			s.Run(Second)
			s.bootServers()
		},
		"the power fails when the write is stable": func(s *cacheScene) {
			s.Run(10 * Second)
			s.cutPower()
			later := s.client.vols[0].Submit(replication.OpWrite, 128, 8, false, nil)
			s.Run(30 * Second)
			s.bootServers()
			s.expectAnswer(later, 0)
		},
		"the client's daemon crashes": func(s *cacheScene) {
			s.client.KillEngine()
			s.boot(s.client)
			s.promoteClient()
		},
	}
	for name, story := range stories {
		t.Run(name, func(t *testing.T) {
			withEachClient(t, func(s *cacheScene) {
				s.write()
				story(s)
				s.expectAnswer(s.beginFlush(), 0)
				s.expectStableOnGoodDisks()
			})
		})
	}
}

// The client forgets the unstable writes of a disk when that disk is good again. So a server must have flushed them
// by then, however its connection has ended and however slow its disk is.
func TestCacheIsFlushedBeforeTheDiskIsGoodAgain(t *testing.T) {
	stories := map[string]func(*cacheScene){
		"the servers remove the connection, and make a new one": func(s *cacheScene) {
			for _, n := range s.servers {
				n.vols[0].disk.stick(60 * Second)
			}
			for _, n := range s.servers {
				s.remakeConnection(n)
			}
		},
		"the servers' daemons crash": func(s *cacheScene) {
			s.slowDisks(3 * Second)
			s.killServers()
			s.bootServers()
		},
		"the network fails while a slow disk is writing": func(s *cacheScene) {
			s.slowDisks(3 * Second)
			s.client.vols[0].Submit(replication.OpWrite, 128, 8, false, nil)
			s.Wait(Second, "the servers have the write", func() bool {
				return !slices.ContainsFunc(s.servers, func(n *Node) bool { return len(n.vols[0].ios) == 0 })
			})
			s.eachLinkOfClient((*link).Reset)
		},
	}
	for name, story := range stories {
		t.Run(name, func(t *testing.T) {
			withEachClient(t, func(s *cacheScene) {
				s.write()
				story(s)
				s.Wait(120*Second, "the loss of all disks", func() bool { return len(s.goodDisks()) == 0 })
				s.Wait(120*Second, "a good disk", func() bool { return len(s.goodDisks()) > 0 })
				for _, d := range s.goodDisks() {
					if d.stable.data[64] != d.now.data[64] {
						s.failf("a disk is good again, and has the answered write only in its cache")
					}
				}
				s.slowDisks(1e6)
				s.expectAnswer(s.beginFlush(), 0)
			})
		})
	}
}

// slowDisks has each I/O of the servers' data take so many ns. Their meta data lie on other disks.
func (s *cacheScene) slowDisks(ns int64) {
	for _, n := range s.servers {
		n.vols[0].disk.Min, n.vols[0].disk.Max = ns, ns
	}
}

// remakeConnection has a server remove its connection to the client, and make a new one.
func (s *cacheScene) remakeConnection(n *Node) {
	s.Wait(Second, "the disconnect", n.Command(command{Kind: replication.CmdDisconnect, Peer: s.client.ID, Force: true}).OK)
	s.Wait(Second, "the removal", n.Command(command{Kind: replication.CmdDelPeer, Peer: s.client.ID}).OK)
	n.peers = slices.DeleteFunc(n.peers, func(p *peer) bool { return p.node == s.client })
	s.addClient(n)
	n.Command(command{Kind: replication.CmdConnect, Peer: s.client.ID})
}

// goodDisks returns the disks that the client takes for UpToDate.
func (s *cacheScene) goodDisks() (disks []*Disk) {
	for _, c := range s.client.Core.Status().Conns {
		if c.Devices[0].Disk == state.UpToDate {
			disks = append(disks, s.Nodes[c.Peer].vols[0].disk)
		}
	}
	return disks
}

func (s *cacheScene) expectStableOnGoodDisks() {
	good := 0
	for _, c := range s.client.Core.Status().Conns {
		if c.Devices[0].Disk == state.UpToDate {
			s.oracle.check(s.World, 0, s.Nodes[c.Peer].vols[0].disk.stable.data, fmt.Sprint("the stable storage of node ", c.Peer))
			good++
		}
	}
	if good == 0 {
		s.failf("a flush has succeeded without a good disk")
	}
}

// A Primary's own disk is the only one, and cannot flush an answered write when it is given up.
func TestFlushFailsAfterOwnCacheIsLost(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.leave(nB, nA)
		scene, v := &cacheScene{World: s.World, client: s.Nodes[nA], boot: s.Restart, Wait: s.Wait}, s.vol(nA)
		scene.write()
		v.disk.FlushErrors = 1
		s.cacheLost()
		v.disk.suspect()
		s.await("the detach", v.Detach(true).OK)
		v.disk.cache, v.disk.FlushErrors = nil, 0
		v.disk.powerCut()
		s.await("the attach", v.Attach(s.Conf.Disk).OK)
		scene.expectFailingFlushes()
	}, func(s *stage) { withVolatileCaches(&s.Conf) })
}

// The servers have been booted, and the client has written only to one of two volumes since. The other volume
// has no write that a cache could have lost, so its flushes must succeed after the client's daemon has died.
func TestIdleVolumeLosesNoWritesWithItsDaemon(t *testing.T) {
	play(t, 3, func(s *stage) {
		for _, n := range s.Nodes[:nC] {
			n.Kill(true)
		}
		s.endFaults()
		s.primary(nC)
		client := s.Nodes[nC]
		idle, busy := client.vols[0], client.vols[1]
		s.ends(busy.Submit(replication.OpWrite, 0, 8, false, nil), 0)
		s.replaceEngine(client)
		s.await("the next daemon is Primary", func() bool { s.resumeAll(); return client.open() })
		for _, v := range []*Volume{idle, busy} {
			s.ends(v.Submit(replication.OpFlush, 0, 0, false, nil), 0)
		}
	}, clients(nC), twoVolumes, func(s *stage) { withVolatileCaches(&s.Conf) })
}
