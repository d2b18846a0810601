package sim

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// These tests are of what the record promises, and of how a record begins and ends: see docs/internals/protocol.md.

// promises waits until the given nodes report a promise.
func (s *stage) promises(want replication.Promise, ids ...int) {
	s.await("the promise "+want.String(), func() bool {
		for _, n := range ids {
			if d, _ := s.vol(n).status(); d.Promise != want {
				return false
			}
		}
		return s.idle()
	})
}

// A node votes while its disk is detached, and is restarted. It still knows of the write, and says who has it.
func TestRecord_VoteOutlastsARestart(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.do(nC, detaching)
		s.Nodes[nB].Kill(true)
		s.write(nA, 0, 1)
		s.Nodes[nA].Kill(true)
		s.Nodes[nC].Kill(true)
		s.start(nB)
		s.start(nC)
		s.are(state.Outdated, nB, nC)
		r := s.Try(s.Nodes[nB], promotion)
		s.expect(!r.OK() && strings.Contains(r.Text, "no disk of node-id 0 is in reach") && strings.Contains(r.Text, "--force"), "the refusal is %d %q", r.Code, r.Text)
	}, majority)
}

// A paused Primary wakes up after a fail-over, and has not noticed anything yet.
func TestRecord_NoStaleRead(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.Nodes[nA].Pause(8 * Second)
		s.isolate(s.Nodes[nA])
		s.link(nA, nB).loseAt(s.Nodes[nB])
		s.link(nA, nC).loseAt(s.Nodes[nC])
		s.primary(nB)
		s.write(nB, 0, 1)
		s.expect(s.now < s.Nodes[nA].paused, "the fail-over took longer than the pause")
		s.ends(s.submit(nA, replication.OpRead, 0), errIO)
		s.secondary(nA)
	}, majority)
}

// A Primary that nobody uses sends no reports, and one that only writes stores no votes.
func TestRecord_CostsNothingInSteadyState(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.Run(25 * Second)
		clear(s.Cover)
		s.voting = func(v *Volume, _ []byte) { s.failf("node %d stores a vote", v.n.ID) }
		for block := range 20 {
			s.ends(s.submit(nA, replication.OpWrite, block), 0)
		}
		s.never("sent P_VOTE")
		s.Run(25 * Second) // The nodes count up their votes after the writes (rule VoteCounter).
		clear(s.Cover)
		s.Run(120 * Second)
		s.never("sent P_VOTE")
		s.voting = nil
	}, majority)
}

// With one disk gone for good, the other one goes on beside the tie-breaker after a reboot or an upgrade.
func TestRecord_TieBreakerGivesQuorumBack(t *testing.T) {
	for _, wrote := range []bool{false, true} {
		play(t, 3, func(s *stage) {
			s.use(nA, 0, 1)
			s.kill(nB)
			if wrote {
				s.use(nA, 1, 1)
			}
			s.kill(nA)
			s.start(nA)
			s.quorate(nA, nC)
			s.primary(nA)
			s.replaceEngine(s.Nodes[nA])
			s.await("the next engine is Primary", func() bool { s.resumeAll(); return !s.resuming[s.Nodes[nA]] })
			s.write(nA, 2, 1)
		}, majority, clients(nC))
	}
}

// A Primary has lost both peers at once, and reaches the tie-breaker first. It waits a little for the other
// disk, and goes on with one copy only if that disk stays away.
func TestRecord_PrimaryAwaitsDiskBesideTieBreaker(t *testing.T) {
	for _, diskReturns := range []bool{true, false} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 1)
			s.cut(nA, nB, nC)
			s.kill(nB)
			s.link(nA, nC).Heal()
			s.Wait(30*Second, "the tie-breaker", func() bool { return s.peer(nA, nC).Repl == state.Established })
			s.Run(2 * Second)
			s.cantWrite(nA)
			if diskReturns {
				s.start(nB)
				s.endFaults()
			} else {
				s.Run(4 * Second)
			}
			s.write(nA, 1, 1)
		}, majority, clients(nC))
	}
}

