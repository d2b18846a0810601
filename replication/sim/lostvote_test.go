package sim

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// These tests are of a node that has lost its vote: see "A lost vote" in docs/internals/protocol.md.

// restartsWithVote restarts a node, which finds the given bytes in the place of its vote.
func (s *stage) restartsWithVote(n int, data []byte) {
	s.kill(n)
	s.vol(n).vote.data, s.Nodes[n].wasSetBack = data, true
	s.start(n)
}

// A node that has lost its vote gives no quorum to a disk that lacks a write.
func TestRecord_LostVote(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.cut(nA, nB)
		s.kill(nB)
		s.write(nA, 0, 1)
		s.kill(nA)
		s.kill(nC)
		s.vol(nC).vote.data = []byte("torn")
		s.start(nB)
		s.cues["the stored vote is ignored"] = func() {}
		s.start(nC)
		s.quorate()
		s.refuses(nB, promotion)
	}, majority, clients(nC))
}

// A disk that lacks a write and has lost its vote is not promoted, neither alone nor beside the tie-breaker.
func TestRecord_OldDiskLosesItsVote(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.cut(nB, nA, nC)
		s.write(nA, 0, 1)
		s.kill(nA)
		s.restartsWithVote(nB, nil)
		s.promises(replication.PromiseDRBD, nB)
		s.refuses(nB, promotion)
		s.heal(nB, nC)
		s.promises(replication.PromiseRecord, nB)
		s.refuses(nB, promotion)
	}, majority, clients(nC))
}

// diskLosesItsVoteWithoutTheTieBreaker leaves both disks connected, with only the vote of A.
func (s *stage) diskLosesItsVoteWithoutTheTieBreaker(isPrimary bool) {
	s.use(nA, 0, 1)
	if isPrimary {
		s.primary(nA)
	}
	s.cut(nC, nA, nB)
	s.restartsWithVote(nB, nil)
	s.heal(nA, nB)
	s.Run(30 * Second)
}

// A voter that is merely away has not lost its vote. The record stays, and works again when that voter is back.
func TestRecord_AbsentVoteIsNotLost(t *testing.T) {
	for _, isPrimary := range []bool{false, true} {
		play(t, 3, func(s *stage) {
			s.diskLosesItsVoteWithoutTheTieBreaker(isPrimary)
			s.promises(replication.PromiseRecord, nA, nB)
			s.quorate()
			s.refuses(nB, promotion)
			s.heal(nC, nA, nB)
			s.quorate(nA, nB, nC)
			s.use(nA, 1, 1)
		}, majority, clients(nC))
	}
}

// If the absent voter is gone for good, the administrator takes it out of the configuration, and runs forget-peer.
func TestRecord_ForgottenVoterCountsAsLost(t *testing.T) {
	for _, isPrimary := range []bool{false, true} {
		play(t, 3, func(s *stage) {
			s.diskLosesItsVoteWithoutTheTieBreaker(isPrimary)
			for _, n := range s.Nodes[:2] {
				s.expect(s.delPeer(n, s.Nodes[nC]), "node %d has not removed the tie-breaker", n.ID)
			}
			s.quorate()
			if !isPrimary {
				s.refusesWith(nB, "run 'forget-peer'")
			}
			s.do(nA, command{Kind: replication.CmdForgetPeer, Peer: nC})
			s.quorate(nA, nB)
			s.use(nA, 1, 1)
			s.promises(replication.PromiseRecord, nA, nB)
			for _, n := range s.Nodes[:2] {
				s.addPeer(n, s.Nodes[nC])
			}
		}, majority, clients(nC))
	}
}

// The meta data still name a tie-breaker that once had a disk. Its vote counts as lost when it has been forgotten.
func TestRecord_ForgottenFormerDiskCountsAsLost(t *testing.T) {
	for _, isPrimary := range []bool{false, true} {
		play(t, 3, func(s *stage) {
			s.use(nA, 0, 1)
			s.do(nC, command{Kind: replication.CmdDetach, Client: true})
			s.clients |= 1 << nC
			conf := s.Conf.PeerDev
			conf.Client = true
			for _, n := range []int{nA, nB} {
				s.do(n, command{Kind: replication.CmdPeerDeviceOpts, Peer: nC, PeerDev: &conf})
			}
			s.diskLosesItsVoteWithoutTheTieBreaker(isPrimary)
			s.quorate()
			s.dismiss(nC, nA, nB)
			s.quorate(nA, nB)
			s.use(nA, 1, 1)
			s.promises(replication.PromiseRecord, nA, nB)
			for _, n := range s.Nodes[:2] {
				s.addPeer(n, s.Nodes[nC])
			}
		}, majority)
	}
}

