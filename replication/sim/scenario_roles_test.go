package sim

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

func TestScenario_concurrent_promote_demote(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 4)
		r := s.Nodes[nB].Command(promotion)
		s.Run(100e6)
		s.expect(!r.Done && !s.Nodes[nB].Core.Primary(), "the promotion does not wait")
		s.secondary(nA)
		s.await("the promotion", r.OK)
		s.write(nB, 0, 4)
	})
}

func TestScenario_double_promote_diskless(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cut(nB, nA, nC)
		s.use(nC, 0, 2)
		s.use(nC, 2, 2)
		s.gets(nB, 4, func() { s.heal(nB, nC, nA) })
	}, clients(nC))
}

func TestScenario_lost_primary_after_no_writes(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.chain()
		s.primary(nA)
		s.are(state.Outdated, nC, nD)
		s.kill(nA)
		s.are(state.UpToDate, nB, nC, nD)
		s.never("SyncTarget")
	})
}

func TestScenario_migrate(t *testing.T) {
	play(t, 4, func(s *stage) {
		from := nA
		s.primary(from)
		for _, to := range []int{nB, nC, nD, nA} {
			s.write(from, 0, 3)
			s.primary(to)
			s.write(from, 2, 3)
			s.write(to, 4, 3)
			s.secondary(from)
			from = to
		}
		s.write(from, 0, 3)
		s.never("-> Outdated")
		s.never("SyncTarget")
	}, clients(nC, nD), func(s *stage) { s.Conf.Net.TwoPrimaries = true })
}

func TestScenario_outdate(t *testing.T) {
	for _, far := range [][]int{{nC}, {nC, nD, nE}} {
		play(t, 2+len(far), func(s *stage) {
			s.chain()
			s.primary(nA)
			s.are(state.Outdated, far...)
			s.write(nA, 0, 5)
			s.gets(far[len(far)-1], 5, func() { s.secondary(nA) })
		})
	}
}

func TestScenario_outdate_early(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.link(nA, nB).Cut()
		s.do(nA, command{Kind: replication.CmdDisconnect, Peer: nB, Force: true})
		s.write(nA, 0, 3)
		s.secondary(nA)
		s.Run(10e6)
		s.expect(s.vol(nB).Disk() != state.UpToDate || s.vol(nB).gen() == s.vol(nA).gen(), "old data are UpToDate")
	})
}

func TestScenario_outdate_not_all(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.cut(nC, nA)
		s.are(state.Outdated, nA)
		s.write(nC, 0, 3)
		s.gets(nA, 3, func() { s.cut(nC, nB) })
		s.are(state.UpToDate, nB)
	}, clients(nC))
}

func TestScenario_promote_while_connecting(t *testing.T) {
	for _, n := range []int{2, 3} {
		play(t, n, func(s *stage) {
			s.cut(nA, nB)
			s.link(nA, nB).Heal()
			s.until("n0 <- n1 P_STATE", s.link(nA, nB).Cut)
			s.primary(nB)
			s.write(nB, 0, 3)
		})
	}
}

func TestScenario_stress_connect_and_2pc(t *testing.T) {
	for _, n := range []int{2, 5} {
		play(t, n, func(s *stage) {
			for range 20 {
				var all []*Pending
				for _, a := range s.Nodes {
					for _, b := range s.peersOf(a) {
						all = append(all, a.Command(command{Kind: replication.CmdDisconnect, Peer: b.ID}))
					}
				}
				s.await("all have disconnected", func() bool { return !slices.ContainsFunc(all, func(r *Pending) bool { return !r.OK() }) })
				s.endFaults()
			}
			s.never("Timeout")
		})
	}
}

func TestScenario_switch_primaries(t *testing.T) {
	for _, n := range []int{2, 5} {
		play(t, n, func(s *stage) {
			for i := range 10 {
				s.use(i%n, i, 2)
			}
			s.never("disk UpToDate ->")
		})
	}
}

func TestScenario_two_primaries_reject(t *testing.T) {
	for _, policy := range []uuid.Policy{uuid.ASBDisconnect, uuid.ASBRetryConnect} {
		play(t, 3, func(s *stage) {
			s.cut(nA, nB, nC)
			s.primary(nA)
			s.primary(nB)
			s.healAll()
			s.Run(20 * Second)
			for _, n := range []int{nB, nC} {
				s.expect(s.peer(nA, n).Repl == state.Off, "two Primaries are in one cluster")
				s.expect(s.conn(nA, n).State == state.StandAlone == (policy == uuid.ASBDisconnect), "policy %v: %v", policy, s.conn(nA, n).State)
			}
			s.secondary(nA)
		}, func(s *stage) { s.Conf.Net.RRConflict = uint32(policy) })
	}
}