// A Primary puts a new generation on its own disk alone, and dies. Its successor goes through that generation.
func TestRecord_NoSplitBrainWithoutAWrite(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.submit(nA, replication.OpWrite, 0)
		s.until("n0 uuid", func() { s.isolate(s.Nodes[nA]) })
		s.Run(Second / 10)
		s.kill(nA)
		s.Run(30 * Second)
		s.use(nB, 1, 1)
	}, majority)
}

// Two nodes leave in order, so the Primary votes alone. When they are back they can fail over again, also
// if there has been no Primary in between.
func TestRecord_VotersComeBackWithoutAPrimary(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.leave(nC, nA, nB)
		s.leave(nB, nA)
		s.write(nA, 0, 1)
		s.secondary(nA)
		s.endFaults()
		s.kill(nA)
		s.Run(5 * Second)
		s.use(nB, 1, 1)
	}, majority)
}

// The record ends for a third Primary that is forced, and beside a node that keeps no record. A new one is made when
// the reason has gone.
func TestRecord_EndsAndBeginsAgain(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		for _, two := range []bool{true, false} {
			conf := s.Conf.Net
			conf.TwoPrimaries = two
			for _, n := range s.Nodes {
				for _, o := range s.peersOf(n) {
					s.Do(n, command{Kind: replication.CmdNetOpts, Peer: o.ID, Net: &conf})
				}
			}
			if two {
				s.promises(replication.PromiseRecord, nA, nB, nC)
				s.primary(nB)
				s.write(nB, 1, 1)
				s.write(nA, 2, 1)
				s.promises(replication.PromiseRecord, nA, nB, nC)
				s.refusesWith(nC, "a record names two at most")
				s.refuses(nC, command{Kind: replication.CmdPrimary, Auto: true})
				s.never("record 2 -> ")
				s.do(nC, byForce)
				s.write(nC, 3, 1)
				s.promises(replication.PromiseDRBD, nA, nB, nC)
				s.secondary(nC)
				s.secondary(nB)
				s.promises(replication.PromiseRecord, nA, nB, nC)
			}
		}
		s.promises(replication.PromiseRecord, nA, nB, nC)

		s.kill(nC)
		s.eachLink(s.Nodes[nC], func(l *link) { l.Release = 0 })
		s.start(nC)
		s.promises(replication.PromiseDRBD, nA, nB)
		s.write(nA, 0, 1)
		s.kill(nC)
		s.eachLink(s.Nodes[nC], func(l *link) { l.Release = release.Current })
		s.start(nC)
		s.promises(replication.PromiseRecord, nA, nB, nC)
	}, majority)
}

// Two Primaries are allowed, and a node is promoted before it has noticed that the Primary is cut off.
// That is a fail-over: the record stays, and the old Primary does not come back as a second one.
func TestRecord_FailOverWhereTwoPrimariesAreAllowed(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.isolate(s.Nodes[nA])
		s.primary(nB)
		s.write(nB, 0, 1)
		s.promises(replication.PromiseRecord, nB, nC)
		s.healAll()
		s.Run(30 * Second)
		s.cantWrite(nA)
		s.ends(s.submit(nA, replication.OpRead, 0), errIO)
		s.secondary(nA)
	}, majority, twoPrimaries)
}

// A Secondary has not noticed that it has lost the new Primary, and hears of the next generation from the
// tie-breaker. It seems to see all disks and no current one, but must not end the record for that.
func TestRecord_OutlastsAHalfOpenConnection(t *testing.T) {
	for delay := int64(0); delay < 2e6; delay += 1e5 {
		play(t, 3, func(s *stage) {
			s.use(nA, 0, 1)
			r := s.Nodes[nB].Command(promotion)
			s.Run(delay)
			s.link(nA, nB).Cut()
			s.link(nA, nB).loseAt(s.Nodes[nB])
			s.Wait(60*Second, "the promotion is answered", func() bool { return r.Done })
			if r.OK() {
				s.submit(nB, replication.OpWrite, 1)
			}
			s.Run(Second)
			s.never("record 2 -> ")
		}, majority, clients(nC), func(s *stage) { s.Conf.Res.Quorum.Redundancy = replication.QuorumMajority })
	}
}