// lastDiskLosesItsVote has A leave both peers in order, so that their disks are Outdated. A then loses its vote, is
// promoted alone, and writes. A drops the other voters as it leaves. It cannot do so if it has lost quorum because
// it fails to store its vote.
func (s *stage) lastDiskLosesItsVote(dropsVoters bool) {
	s.primary(nA)
	s.write(nA, 0, 1)
	s.leave(nA, nB)
	if !dropsVoters {
		s.vol(nA).vote.broken = true
		s.cantWrite(nA)
	}
	s.leave(nA, nC)
	s.cut(nA, nB, nC)
	s.secondary(nA)
	s.vol(nA).vote.broken = false
	s.restartsWithVote(nA, nil)
	s.promises(replication.PromiseDRBD, nA)
	s.primary(nA)
	s.write(nA, 1, 1)

	// The other two still have the record, and are most of the nodes. They must not go on too.
	s.promises(replication.PromiseRecord, nB, nC)
	s.are(state.Outdated, nB, nC)
	s.refuses(nB, promotion)
	s.refuses(nC, promotion)
}

// The last disk goes on without its vote. Its writes reach the others, and the cluster has a record afterwards. If it
// was the only voter, nobody can tell that it still has the disk that it had, so an administrator has to say so.
func TestRecord_LastDiskLosesItsVote(t *testing.T) {
	for name, c := range map[string]struct{ dropsVoters, isDemoted bool }{
		"the only voter stays Primary":      {true, false},
		"the only voter is demoted":         {true, true},
		"one of three voters stays Primary": {false, false},
		"one of three voters is demoted":    {false, true},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.lastDiskLosesItsVote(c.dropsVoters)
				if c.isDemoted {
					s.secondary(nA)
				}
				s.keepsRecordDuring(s.endFaults)
				if c.dropsVoters {
					s.quorate()
					s.cues["the record has ended: primary --force"] = func() {}
					s.do(nA, byForce)
				}
				s.promises(replication.PromiseRecord, nA, nB, nC)
				s.secondary(nA)
				s.kill(nA)
				s.Run(5 * Second)
				s.use(nB, 2, 1)
			}, majority)
		})
	}
}

// The record still names a client as Primary when the last disk loses its vote, is promoted and writes. That
// client must not go on with data that another node has changed.
func TestRecord_LastDiskLosesItsVoteBesideAClient(t *testing.T) {
	for name, isDemoted := range map[string]bool{"it stays Primary": false, "it is demoted": true} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.primary(nC)
				s.write(nC, 0, 1)
				s.leave(nB, nC, nA)
				s.write(nC, 1, 1)
				s.cut(nA, nB, nC)
				s.restartsWithVote(nA, nil)
				s.primary(nA)
				s.write(nA, 2, 1)
				if isDemoted {
					s.secondary(nA)
				}
				held := s.hangs(nC)
				s.link(nA, nC).Heal()
				s.Run(30 * Second)
				s.expect(!held.Done, "the client has answered a write after another node had written")
				s.do(nC, command{Kind: replication.CmdSecondary, Force: true})
				s.ends(held, errIO)
				s.never("record 2 -> ")
				s.do(nA, deposing)
			}, suspending, clients(nC))
		})
	}
}

// onlyVoterForgetsItsPromotion cuts the Primary A off. The tie-breaker C leaves B in order, which makes B the only
// voter. B is promoted, writes and loses its vote, so no record says that A was replaced.
func (s *stage) onlyVoterForgetsItsPromotion() {
	s.primary(nA)
	s.write(nA, 0, 1)
	s.cut(nA, nB, nC)
	s.Run(5 * Second)
	s.do(nC, command{Kind: replication.CmdDisconnect, Peer: nB, Stays: true})
	s.Run(Second)
	s.primary(nB)
	s.write(nB, 1, 1)
	s.restartsWithVote(nB, nil)
	s.heal(nA, nC)
	s.Run(10 * Second)
	s.expect(!s.Nodes[nA].saysReplaced(), "the tie-breaker knows of the promotion")
}

