package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// These tests are of resources whose options name no quorum: replication/quorum_pair_rule.go and quorum_default.go in the core.

func noOptions(s *stage) { s.Conf.Res.Quorum = replication.QuorumOpts{IsDefault: true, Suspend: true} }

func fencedBy(policy replication.Fencing) setup {
	return func(s *stage) { s.Conf.Net.Fencing = policy }
}

// shutDown takes a node down in order.
func (s *stage) shutDown(n int) {
	s.secondary(n)
	for _, o := range s.peersOf(s.Nodes[n]) {
		s.do(n, command{Kind: replication.CmdDisconnect, Peer: o.ID})
	}
	s.do(n, detaching)
	s.kill(n)
	s.Run(Second)
}

// isNotUsable checks that neither a command nor an open promotes a node, and that it serves no reader.
func (s *stage) isNotUsable(n int) {
	s.refuses(n, promotion)
	s.refuses(n, command{Kind: replication.CmdPrimary, Auto: true})
	s.refuses(n, command{Kind: replication.CmdBeginReading})
}

func (s *stage) hasPromise(want replication.Promise, ids ...int) {
	s.Run(5 * Second)
	for _, n := range ids {
		d, _ := s.vol(n).status()
		s.expect(d.Promise == want, "node %d has the promise %v, want %v", n, d.Promise, want)
	}
}

func TestPair_OldDataAreNotPromoted(t *testing.T) {
	for name, leave := range map[string]func(*stage, int){"in order": (*stage).shutDown, "by a crash": (*stage).kill} {
		t.Run(name, func(t *testing.T) {
			play(t, 2, func(s *stage) {
				s.primary(nA)
				leave(s, nB)
				s.write(nA, 0, 1)
				s.shutDown(nA)
				s.start(nB)
				s.isNotUsable(nB)
				s.kill(nB)
				s.start(nA)
				s.use(nA, 1, 1)
			}, noOptions)
		})
	}
}

func TestPair_CutLinkLeavesOneWriter(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.cut(nA, nB)
		s.isNotUsable(nB)
		s.write(nA, 0, 1)
		s.secondary(nA)
		s.use(nA, 1, 1)
	}, noOptions)
	play(t, 2, func(s *stage) {
		s.cut(nA, nB)
		s.isNotUsable(nA)
		s.isNotUsable(nB)
	}, noOptions)
}

// The administrator may have forced the peer while the Primary was off.
func TestPair_CrashedPrimaryWaitsForItsPeer(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.kill(nA)
		s.refusesWith(nB, "cannot know")
		s.do(nB, byForce)
		s.write(nB, 1, 1)
		s.shutDown(nB)
		s.start(nA)
		s.isNotUsable(nA)
	}, noOptions)
}

func TestPair_PlannedRebootsNeedNoForce(t *testing.T) {
	play(t, 2, func(s *stage) {
		for _, n := range [][2]int{{nA, nB}, {nB, nA}} {
			leaves, stays := n[0], n[1]
			s.primary(leaves)
			s.shutDown(leaves)
			s.shutDown(stays)
			s.start(stays)
			s.use(stays, 0, 1)
			s.start(leaves)
			s.use(leaves, 1, 1) // The promotion waits for the connection.
			s.await("equal disks", s.InSync)
		}
	}, noOptions)
}

// A peer without a disk is no proof that our disk is the newest.
func TestPair_DetachedDiskMayBeNewer(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.kill(nB)
		s.write(nA, 0, 1)
		s.shutDown(nA)
		s.start(nA)
		s.do(nA, detaching)
		s.start(nB)
		s.heal(nA, nB)
		s.isNotUsable(nB)
		s.refuses(nA, promotion)
	}, noOptions)
}

func TestPair_SwitchOverAfterADiskIsLost(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.do(nA, detaching)
		s.write(nA, 0, 1)
		s.secondary(nA)
		s.use(nB, 1, 1)
		s.use(nA, 2, 1)
	}, noOptions)
}

func TestPair_FenceHandlerDecides(t *testing.T) {
	for _, policy := range []replication.Fencing{replication.FPResource, replication.FPStonith} {
		for _, quorum := range []setup{noOptions, func(*stage) {}} {
			play(t, 2, func(s *stage) {
				s.primary(nA)
				s.write(nA, 0, 1)
				s.kill(nA)
				s.Run(Second)
				s.Nodes[nB].Fence = func() int32 { return 1 }
				s.refusesWith(nB, "has not fenced")
				s.Nodes[nB].Fence = func() int32 { return 7 }
				s.do(nB, command{Kind: replication.CmdPrimary, Auto: true})
				s.write(nB, 1, 1)
			}, quorum, fencedBy(policy))
		}
	}
}