// Two nodes are gone for good, and the administrator forces the third.
func TestRecord_ForcedPromotionGoesOn(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.use(nA, 0, 1)
		s.kill(nA)
		s.kill(nC)
		s.Run(Second)
		r := s.Try(s.Nodes[nB], promotion)
		s.expect(r.Code == state.SSNoQuorum && strings.Contains(r.Text, "node-id 0, this node and node-id 2, and has only those of this node"), "the refusal is %d %q", r.Code, r.Text)
		s.do(nB, byForce)
		s.write(nB, 1, 1)
		s.endFaults()
		s.promises(replication.PromiseRecord, nA, nB, nC)
	}, majority)
}

// A node that has only been configured does not count against the Primary, while another one is dead.
func TestRecord_NewcomerHasNoVote(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.kill(nC)
		s.write(nA, 0, 1)
		s.do(nA, command{Kind: replication.CmdNewPeer, Peer: nD, Net: &s.Conf.Net})
		s.write(nA, 1, 1)
		s.do(nA, command{Kind: replication.CmdDelPeer, Peer: nD})
		s.do(nA, command{Kind: replication.CmdForgetPeer, Peer: nD})
	}, majority, func(s *stage) { s.Conf.Slots = 3 })
}

// An old Primary meets only its successor. It is told to give way, whichever of the two has the lower
// node-id, and also if its daemon has been replaced.
func TestOldPrimaryIsToldToGiveWay(t *testing.T) {
	for _, ids := range [][2]int{{nA, nB}, {nB, nA}} {
		for _, restarted := range []bool{false, true} {
			old, next := ids[0], ids[1]
			play(t, 3, func(s *stage) {
				s.primary(old)
				s.cut(old, next, nC)
				s.Run(5 * Second)
				s.primary(next)
				s.write(next, 0, 1)
				if restarted {
					s.replaceEngine(s.Nodes[old])
				}
				s.link(old, next).Heal()
				s.await("the call to give way", func() bool { return s.Cover["outrun 0 -> 0"] > 0 })
				s.resuming[s.Nodes[old]] = false
				s.do(old, deposing)
				s.await("a resync", func() bool { return s.peer(next, old).Disk == state.UpToDate })
			}, suspending, forceSecondary, func(s *stage) { s.Conf.Net.RRConflict = uint32(uuid.ASBRetryConnect) })
		}
	}
}

// Quorum is switched off and on again, node by node, while a Primary writes.
func TestRecord_QuorumIsSwitchedOff(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		for _, quorum := range []int{0, replication.QuorumMajority} {
			s.Conf.Res.Quorum.Nodes = quorum
			for _, n := range []int{nB, nC, nA} {
				s.do(n, command{Kind: replication.CmdResOpts, Res: &s.Conf.Res})
				s.write(nA, n, 1)
			}
		}
		s.promises(replication.PromiseRecord, nA, nB, nC)
	}, majority)
}

// A resource is made anew under the same name, with or without quorum. Its nodes find their old votes.
func TestRecord_VotesOfAnEarlierResource(t *testing.T) {
	for _, nodes := range []int{2, 3} {
		for _, quorum := range []int{0, replication.QuorumMajority} {
			play(t, nodes, func(s *stage) {
				s.use(nB, 0, 1)
				s.Conf.Res.Quorum.Nodes, s.oracle = quorum, newOracle()
				for _, n := range s.Nodes {
					n.Kill(false)
					n.provision(0)
				}
				for _, n := range s.Nodes {
					n.Start(s.Conf.Res)
				}
				s.begin(true)
				s.write(nA, 0, 1)
				s.Run(5 * Second)
				s.write(nA, 1, 1)
			}, majority)
		}
	}
}

// A Primary is invalidated while it begins a generation, and has to wait for that. The other disk may not
// be invalidated meanwhile.
func TestOnlyOneOfTwoDisksIsInvalidated(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.vol(nA).disk.stick(Second)
		s.submit(nA, replication.OpWrite, 0)
		s.until("n0 uuid", func() {})
		s.do(nA, command{Kind: replication.CmdInvalidate})
		s.refuses(nB, command{Kind: replication.CmdInvalidate})
	}, majority, clients(nC))
}