// The old Primary serves no request. After its demotion, the refusal names the node that has to be forced.
func TestRecord_OnlyVoterForgetsItsPromotion(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.onlyVoterForgetsItsPromotion()
		s.cantWrite(nA)
		s.heal(nB, nC)
		s.link(nA, nB).Heal()
		s.Run(30 * Second)
		s.cantWrite(nA)
		s.ends(s.submit(nA, replication.OpRead, 1), errIO)
		s.secondary(nA)
		s.heal(nA, nB)
		s.refusesWith(nA, "that is node-id 1 at present")
		s.do(nB, byForce)
		s.endFaults()
		s.secondary(nB)
		s.promises(replication.PromiseRecord, nA, nB, nC)
		s.primary(nA)
		s.ends(s.submit(nA, replication.OpRead, 1), 0)
	}, majority, clients(nC))
}

// Under force-secondary a suspended Primary gives way to its successor's data, although no record tells it to.
func TestRecord_PrimaryGivesWayToAForgottenPromotion(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.onlyVoterForgetsItsPromotion()
		held := s.hangs(nA)
		s.heal(nB, nC)
		s.link(nA, nB).Heal()
		s.until("n0 outrun", func() {})
		s.do(nA, deposing) // The daemon does this when its core says "outrun".
		s.ends(held, errIO)
		s.Run(30 * Second)
		s.do(nB, byForce)
		s.are(state.UpToDate, nA, nB)
		s.ends(s.submit(nB, replication.OpRead, 1), 0)
	}, suspending, forceSecondary, clients(nC))
}

// The operator of a run demotes a Primary that cannot know of its replacement.
func TestRunWithAForgottenPromotion(t *testing.T) {
	if l := RunCluster(Options{Seed: 75198129, Skewed: true, Stalls: true, Lossy: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// Most voters cannot store their votes, so they could not store the end of the record either. If A went on without
// the record, they would have it back after a restart, and would promote B without A's last write.
func TestRecord_UnstoredVotesAreNotLost(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.use(nA, 0, 1)
		s.Run(Second)
		s.vol(nB).vote.broken, s.vol(nC).vote.broken = true, true
		stored := [][]byte{s.vol(nB).vote.data, s.vol(nC).vote.data}
		s.Try(s.Nodes[nA], promotion)
		s.Run(5 * Second)
		r := s.Try(s.Nodes[nA], promotion)
		if r.OK() {
			s.cut(nB, nA, nC)
			s.write(nA, 1, 1)
		}
		s.kill(nA)
		for i, n := range []int{nB, nC} {
			s.vol(n).vote.broken = false
			s.restartsWithVote(n, stored[i])
		}
		s.heal(nB, nC)
		s.promises(replication.PromiseRecord, nB, nC)
		s.Run(5 * Second)
		s.primary(nB)
		s.ends(s.submit(nB, replication.OpRead, 1), 0)
		s.expect(strings.Contains(r.Text, "cannot store their votes: node-id 1 and node-id 2."), "the refusal is %d %q", r.Code, r.Text)
	}, majority, clients(nC))
}

// Under a fencing policy, a node that has left in order passes for a fenced one. That must not end the record while
// most voters are connected, and one of them has merely failed to store its vote.
func TestRecord_FencingDoesNotReplaceAnUnstoredVote(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.leave(nB, nA, nC)
		s.vol(nC).vote.broken = true
		held := s.hangs(nA)
		s.vol(nC).vote.broken = false
		s.ends(held, 0)
		s.promises(replication.PromiseRecord, nA, nC)
	}, suspending, func(s *stage) { s.Conf.Net.Fencing = replication.FPResource })
}