// Under rr-conflict retry-connect a Primary that would be the target of a resync does not join until it is Secondary. In
// the cluster its disk has no generation, so the peer's generation does not stem from the one that is in use. In the
// pair a policy decides a split brain against it.
func TestPrimaryTargetRetriesWithoutJoining(t *testing.T) {
	for _, size := range []int{2, 3} {
		for _, order := range [][2]int{{nA, nB}, {nB, nA}} { // The lower node-id begins the transaction.
			source, target := order[0], order[1]
			play(t, size, func(s *stage) {
				s.policies = true
				s.eachLink(s.Nodes[target], (*link).Cut)
				s.kill(target)
				if size > 2 {
					s.Nodes[target].provision(uuid.JustCreated)
				}
				s.start(target)
				s.use(source, 0, 1)
				s.primary(target)
				s.Run(30 * Second)
				clear(s.Cover)
				s.healAll()
				s.await("repeated handshakes", func() bool { return s.Cover["conn Connecting -> Connected"] > 20 })
				s.never("repl Off ->")
				s.never("disk UpToDate ->")
				s.never("-> StandAlone")
				s.secondary(target)
				s.are(state.UpToDate, source, target)
			}, func(s *stage) {
				net := &s.Conf.Net
				net.RRConflict = uint32(uuid.ASBRetryConnect)
				net.AfterSB0P, net.AfterSB1P = uint32(uuid.ASBDiscardZero), uint32(uuid.ASBViolently)
			})
		}
	}
}

// collide has A and B connect to C at once: A's word to B is held up until B has begun.
func (s *stage) collide() {
	s.link(nA, nB).Cut()
	s.link(nA, nC).Heal()
	s.until("n0 -> n2 P_TWOPC_PREPARE", s.link(nB, nC).Heal)
	s.until("n1 -> n2 P_TWOPC_PREPARE", s.link(nA, nB).Heal)
	s.until("n1 -> n2 P_TWOPC_ABORT", func() {})
}

func TestScenario_twopc_abort_connect(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cut(nC, nA, nB)
		s.Run(3 * Second)
		s.collide()
		s.until("n0 -> n2 P_TWOPC_COMMIT", s.link(nA, nC).Cut)
		s.Run(40 * Second)
		s.use(nB, 0, 1)
	})
}

func TestScenario_twopc_abort_connect2(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cut(nC, nA, nB)
		s.use(nA, 0, 6)
		s.Run(3 * Second)
		s.gets(nC, 6, s.collide)
	})
}

func TestScenario_twopc_conflict_one_initiator(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cues["n0 -> n2 P_TWOPC_COMMIT"] = func() { s.Nodes[nC].deaf = true }
		s.primary(nA)
		r := s.Nodes[nA].Command(demotion)
		s.Run(200e6)
		s.Nodes[nC].listen()
		s.await("the demotion", r.OK)
		s.never("conn Connected ->")
	})
}

func TestScenario_twopc_timeout(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.cut(nA, nB)
		s.link(nA, nB).Heal()
		s.until("n0 -> n1 P_TWOPC_COMMIT", func() { s.Nodes[nB].deaf = true })
		s.Run(6 * Second)
		s.use(nB, 0, 1)
		s.Nodes[nB].listen()
	}, func(s *stage) { s.Conf.Res.TwoPCTimeout = 50 })
}

// A peer hears no request for longer than twopc-timeout, and stays connected. The promotion is tried again.
func TestPromotionOutlastsTwoPCTimeout(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.Nodes[nC].deaf = true
		r := s.Nodes[nA].Command(promotion)
		s.until("n0 -> n1 P_TWOPC_ABORT", func() {})
		s.Nodes[nC].listen()
		s.await("the promotion", r.OK)
		s.never("conn Connected ->")
	}, longPingTimeout, func(s *stage) { s.Conf.Res.TwoPCTimeout = 50 })
}

func TestScenario_uuid_send_receive_race(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nB)
		s.cut(nC, nA, nB)
		s.link(nA, nC).Heal()
		s.until("n0 -> n2 P_UUIDS110", func() { s.Nodes[nC].deaf = true })
		s.write(nB, 0, 2)
		s.Nodes[nC].listen()
		s.are(state.Outdated, nC)
		s.gets(nC, 2, func() { s.secondary(nB) })
	})
}

