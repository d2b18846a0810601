package sim

import (
	"fmt"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// In these tests one part of a cluster is sick, and stays so while the healthy nodes have to go on (guarantee
// FaultIsolation).

// hangsFor is how long a sick disk or vote hangs.
const hangsFor = 100 * Second

// takesOver promotes a node as soon as it can be, as a promoter would, and returns how long it takes until it has written.
func (s *stage) takesOver(n int) int64 {
	return s.takes(func() {
		for end := s.now + 30*Second; !s.Try(s.Nodes[n], promotion).OK(); s.Run(Second / 20) {
			s.expect(s.now < end, "node %d is not promoted", n)
		}
		s.ends(s.submit(n, replication.OpWrite, 9), 0)
	})
}

func TestHungDiskOfASecondaryCostsFiveSeconds(t *testing.T) {
	for _, layout := range layoutsOfThree {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 1)
			s.vol(nB).disk.stick(hangsFor)
			took := s.timeOf(nA, replication.OpWrite)
			s.expect(took >= 5*Second && took < 6*Second, "the write took %d ms", took/1e6)
			s.expect(s.takes(func() { s.write(nA, 1, 20) }) < Second, "later writes wait too")
			s.Run(hangsFor)
			s.are(state.UpToDate, nB)
			s.expect(s.peer(nA, nB).Disk == state.UpToDate, "the disk has not come back by itself")
		}, majority, volatile, layout)
	}
}

// The Primary dies before it has left the hung disk behind, or afterwards.
func TestHungDiskBlocksNoFailOver(t *testing.T) {
	for _, nodes := range []int{3, 5} {
		for _, after := range []int64{Second / 10, 3 * Second, 20 * Second} {
			play(t, nodes, func(s *stage) {
				s.primary(nA)
				s.write(nA, 0, 1)
				s.vol(nC).disk.stick(hangsFor)
				s.submit(nA, replication.OpWrite, 1)
				s.Run(after)
				s.vanish(nA)
				took := s.takesOver(nB)
				s.expect(took < 7*Second, "with %d disks, %d ms after the hang, the fail-over took %d ms", nodes, after/1e6, took/1e6)
				s.write(nB, 2, 5)
				s.Run(hangsFor)
			}, majority, volatile)
		}
	}
}

func TestSlowDiskStays(t *testing.T) {
	for _, slow := range []int{nA, nB} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 1)
			disk := s.vol(slow).disk
			disk.delay = func(replication.Op) int64 { return 4 * Second }
			s.write(nA, 1, 5)
			disk.delay = nil
			s.never("Connected -> Timeout")
			s.never("disk-hangs")
		}, majority)
	}
}

// The shell of the simulator cannot give a disk up, so these only show when the core asks for that.
func TestPrimaryGivesUpItsHungDiskOnlyBesideAWorkingOne(t *testing.T) {
	for name, c := range map[string]struct {
		nodes   int
		before  func(s *stage)
		givesUp bool
	}{
		"a peer has done the write": {3, func(*stage) {}, true},
		"all disks hang":            {3, func(s *stage) { s.vol(nB).disk.stick(20 * Second); s.vol(nC).disk.stick(20 * Second) }, false},
		"it is the last good disk":  {3, func(s *stage) { s.leave(nB, nA); s.leave(nC, nA); s.write(nA, 0, 1) }, false},
		"quorum needs it":           {2, func(*stage) {}, false},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, c.nodes, func(s *stage) {
				s.primary(nA)
				s.write(nA, 0, 1)
				c.before(s)
				s.vol(nA).disk.stick(20 * Second)
				asked := false
				s.cues["disk-hangs"] = func() { asked = true }
				op := s.submit(nA, replication.OpWrite, 1)
				s.Run(5*Second + Second/2)
				delete(s.cues, "disk-hangs")
				s.expect(asked == c.givesUp, "the shell is asked to give the disk up: %v", asked)
				s.never("Connected -> Timeout")
				s.ends(op, 0)
			}, majority)
		})
	}
}

func TestDiskThatKeepsHangingIsTakenBackLessOften(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		var away []int64
		for range 4 {
			s.write(nA, 0, 1)
			s.vol(nB).disk.stick(6 * Second)
			s.write(nA, 1, 1)
			away = append(away, s.takes(func() {
				s.await("the disk", func() bool { return s.peer(nA, nB).Disk == state.UpToDate })
			})/Second)
		}
		s.expect(slices.IsSorted(away) && away[3] >= 39, "the disk was away for %v s", away)

		s.vol(nB).disk.stick(6 * Second)
		s.write(nA, 2, 1)
		s.cut(nC, nA)
		took := s.takes(func() { s.await("quorum", func() bool { return s.peer(nA, nB).Disk == state.UpToDate }) })
		s.expect(took < 15*Second, "a disk that is needed stays away for %d s", took/Second)
	}, majority)
}

// storedVoters returns the number of voters in the record that a node is storing.
func storedVoters(n *Node) (count int) {
	vote, _ := record.DecodeVote(n.vols[0].vote.writing)
	vote.Record.Voters.Each(func(int) { count++ })
	return count
}