// The fence-peer handler outdates B, and C has no vote that counts. Most voters are connected, so the record stays,
// and the write waits until B is back.
func TestRecord_FenceHandlerDoesNotReplaceAVote(t *testing.T) {
	for _, isLost := range []bool{false, true} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 1)
			isFenced := false
			s.Nodes[nA].Fence = func() int32 {
				if isFenced {
					return 1 // The handler fails to fence C while that node restarts.
				}
				isFenced = true
				s.Nodes[nB].Command(command{Kind: replication.CmdOutdate})
				return 4
			}
			s.vol(nC).vote.broken = !isLost
			s.cut(nB, nA, nC)
			s.are(state.Outdated, nB)
			s.expect(isFenced, "the handler has not run")
			if isLost {
				s.restartsWithVote(nC, nil)
			}
			held := s.hangs(nA)
			d, _ := s.vol(nA).status()
			s.expect(d.Promise == replication.PromiseRecord, "the record has ended")
			s.heal(nB, nA, nC)
			s.ends(held, 0)
			s.vol(nC).vote.broken = false
		}, suspending, func(s *stage) { s.Conf.Net.Fencing = replication.FPResource })
	}
}

// The fence-peer handler outdates both peers, so the Primary ends the record and goes on alone. The peers still have
// the record and are a majority, but neither may be promoted, not even after a restart.
func TestRecord_FencingBothPeersEndsIt(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.Nodes[nA].Fence = func() int32 {
			for _, n := range s.Nodes[nB:] {
				n.Command(command{Kind: replication.CmdOutdate})
			}
			return 4
		}
		s.cut(nB, nC) // A connected disk refuses to be outdated.
		s.cut(nA, nB, nC)
		s.heal(nB, nC)
		s.are(state.Outdated, nB, nC)
		s.write(nA, 1, 1)
		s.promises(replication.PromiseDRBD, nA)
		for _, n := range []int{nB, nC} {
			s.refuses(n, promotion)
			s.kill(n)
			s.start(n)
			s.heal(nB, nC)
			s.promises(replication.PromiseRecord, nB, nC)
			s.refuses(n, promotion)
		}
		s.endFaults()
		s.promises(replication.PromiseRecord, nA, nB, nC)
		s.secondary(nA)
		s.use(nB, 2, 1)
	}, suspending, func(s *stage) { s.Conf.Net.Fencing = replication.FPResource })
}

// A Primary whose voters cannot store their votes goes on by itself when they can again, under the same record.
func TestRecord_PrimaryWaitsForUnstoredVotes(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.vol(nA).vote.broken, s.vol(nC).vote.broken = true, true
		s.cut(nB, nA, nC)
		held := s.hangs(nA)
		s.heal(nB, nA, nC)
		s.Run(10 * Second)
		s.expect(!held.Done, "a write was answered, although most votes cannot be stored")
		d, _ := s.vol(nA).status()
		s.expect(d.Promise == replication.PromiseRecord, "the record has ended")
		s.vol(nC).vote.broken = false
		s.ends(held, 0)
		s.vol(nA).vote.broken = false
	}, suspending)
}

// A has lost its vote, and begins a generation that no record names. A new disk gets that generation at the start of
// its first resync, but none of its ancestors. Its node, and the tie-breaker, must take the descent from the consistent disk.
func TestRecord_NewDiskAfterAnUnrecordedGeneration(t *testing.T) {
	for fresh, source := range map[int]int{nA: nB, nB: nA} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 1)
			s.cues["n0 conn"] = s.link(nA, nC).Cut // With some seeds B then stays a voter, and the record outlasts the lost vote.
			s.do(nB, command{Kind: replication.CmdDisconnect, Peer: nA})
			s.Run(Second / 100) // A stores that B is excluded.
			s.restartsWithVote(nA, nil)
			s.use(nA, 1, 1)
			s.endFaults()
			s.cues["the record has ended"] = func() { s.failf("the record has ended") }
			s.kill(fresh)
			s.Nodes[fresh].provision(0)
			s.start(fresh)
			s.syncs(source, fresh)
			s.are(state.UpToDate, nA, nB)
			delete(s.cues, "the record has ended")
		}, majority, slowly, clients(nC))
	}
}

func TestRunWithANewDiskAfterALostVote(t *testing.T) {
	if l := RunCluster(Options{Seed: 95155359, Skewed: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}
