package sim

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

func TestScenario_consistent_snapshots(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.vol(nB).disk.stick(Second)
		for b := range 8 {
			s.submit(nA, replication.OpWrite, b)
		}
		s.Run(100e6)
		s.do(nA, command{Kind: replication.CmdSuspendIO})
		s.expect(slices.Equal(s.vol(nA).disk.now.data, s.vol(nB).disk.now.data), "snapshots would differ")
		s.do(nA, command{Kind: replication.CmdResumeIO})
	})
}

func TestScenario_fencing(t *testing.T) {
	for _, n := range []int{2, 5} {
		for _, policy := range []replication.Fencing{replication.FPResource, replication.FPStonith} {
			for exit, want := range map[int32]state.Disk{1: state.DUnknown, 3: state.Inconsistent, 4: state.Outdated, 5: state.Outdated, 7: state.Outdated} {
				play(t, n, func(s *stage) {
					s.Nodes[nA].Fence = func() int32 { return exit }
					s.primary(nA)
					s.leave(nA, nB)
					s.are(state.Outdated, nB)
					s.never("handler fence-peer")
					s.endFaults()
					s.cut(nA, nB)
					s.expect(s.peer(nA, nB).Disk == want, "exit %d: the peer is %v", exit, s.peer(nA, nB).Disk)
					if policy == replication.FPStonith && want == state.DUnknown {
						s.hangs(nA)
					} else {
						s.write(nA, 0, 1)
					}
				}, func(s *stage) { s.Conf.Net.Fencing = policy })
			}
		}
	}
}

func TestScenario_process_wakeup(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.vol(nA).disk.stick(5 * Second)
		first := s.submit(nA, replication.OpWrite, 0)
		s.Nodes[nA].Command(command{Kind: replication.CmdSuspendIO})
		second := s.submit(nA, replication.OpWrite, 1)
		s.Run(Second)
		s.do(nA, command{Kind: replication.CmdResumeIO})
		s.ends(first, 0)
		s.ends(second, 0)
	})
}

func TestScenario_quorate_data_divergence(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.do(nB, detaching)
		s.write(nC, 0, 2)
		s.do(nA, command{Kind: replication.CmdDetach, Force: true})
		s.vol(nB).Attach(s.Conf.Disk)
		s.Run(Second)
		s.cantWrite(nC)
		s.endFaults()
		s.write(nC, 1, 1)
	}, majority, clients(nC))
}

func TestScenario_quorum(t *testing.T) {
	for _, others := range [][]int{{nB, nC}, {nB, nC, nD, nE}} {
		play(t, 1+len(others), func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 1)
			s.cut(nA, others...)
			s.quorate(others...)
			s.cantWrite(nA)
			s.expect(s.Cover["handler quorum-lost"] == 1, "the handler ran %d times", s.Cover["handler quorum-lost"])
			s.endFaults()
			s.leave(nA, others...)
			s.write(nA, 1, 1)
			s.refuses(nB, promotion)
		}, majority)
	}
}

func TestScenario_quorum_degraded_join(t *testing.T) {
	for _, order := range [][]int{{nB, nC, nD}, {nD, nC, nB}} {
		play(t, 4, func(s *stage) {
			for _, n := range order {
				s.kill(n)
			}
			s.quorate()
			s.start(order[0])
			s.quorate()
			s.refuses(nA, promotion)
			s.start(order[1])
			s.quorate(nA, order[0], order[1])
			s.use(nA, 0, 1)
		}, majority)
	}
}

func TestScenario_quorum_failover_reconnect(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.isolate(s.Nodes[nA])
		s.cantWrite(nA)
		s.secondary(nA)
		s.primary(nB)
		s.write(nB, 1, 2)
		s.heal(nA, nC)
		s.are(state.Outdated, nA)
	}, majority)
}

func TestScenario_quorum_far_away_and_down(t *testing.T) {
	for _, order := range [][]int{{nB, nC}, {nC, nB}} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			for _, n := range order {
				s.leave(n, nA)
				s.are(state.Outdated, n)
				s.do(nA, command{Kind: replication.CmdDisconnect, Peer: uint8(n)})
				s.do(nA, command{Kind: replication.CmdDelPeer, Peer: uint8(n)})
				s.write(nA, n, 1)
			}
			s.secondary(nA)
			s.Run(Second)
			s.kill(nA)
			s.are(state.Outdated, nB, nC)
			s.await("the two Outdated disks are equal", func() bool { return s.vol(nB).gen() == s.vol(nC).gen() && s.vol(order[0]).Disk() == state.Outdated })
			had := s.written(order[0])
			s.start(nA)
			s.connectAll(nil)
			s.are(state.UpToDate, nB, nC)
			s.expect(s.written(order[0])-had <= 2, "it got more than the two blocks that it has missed")
		}, majority)
	}
}