// Two Primaries that both write lose a third node at the same moment, and get it back.
func TestTwoPrimariesLoseAThird(t *testing.T) {
	for _, diskless := range []setup{clients(), clients(nC), clients(nC, nD)} {
		play(t, 4, func(s *stage) {
			s.primary(nC)
			s.primary(nD)
			both := func(until func() bool) {
				for i := 0; !until(); i++ {
					s.expect(i < 2000, "it does not come about under load")
					one, two := s.submit(nC, replication.OpWrite, i%100), s.submit(nD, replication.OpWrite, 100+i%100)
					s.ends(one, 0)
					s.ends(two, 0)
					s.Run(5e6)
				}
			}
			s.kill(nB)
			end := s.now + Second
			both(func() bool { return s.now > end })
			s.start(nB)
			end = s.now + 3*Second
			both(func() bool { return s.now > end })
			s.secondary(nC)
			s.write(nD, 0, 1)
		}, diskless, func(s *stage) { s.Conf.Net.TwoPrimaries = true })
	}
}

// A pair at level 101 gets a third node while its Primary works, and loses it again.
func TestPairGrowsAndShrinks(t *testing.T) {
	for seed := range uint64(5) {
		conf := DefaultPair()
		conf.Sectors = allBlocks * unit.SectorsPerBit
		s := &stage{Cluster: NewCluster(seed, 3, conf)}
		run(t, s.World, func() {
			pair := s.link(nA, nB)
			level := pair.dialect
			pair.dialect = dialect{Version: 101, Features: wire.Features84}
			s.Apart = map[[2]uint8]bool{{nA, nC}: true, {nB, nC}: true}
			s.begin(false)
			s.write(nA, 0, 5)

			pair.dialect = level
			clear(s.Apart)
			for _, n := range s.Nodes[:nC] {
				s.addPeer(n, s.Nodes[nC])
				s.addPeer(s.Nodes[nC], n)
			}
			s.connectAll(nil)
			s.busy(nA, s.InSync)
			s.endFaults()

			s.kill(nC)
			for _, n := range s.Nodes[:nC] {
				s.delPeer(n, s.Nodes[nC])
			}
			pair.dialect = dialect{Version: 101, Features: wire.Features84}
			s.cut(nA, nB)
			s.write(nA, 0, 5)
			s.gets(nB, 5, func() { s.heal(nA, nB) })
			s.CheckSettled()
		})
	}
}

// What is written while a peer is not configured it gets when it is again.
func TestWritesWithoutPeer(t *testing.T) {
	for _, n := range []int{2, 3} {
		play(t, n, func(s *stage) {
			s.primary(nA)
			s.delPeer(s.Nodes[nA], s.Nodes[nB])
			s.write(nA, 0, 5)
			s.addPeer(s.Nodes[nA], s.Nodes[nB])
			s.gets(nB, 5, s.endFaults)
		})
	}
}

// Two Primaries write to the same blocks at the same time, which third nodes get in any order.
func TestConflictsBesideThirdNodes(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nA)
		s.primary(nB)
		for b := range 200 {
			s.submit(nA, replication.OpWrite, b)
			s.Run(s.rng.Between(0, 500e3))
			s.submit(nB, replication.OpWrite, b)
			s.await("both are answered", s.Quiet)
		}
	}, func(s *stage) { s.Conf.Net.TwoPrimaries = true })
}

// Nobody is fit to be promoted while the Primary's engine is exchanged, unless that takes too long.
func TestClusterAwaitsUpgrade(t *testing.T) {
	play(t, 3, func(s *stage) {
		leave := func() {
			s.write(nA, 0, 1)
			s.do(nA, command{Kind: replication.CmdHandOver})
			s.Run(10e6)
			s.Nodes[nA].KillEngine()
			s.Run(5 * Second)
			s.expect(s.vol(nB).Disk() == state.Consistent && s.vol(nC).Disk() == state.Consistent, "the Primary is not waited for")
		}
		s.primary(nA)
		leave()
		s.start(nA)
		s.Nodes[nA].Reissue()
		s.heal(nA, nB, nC)
		s.primary(nA)
		s.expect(s.within(Second, s.InSync), "it is still waited for")
		leave()
		s.Nodes[nA].exposed = nil
		s.use(nB, 1, 1)
	}, majority)
}

// One of two Primaries gets a new engine while the other one writes.
func TestUpgradeOfSecondPrimary(t *testing.T) {
	for n := 2; n <= 3; n++ {
		play(t, n, func(s *stage) {
			s.primary(nA)
			s.primary(nB)
			s.write(nA, 0, 1)
			s.do(nA, command{Kind: replication.CmdHandOver})
			s.Nodes[nA].KillEngine()
			s.write(nB, 1, 2)
			s.start(nA)
			s.Nodes[nA].Reissue()
			s.await("it is back", func() bool { return s.Joined(s.Nodes[nA]) })
			s.primary(nA)
			s.ends(s.submit(nA, replication.OpRead, 1), 0)
			s.write(nA, 3, 1)
		}, func(s *stage) { s.Conf.Net.TwoPrimaries = true })
	}
}