// A Primary's daemon comes back while another node waits for its term. Transactions then count two
// Primaries, but one of them is only a candidate, so that is no reason to give a connection up.
func TestRestartedPrimaryMeetsACandidate(t *testing.T) {
	for _, ids := range [][3]int{{nA, nB, nC}, {nB, nC, nA}, {nC, nA, nB}} {
		old, candidate, third := ids[0], ids[1], ids[2]
		play(t, 3, func(s *stage) {
			s.primary(old)
			s.write(old, 0, 1)
			s.Nodes[old].KillEngine()
			s.Run(3 * Second)
			s.vol(candidate).vote.stuck = s.now + 1500*Second/1000 // The election takes that long.
			election := s.Nodes[candidate].Command(promotion)
			s.await("the candidate", func() bool { return s.conn(third, candidate).Role == state.Primary })
			s.start(old)
			s.Nodes[old].Reissue()
			s.await("the end of the election", func() bool { return election.Done })
			s.Run(5 * Second)
			for _, peer := range []int{candidate, third} {
				s.expect(s.conn(old, peer).State != state.StandAlone, "the old Primary has given up its connection to node %d", peer)
			}
			if election.OK() {
				s.await("the call to give way", func() bool { return s.Cover["outrun 0 -> 0"] > 0 })
				s.do(old, deposing)
				return
			}
			s.await("the old Primary's connections", func() bool {
				return s.peer(old, candidate).Repl == state.Established && s.peer(old, third).Repl == state.Established
			})
			s.primary(old)
			s.write(old, 0, 1)
		}, suspending, forceSecondary, func(s *stage) { s.Conf.Net.RRConflict = uint32(uuid.ASBRetryConnect) })
	}
}

// A Primary that has dropped all other voters is the majority, also after a restart. The others get no quorum
// without it, whatever they know.
func TestRecord_LastVoterStartsAlone(t *testing.T) {
	for _, crashes := range []bool{false, true} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.cut(nB, nA, nC)
			s.Run(5 * Second)
			s.cut(nC, nA)
			s.write(nA, 0, 2)
			if !crashes {
				s.secondary(nA)
				s.Run(Second)
			}
			s.kill(nA)
			s.heal(nB, nC)
			s.refuses(nB, promotion)
			s.start(nA)
			s.quorate(nA)
			s.use(nA, 2, 2)
		}, majority, clients(nC))
	}
}

// A generation that no record has agreed on would fork from the one that the other nodes begin (rule AgreeFirst).
func TestRecord_NewCurrentUUIDWaitsForTheRecord(t *testing.T) {
	for _, isPrimary := range []bool{false, true} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 1)
			if !isPrimary {
				s.secondary(nA)
			}
			s.cut(nA, nB, nC)
			for _, peer := range []uint8{nB, nC} {
				s.do(nA, command{Kind: replication.CmdDisconnect, Peer: peer, Force: true})
			}
			s.do(nA, command{Kind: replication.CmdNewCurrentUUID})
			s.secondary(nA)
			s.Run(5 * Second)
			s.use(nB, 1, 1)
		}, majority)
	}
}

// The last node that runs has quorum, and so does begin the generation.
func TestRecord_NewCurrentUUIDOnTheLastNode(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.leave(nA, nB, nC)
		s.write(nA, 0, 1)
		before := s.vol(nA).gen()
		s.do(nA, command{Kind: replication.CmdNewCurrentUUID})
		s.await("a new generation", func() bool { return s.vol(nA).gen() != before })
		s.write(nA, 1, 1)
		s.promises(replication.PromiseRecord, nA)
	}, majority)
}

// A has become a client, and sees that three disks need no tie-breaker. Its peers take it for a disk until adjust has
// run on them too. A and B must not drop and add its vote in turn.
func TestRecord_TendersDisagreeAboutADisk(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.use(nB, 0, 1)
		s.do(nA, command{Kind: replication.CmdDetach, Client: true})
		stored := 0
		s.voting = func(*Volume, []byte) { stored++ }
		s.Run(2 * Second)
		s.expect(stored < 40, "the nodes have stored %d votes", stored)
	}, majority)
}
