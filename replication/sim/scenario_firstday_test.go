package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
)

// provisioned has some disks begin at day 0, and all have slots to spare.
func provisioned(ids ...int) setup {
	return func(s *stage) {
		s.unused, s.Conf.Slots = true, 4
		s.prepare = func() {
			for _, n := range ids {
				s.Nodes[n].provision(firstDay)
			}
		}
	}
}

// recreate gives a node a disk of day 0, to which so many blocks have to come.
func (s *stage) recreate(n, blocks int) {
	s.kill(n)
	s.Nodes[n].provision(firstDay)
	s.start(n)
	s.endFaults()
	s.expect(s.written(n) == blocks, "node %d got %d blocks, want %d", n, s.written(n), blocks)
}

// reconfigure has all nodes know who is meant to have no disk.
func (s *stage) reconfigure(diskless ...int) {
	s.clients = nodes.Of(diskless...)
	for a, n := range s.Nodes {
		for _, o := range s.peersOf(n) {
			conf := s.Conf.PeerDev
			conf.Client = s.client(o)
			s.do(a, command{Kind: replication.CmdPeerDeviceOpts, Peer: o.ID, PeerDev: &conf})
		}
	}
}

// dismiss has nodes remove and forget another.
func (s *stage) dismiss(gone int, by ...int) {
	for _, n := range by {
		s.expect(s.delPeer(s.Nodes[n], s.Nodes[gone]), "node %d keeps its peer", n)
		s.do(n, command{Kind: replication.CmdForgetPeer, Peer: uint8(gone)})
	}
}

// admit has nodes add one.
func (s *stage) admit(id int, by ...int) {
	for _, n := range by {
		s.addPeer(s.Nodes[n], s.Nodes[id])
	}
	s.connectAll(nil)
}

func TestScenario_day0_uuid_diskful_primary(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.are(state.UpToDate, nA, nB)
		s.expect(s.written(nA)+s.written(nB) == 0, "disks of day 0 were synchronised")
		s.use(nA, 0, 3)
		s.expect(s.vol(nB).gen() != firstDay, "a write has left the generation of day 0")
		s.recreate(nB, 3)
	}, provisioned(nA, nB))
	play(t, 2, func(s *stage) {
		s.use(nA, 0, 3)
		s.recreate(nB, allBlocks)
	}, provisioned(nA, nB), func(s *stage) { s.Conf.Slots = 1 })
}

func TestScenario_day0_uuid_diskless_primary(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.use(nB, 0, 3)
		s.expect(s.vol(nA).gen() != firstDay, "a write has left the generation of day 0")
		s.reconfigure()
		s.recreate(nB, 3)
	}, provisioned(nA), clients(nB))
}

// Day 0 is known after the history has rolled over, and by a disk that got its data in a resync.
func TestScenario_day0_uuid_three_node(t *testing.T) {
	play(t, 3, func(s *stage) {
		for i := range 40 {
			s.use(i%3, i, 1)
		}
		for n := range 3 {
			s.recreate(n, 40+n)
			s.use(n, 100+n, 1)
		}
	}, provisioned(nA, nB, nC))
}

// LINSTOR gives the first node a generation that stems from day 0.
func TestFirstDayWithWinner(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.endFaults()
		s.expect(s.written(nB) == 0, "%d blocks were synchronised", s.written(nB))
		s.use(nB, 0, 2)
		s.recreate(nB, 2)
		s.recreate(nA, 2)
	}, provisioned(nA, nB), func(s *stage) {
		all := s.prepare
		s.prepare = func() {
			all()
			s.vol(nA).editMD(func(sb *md.Superblock) {
				sb.CurrentUUID = 0x1234_5678_9abc_def0
				for i := range sb.Peers {
					sb.Peers[i].BitmapUUID = firstDay
				}
			})
		}
	})
}

func TestScenario_initial_uuid_uptodate(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.chain()
		s.are(state.UpToDate, nA, nB, nC)
		s.expect(min(s.written(nB), s.written(nC)) >= allBlocks, "disks without a generation did not get everything")
	}, provisioned(nA), slowly)
}