// The Primary drops the second disk from the voters, and the tie-breaker fails at that very moment.
func TestTwoDisksNeedNoTieBreaker(t *testing.T) {
	for _, isOrderly := range []bool{false, true} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprintf("orderly=%v,restarts=%v", isOrderly, restarts), func(t *testing.T) {
				play(t, 3, func(s *stage) {
					s.primary(nA)
					s.write(nA, 0, 1)
					hasFailed := false
					s.delayVote = func(n *Node, stored func()) {
						if n.ID == nC && storedVoters(n) == 2 {
							hasFailed = true
							s.after(0, func() { s.vanish(nC) })
							return
						}
						s.after(1e6, stored)
					}
					if isOrderly {
						s.Try(s.Nodes[nB], command{Kind: replication.CmdDisconnect, Peer: nC})
						s.Try(s.Nodes[nB], command{Kind: replication.CmdDisconnect, Peer: nA})
					}
					s.kill(nB)
					s.Run(20 * Second)
					s.expect(hasFailed, "no voter was dropped")
					s.delayVote = nil
					if restarts {
						s.kill(nA)
						s.start(nA)
					}
					s.start(nB)
					if restarts {
						s.takesOver(nA)
					}
					s.await("quorum", func() bool { return s.hasQuorum(nA) && s.peer(nA, nB).Disk == state.UpToDate })
					s.write(nA, 1, 1)
				}, majority, clients(nC))
			})
		}
	}
}

func TestSecondaryThatCannotStoreItsVoteStepsAside(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.vol(nB).vote.broken = true
		s.write(nA, 0, 1)
		s.cut(nA, nB)
		s.heal(nA, nB)
		s.write(nA, 1, 1)
		s.secondary(nA)
		s.expect(!s.hasQuorum(nB) && !s.Nodes[nB].Core.Status().MayWrite.OK(), "the node offers itself for promotion")
		s.expect(s.takes(func() { s.refuses(nB, promotion) }) < Second, "its attempt keeps the others out")
		s.use(nC, 2, 1)
		s.vol(nB).vote.broken = false
		s.quorate(nA, nB, nC)
		s.use(nB, 3, 1)
	}, majority)
}

func TestPrimaryThatCannotStoreItsVoteGoesOnOrSaysSo(t *testing.T) {
	for name, sicken := range map[string]func(f *voteFile, now int64){
		"fails": func(f *voteFile, _ int64) { f.broken = true },
		"hangs": func(f *voteFile, now int64) { f.stuck = now + hangsFor },
	} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.primary(nA)
				s.write(nA, 0, 1)
				sicken(&s.vol(nA).vote, s.now)
				s.cut(nA, nB)
				s.heal(nA, nB)
				s.write(nA, 1, 1)

				s.Try(s.Nodes[nA], command{Kind: replication.CmdHandOver})
				s.replaceEngine(s.Nodes[nA])
				s.Run(15 * Second)
				s.expect(!s.hasQuorum(nA), "the next daemon can win no term, and says that it has quorum")
				s.kill(nA)
				s.resuming[s.Nodes[nA]] = false
				s.takesOver(nB)
				s.vol(nA).vote.broken, s.vol(nA).vote.stuck = false, 0
			}, majority)
		})
	}
}

// Nobody runs connect here. The old Primary meets the tie-breaker first, which its successor then needs.
func TestReplacedPrimaryJoinsOnceItIsSecondary(t *testing.T) {
	for _, layout := range layoutsOfThree {
		for _, isRebooted := range []bool{false, true} {
			play(t, 3, func(s *stage) {
				s.primary(nA)
				s.write(nA, 0, 1)
				s.cut(nA, nB, nC)
				s.takesOver(nB)
				s.cut(nB, nC)
				s.link(nA, nC).Heal()
				s.Run(30 * Second)
				s.healAll()
				s.await("the successor's quorum", func() bool { return s.hasQuorum(nB) })
				s.write(nB, 1, 1)
				s.Run(60 * Second)
				s.write(nB, 2, 1)
				if isRebooted {
					s.kill(nA)
					s.start(nA)
				} else {
					s.do(nA, deposing)
				}
				s.await("the old Primary's disk", func() bool { return s.peer(nB, nA).Disk == state.UpToDate })
				s.never("-> StandAlone")
			}, majority, layout)
		}
	}
}

// TCP's third repetition ends an outage of a second. It hits all links of the Primary, or only one, under load or not.
func TestShortOutageCostsNoConnection(t *testing.T) {
	const untilRepeated = 1500e6
	for _, layout := range layoutsOfThree {
		for _, peers := range [][]int{{nB}, {nB, nC}} {
			play(t, 3, func(s *stage) {
				s.primary(nA)
				for _, idle := range []int64{0, 5 * Second, 9*Second + Second/2} {
					s.write(nA, 0, 1)
					s.Run(idle)
					s.stallLinks(nA, peers, untilRepeated)
					s.write(nA, 1, 1)
				}
				s.never("NetworkFailure")
			}, majority, layout)
		}
	}
}

func (s *stage) stallLinks(n int, peers []int, lasts int64) {
	for _, peer := range peers {
		for _, which := range []wire.Stream{wire.Data, wire.Control} {
			s.stall(s.Nodes[n], s.Nodes[peer], which, lasts)
			s.stall(s.Nodes[peer], s.Nodes[n], which, lasts)
		}
	}
}

// Quorum could do without either peer, but not without both.
func TestPrimaryKeepsThePeersThatItNeedsTogether(t *testing.T) {
	for _, layout := range layoutsOfThree {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 1)
			s.Nodes[nB].Pause(5 * Second)
			s.Nodes[nC].Pause(5 * Second)
			s.write(nA, 1, 1)
			s.never("NetworkFailure")
		}, majority, layout)
	}
}