func TestScenario_quorum_isolate_primary(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		gen, begin := s.vol(nA).gen(), s.now
		s.isolate(s.Nodes[nA])
		op := s.submit(nA, replication.OpWrite, 1)
		s.primary(nB)
		s.expect(s.now-begin < 1500e6, "the promotion took %d ms", (s.now-begin)/1e6)
		s.ends(op, errIO)
		s.expect(s.vol(nA).gen() == gen, "a generation was begun without quorum")
		s.secondary(nA)
	}, majority, chosenTimeouts) // With default timeouts a peer may be silent for 1.5 s.
}

func TestScenario_quorum_lost_uuid(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.Run(Second) // The promotion's generation is complete, so the next one is that of the write.
		s.cut(nA, nC)
		s.cues["n0 uuid v0"] = s.link(nA, nB).Cut
		op := s.hangs(nA)
		s.primary(nB)
		s.write(nB, 1, 1)
		s.do(nA, deposing)
		s.ends(op, errIO)
		s.gets(nA, 1, func() { s.heal(nA, nB) })
	}, suspending, func(s *stage) { s.Conf.Net.AfterSB1P = uint32(uuid.ASBDiscardSecond) })
}

func TestScenario_quorum_multi_volume(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.cut(nC, nA, nB)
		s.write(nA, 0, 1)
		s.Nodes[nB].vols[1].disk.WriteErrors = 1
		s.Nodes[nA].vols[1].Submit(replication.OpWrite, 0, 8, false, nil)
		s.Run(Second)
		s.cantWrite(nA)
		s.Nodes[nB].vols[1].disk.WriteErrors = 0
	}, majority, twoVolumes, func(s *stage) { s.Conf.Res.Quorum.Redundancy = 2 })
}

// failOver has a node take over from a Primary that is cut off while it writes, and gives way when it is back.
func (s *stage) failOver(to int) {
	s.primary(nA)
	s.write(nA, 0, 2)
	s.isolate(s.Nodes[nA])
	op := s.hangs(nA)
	s.primary(to)
	s.write(to, 1, 2)
	s.healAll()
	s.until("n0 outrun", func() {})
	s.do(nA, deposing)
	s.ends(op, errIO)
	s.await("it is synchronised without a further command", s.InSync)
}

func forceSecondary(s *stage) { s.Conf.Res.ForceSecondary = true }

func TestScenario_quorum_suspend_failover_busy(t *testing.T) {
	play(t, 3, func(s *stage) { s.failOver(nB) }, suspending, forceSecondary)
}

func TestScenario_quorum_suspend_failover_dless(t *testing.T) {
	play(t, 3, func(s *stage) { s.failOver(nC) }, suspending, forceSecondary, clients(nC))
}

func TestScenario_quorum_suspend_timeout(t *testing.T) {
	for _, back := range []int{nC, nD} {
		play(t, 4, func(s *stage) {
			s.primary(nA)
			s.cut(nD, nA, nB, nC)
			s.write(nA, 0, 1)
			s.link(nA, nC).Cut()
			op := s.hangs(nA)
			s.heal(nA, back)
			s.ends(op, 0)
		}, suspending)
	}
}

func TestScenario_quorum_suspended_cancel(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.isolate(s.Nodes[nA])
		op, opts := s.hangs(nA), s.Conf.Res
		opts.Quorum.Suspend = false
		s.do(nA, command{Kind: replication.CmdResOpts, Res: &opts})
		s.ends(op, errIO)
	}, suspending)
}

func TestScenario_quorum_tiebreaker(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.cut(nB, nA, nC)
		s.quorate(nA, nC)
		s.write(nA, 0, 2)
		s.gets(nB, 2, s.endFaults)

		s.cut(nA, nB)
		s.write(nA, 0, 3)
		s.refuses(nB, promotion)
		s.gets(nB, 3, s.endFaults)

		s.cut(nA, nB, nC)
		s.quorate(nB, nC)
		s.secondary(nA)
		s.use(nB, 0, 4)
		s.gets(nA, 4, s.endFaults)
	}, majority, clients(nC))
}