func TestPair_ForceDoesNotWaitForAHandler(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.kill(nA)
		s.Run(Second)
		s.do(nB, byForce)
		s.write(nB, 0, 1)
	}, noOptions, fencedBy(replication.FPStonith))
}

func TestPair_QuorumOffKeepsDRBDsBehaviour(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.kill(nA)
		s.use(nB, 0, 1)
	})
}

func TestForceGivesAPrimaryQuorum(t *testing.T) {
	for size, quorum := range map[int]setup{2: suspending, 3: noOptions} {
		play(t, size, func(s *stage) {
			s.primary(nA)
			for n := nB; n < size; n++ {
				s.kill(n)
			}
			waiting := s.hangs(nA)
			s.do(nA, byForce)
			s.ends(waiting, 0)
			s.write(nA, 1, 1)
		}, quorum)
	}
}

func TestForceIsRefusedOnAReplacedPrimary(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.cut(nA, nB, nC)
		s.use(nB, 0, 1)
		s.link(nA, nC).Heal()
		s.Run(30 * Second)
		s.refuses(nA, byForce)
		s.do(nA, deposing)
	}, noOptions)
}

func TestDefaultQuorum_ThreeNodesHaveThePromise(t *testing.T) {
	for _, third := range []setup{clients(), clients(nC)} {
		play(t, 3, func(s *stage) {
			s.hasPromise(replication.PromiseRecord, nA, nB, nC)
			s.primary(nA)
			s.cut(nA, nB, nC)
			s.hangs(nA)
			s.use(nB, 0, 1)
			s.do(nA, deposing)
		}, noOptions, third)
	}
}

func TestDefaultQuorum_StopsNoPrimaryWithoutARecord(t *testing.T) {
	besideKernels := func(s *stage) {
		s.prepare = func() {
			for _, l := range s.links {
				l.Release = 0
			}
		}
	}
	for _, obstacle := range []setup{async, besideKernels} {
		play(t, 3, func(s *stage) {
			s.hasPromise(replication.PromiseNone, nA, nB, nC)
			d, _ := s.vol(nA).status()
			s.expect(d.NoRecord != "", "no reason is given for the lack of a record")
			s.primary(nA)
			s.cut(nA, nB, nC)
			s.write(nA, 0, 1)
			s.isNotUsable(nB)
		}, noOptions, obstacle)
	}
}

// The default arrives with an upgrade, while most nodes are away.
func TestDefaultQuorum_WaitsForAllNodes(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nA)
		for _, n := range []int{nB, nC, nD} {
			s.kill(n)
		}
		noOptions(s)
		s.do(nA, command{Kind: replication.CmdResOpts, Res: &s.Conf.Res})
		s.write(nA, 0, 1)
		s.shutDown(nA)
		s.start(nA)
		s.primary(nA)
		s.write(nA, 1, 1)
		s.restartAll()
		s.are(state.UpToDate, nB)
		s.hasPromise(replication.PromiseRecord, nA, nB, nC, nD)
	}, clients(nC, nD))
}

func TestDefaultQuorum_EndOfTheRecordReleasesNoOldPrimary(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.kill(nC)
		s.cut(nA, nB)
		waiting := s.hangs(nA)
		s.do(nB, byForce)
		s.write(nB, 1, 1)
		s.link(nA, nB).Heal()
		s.Run(60 * Second)
		s.expect(!waiting.Done, "the old Primary has answered a write")
		s.do(nA, deposing)
	}, noOptions)
}

func TestDefaultQuorum_TwoRemainingNodesAreAPair(t *testing.T) {
	playWithoutRecovery(t, 3, func(s *stage) {
		s.primary(nA)
		s.shutDown(nC)
		for _, n := range []int{nA, nB} {
			s.do(n, command{Kind: replication.CmdDisconnect, Peer: nC})
			s.do(n, command{Kind: replication.CmdDelPeer, Peer: nC})
		}
		s.hasPromise(replication.PromiseNone, nA, nB)
		s.cut(nA, nB)
		s.write(nA, 0, 1)
		s.isNotUsable(nB)
	}, noOptions, clients(nC))
}

func TestRunsWithoutOptions(t *testing.T) {
	promotions := Coverage{}
	for seed := uint64(1); seed <= 10; seed++ {
		l := RunWithoutOptions(Options{Seed: seed})
		if l.Fail != nil {
			t.Errorf("go run ./scripts/sim -defaults -seed %d: %s", seed, l.Fail.What)
		}
		for _, what := range []string{"careless promotion: true", "careless promotion: false"} {
			promotions[what] += l.Cover[what]
		}
	}
	for what, n := range promotions {
		if n == 0 {
			t.Errorf("never hit: %s", what)
		}
	}
}