func TestScenario_pre_existing_data(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cut(nB, nA, nC)
		s.primary(nC)
		s.write(nC, 0, 2)
		s.heal(nB, nA)
		s.are(state.Outdated, nB)
		s.expect(s.peer(nB, nA).OutOfSync == 0, "the late server has bits")
		s.gets(nB, 2, func() { s.heal(nB, nC) })
	}, provisioned(nA, nB), clients(nC))
}

func TestScenario_recreate_node_day0(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 5)
		s.kill(nC)
		s.dismiss(nC, nA, nB)
		s.write(nA, 10, 2)
		s.admit(nC, nA, nB)
		s.recreate(nC, 7)
	}, provisioned(nA, nB, nC))
}

func TestScenario_recreate_node_day0_diskless(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		play(t, 3, func(s *stage) {
			s.primary(nC)
			s.write(nC, 0, 5)
			s.Run(Second)
			s.kill(nB)
			if deleted {
				s.dismiss(nB, nA, nC)
				s.admit(nB, nA, nC)
			}
			s.write(nC, 10, 2)
			s.recreate(nB, 7)
		}, provisioned(nA, nB), clients(nC))
	}
}

func TestScenario_storage_migration_uuid(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.write(nC, 0, 5)
		s.reconfigure(nC)
		s.recreate(nB, 5)
		s.do(nA, detaching)
		s.reconfigure(nA, nC)
		s.ends(s.submit(nC, replication.OpRead, 4), 0)
		s.write(nC, 5, 1)
	}, provisioned(nA), clients(nB, nC))
}

// The node that gets and loses a disk is Primary all the time.
func TestScenario_toggle_disk(t *testing.T) {
	for _, slots := range []uint32{1, 4} {
		for gen, blocks := range map[uint64]int{firstDay: 3, 0: allBlocks} {
			if slots == 1 {
				blocks = allBlocks // Only a spare slot is sure to mark all that was ever written.
			}
			play(t, 2, func(s *stage) {
				s.primary(nB)
				s.write(nB, 0, 3)
				s.reconfigure()
				s.Nodes[nB].provision(gen)
				s.gets(nB, blocks, s.attachAll)
				s.endFaults()
				s.do(nB, detaching)
				s.reconfigure(nB)
				s.write(nB, 3, 1)
			}, provisioned(nA), clients(nB), func(s *stage) { s.Conf.Slots = slots })
		}
	}
}

func TestScenario_diskless_join_leave(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nA)
		s.kill(nD)
		s.dismiss(nD, nA, nB)
		s.kill(nC)
		s.dismiss(nC, nA, nB)
		s.write(nA, 0, 1)
		s.start(nD)
		s.admit(nD, nA, nB)
		s.heal(nD, nA, nB)
		s.kill(nB)
		s.quorate(nA, nD)
		s.write(nA, 1, 1)
		s.admit(nC, nA)
	}, majority, clients(nC, nD))
}

// A new disk takes a generation from its source when its first resync begins, and that generation's ancestors only
// at the end. Meanwhile a node that returns with an older generation must not take it for unrelated.
func TestNewDiskMeetsReturningNode(t *testing.T) {
	for _, sourceDies := range []bool{false, true} {
		play(t, 3, func(s *stage) {
			s.kill(nC)
			s.dismiss(nC, nA, nB)
			s.do(nA, byForce)
			s.are(state.UpToDate, nB)
			s.cut(nB, nA, nC)
			s.write(nA, 0, 1)
			s.secondary(nA)
			s.start(nC)
			for _, n := range []int{nA, nB} {
				s.addPeer(s.Nodes[n], s.Nodes[nC])
				s.do(n, command{Kind: replication.CmdConnect, Peer: nC})
			}
			s.syncs(nA, nC)
			if sourceDies {
				s.kill(nA)
			}
			s.heal(nB, nC)
		}, provisioned(), slowly)
	}
}