func TestScenario_quorum_tiebreaker_flag(t *testing.T) {
	play(t, 4, func(s *stage) {
		conf := s.Conf.PeerDev
		conf.Client, conf.NoTiebreaker = true, true
		for _, n := range []int{nA, nB, nC} {
			s.do(n, command{Kind: replication.CmdPeerDeviceOpts, Peer: nD, PeerDev: &conf})
		}
		s.cut(nA, nD)
		s.cut(nC, nB, nD)
		s.cut(nA, nB)
		s.quorate(nA, nC)
	}, majority, clients(nC, nD))
}

func TestScenario_suspend_io(t *testing.T) {
	for _, n := range []int{2, 3} {
		play(t, n, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 1)
			s.Run(Second)
			gen := s.vol(nA).gen()
			s.cut(nA, nB)
			op := s.hangs(nA)
			s.heal(nA, nB)
			s.ends(op, 0)
			s.expect(s.vol(nA).gen() == gen, "a generation was begun")
		}, func(s *stage) { s.Conf.Net.Fencing = replication.FPStonith })
	}
}

func TestScenario_suspend_resume_io(t *testing.T) {
	for _, diskless := range []setup{clients(), clients(nC)} {
		for _, back := range [][]int{{nA, nB}, {nB, nA}} {
			play(t, 3, func(s *stage) {
				s.primary(nC)
				s.write(nC, 0, 1)
				s.link(nC, nB).Cut()
				s.cues["n0 <- n2 P_DATA"] = s.link(nC, nA).Cut
				op := s.hangs(nC)
				s.heal(nC, back...)
				s.ends(op, 0)
			}, suspending, diskless)
		}
	}
}

// Who went on without a node knows that it has no quorum, and does not need the tie-breaker any more.
func TestScenario_quorum_check_quorumless(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.cut(nB, nA, nC)
		s.quorate(nA, nC)
		s.cut(nC, nA)
		s.heal(nB, nC)
		s.quorate(nA)
		s.write(nA, 0, 1)
		s.endFaults()
		s.cut(nA, nB, nC)
		s.quorate(nB, nC)
	}, majority, clients(nC))
	play(t, 3, func(s *stage) { // two that are away may have it together
		s.primary(nA)
		s.cut(nC, nA, nB)
		s.leave(nA, nB)
		s.quorate()
	}, majority)
}

func TestQuorumOfTwo(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.Conf.Res.Quorum.Nodes = replication.QuorumMajority
		s.do(nA, command{Kind: replication.CmdResOpts, Res: &s.Conf.Res})
		s.do(nB, command{Kind: replication.CmdResOpts, Res: &s.Conf.Res})
		s.write(nA, 1, 1)
		s.cut(nA, nB)
		s.quorate()
		s.cantWrite(nA)
		s.refuses(nB, promotion)
		s.endFaults()
		s.leave(nB, nA)
		s.quorate(nA)
		s.write(nA, 2, 1)
	})
}

// A tie-breaker that once had a disk is removed from the last disk. It must not count as a disk that is away.
func TestRemovedClientIsNoAbsentDisk(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.do(nC, command{Kind: replication.CmdDetach, Client: true})
		s.reconfigure(nC)
		s.Run(Second)
		s.leave(nB, nA, nC)
		s.leave(nC, nA)
		s.expect(s.delPeer(s.Nodes[nA], s.Nodes[nC]), "the peer stays")
		s.do(nA, command{Kind: replication.CmdResOpts, Res: &s.Conf.Res}) // The votes are counted again.
		s.write(nA, 0, 1)
		s.admit(nC, nA)
		s.never("handler quorum-lost")
	}, majority)
}

// One of four disks is lost. Another one leaves the Primary in order, which has said that it can spare that disk,
// and stays connected to the third for a while.
func TestSparedDiskIsStillReachedByAThirdNode(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.cut(nD, nA, nB, nC)
		s.write(nA, 0, 1)
		s.Run(Second)
		s.expect(s.peer(nB, nA).SparesUs, "the Primary needs three of four disks, although the fourth is without quorum")
		s.leave(nB, nA)
		s.write(nA, 1, 1)
		s.leave(nB, nC)
		s.write(nA, 2, 1)
	}, majority)
}

// A client that reaches two of three disks needs both, although each of them has quorum until the other leaves.
func TestClientNeedsTheLastTwoDisks(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nD)
		s.write(nD, 0, 1)
		s.expect(s.peer(nC, nD).SparesUs, "the client needs one of three disks")
		s.cut(nA, nB, nC, nD)
		s.write(nD, 0, 1)
		s.Run(Second)
		s.expect(s.peer(nC, nD).NeedsUs, "the client says that it can do with one disk")
	}, majority, clients(nD))
}
