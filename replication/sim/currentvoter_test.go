package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// These tests are ways in which a node that did not get a write could vote for a disk that lacks it.

// writeWithFUA returns at the moment at which the write is answered.
func (s *stage) writeWithFUA(n int) *operation {
	op := s.vol(n).Submit(replication.OpWrite, 0, 8, true, func(*operation) { s.after(0, func() {}) })
	s.Wait(120*Second, "an answer", func() bool { return op.Done })
	return op
}

// The Primary loses the other disk, answers a write by the vote of the tie-breaker, and dies at once.
func TestTieBreakerKnowsOfAnsweredWrites(t *testing.T) {
	eachQuorum(t, func(t *testing.T, quorum setup) {
		for _, lose := range []func(*stage){
			func(s *stage) { s.link(nA, nB).Cut() },
			func(s *stage) { s.link(nA, nB).CutTo(s.Nodes[nB]) },
			func(s *stage) { s.link(nA, nB).loseAt(s.Nodes[nA]) },
		} {
			play(t, 3, func(s *stage) {
				s.primary(nA)
				s.write(nA, 0, 1)
				lose(s)
				s.expect(s.writeWithFUA(nA).Errno == 0, "the write failed")
				s.Nodes[nA].Kill(true)
				s.Run(30 * Second)
				s.are(state.Outdated, nB)
				s.refuses(nB, promotion)
				s.refuses(nC, promotion)
			}, quorum, clients(nC))
		}
	})
}

// The only current disk is detached, and a stale one attached in its place.
func TestStaleDiskIsNotAccepted(t *testing.T) {
	for _, quorum := range []setup{majority, func(*stage) {}} {
		play(t, 3, func(s *stage) {
			s.primary(nC)
			s.write(nC, 0, 1)
			s.do(nA, detaching)
			s.write(nC, 0, 1)
			s.secondary(nC)
			s.do(nB, detaching)
			s.vol(nA).Attach(s.Conf.Disk)
			s.are(state.Outdated, nA)
			s.refuses(nC, promotion)
			s.refuses(nA, promotion)
		}, quorum, clients(nC))
	}
}

// A detached node gives the Primary its quorum, and later the disk that was away.
func TestDetachedNodeKnowsOfAnsweredWrites(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.do(nC, detaching)
		s.Nodes[nB].Kill(true)
		s.write(nA, 1, 1)
		s.Nodes[nA].Kill(true)
		s.start(nB)
		s.vol(nC).Attach(s.Conf.Disk)
		s.Run(30 * Second)
		s.are(state.Outdated, nB, nC)
		s.refuses(nB, promotion)
	}, majority)
}

// A client has its quorum from a server that has not noticed yet that it is cut off with the client.
func TestClientWaitsForThePeersOfItsServer(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nD)
		s.write(nD, 0, 1)
		for _, n := range []int{nB, nC} {
			s.link(nA, n).Cut()
			s.link(nD, n).loseAt(s.Nodes[nD])
		}
		s.expect(s.writeWithFUA(nD).Errno != 0, "a write was answered in the smaller partition")
		s.do(nD, deposing)
		s.Run(30 * Second)
		s.primary(nB)
		s.ends(s.submit(nB, replication.OpRead, 0), 0)
		s.secondary(nB)
	}, majority, clients(nD))
}

// A client is away for more generations than the meta data remember. It does not outdate the disks.
func TestCurrentVoterThatWasAwayForLong(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.use(nA, 0, 1)
		s.cut(nD, nA, nB, nC)
		s.kill(nC)
		for range 40 {
			s.use(nA, 0, 1)
		}
		s.heal(nD, nA, nB)
		s.are(state.UpToDate, nA, nB)
		s.use(nD, 1, 1)
	}, majority, clients(nD))
}

// primary --force overrules the current voters.
func TestForceOverrulesACurrentVoter(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.cut(nA, nB)
		s.forNothing(func() { s.write(nA, 0, 1) })
		s.kill(nA)
		s.are(state.Outdated, nB)
		s.do(nB, byForce)
		s.write(nB, 1, 1)
		s.Nodes[nA].provision(0)
	}, majority, clients(nC))
}

// A disk is detached while a write is on its way to it, and its refusal overtakes its state.
func TestRefusedWriteWaitsForAGeneration(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		gen := s.vol(nA).gen()
		s.cues["n1 disk v0 c-1: UpToDate -> Detaching"] = func() {
			s.Nodes[nA].deaf = true
			s.after(100e6, s.Nodes[nA].listen)
		}
		s.Nodes[nB].Command(detaching)
		s.Wait(Second, "the disk is gone", func() bool { return s.vol(nB).Disk() == state.Diskless })
		s.expect(s.writeWithFUA(nA).Errno == 0, "the write failed")
		s.expect(s.Cover["sent P_NEG_ACK"] == 1, "the write was not refused")
		s.expect(s.vol(nA).gen() != gen, "the write was answered in the generation of the detached disk")
	})
}

// A current voter with a disk is restarted or cut off at each moment of a fail-over, with and without a record.
func TestVoteWithoutADiskOutlastsARestart(t *testing.T) {
	const plot = "3/fail over after a vote without a disk"
	p := allPlots(t, func(name string) bool { return name == plot })[0]
	for i := range p.size(1) {
		c := p.caseAt(i, 1)
		if name := c.faults[c.strikes[0].fault].name; name == "crash 1" || name == "isolate 1" {
			for _, c.layout.unrecorded = range []bool{false, true} {
				if r := c.play(nil); r.fail != nil {
					t.Fatalf("%v, without a record %v: %v", c, c.layout.unrecorded, r.fail)
				}
			}
		}
	}
}

// The only peer with a good disk acknowledges a write and is lost. The Primary begins a generation
// without it, and loses its own disk before that has done the write.
func TestAckOfADiskThatIsLeftBehind(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.vol(nA).disk.stick(60 * Second) // Each step below may last until the next ping.
		op := s.submit(nA, replication.OpWrite, 0)
		s.Run(1e6)
		s.vol(nA).disk.stick(0)
		s.write(nA, 1, 1) // Its flush makes the first write stable on the peer.
		s.cut(nA, nB)
		s.ends(s.submit(nA, replication.OpWrite, 1), 0)
		s.Nodes[nA].Command(command{Kind: replication.CmdDetach, Force: true})
		s.ends(op, errIO)
		s.are(state.Diskless, nA)
	}, clients(nC))
}

// A Primary begins a generation and is cut off. Another node writes with a detached node as its current voter.
// That current voter must not give the first Primary quorum again.
func TestCurrentVoterKnowsASibling(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.do(nC, detaching)
		op := s.submit(nA, replication.OpWrite, 0)
		s.link(nA, nB).Cut()
		// A has to miss B first. Otherwise B hears through C that A still writes, and becomes Outdated.
		s.Nodes[nA].Command(command{Kind: replication.CmdDisconnect, Peer: nB, Force: true})
		s.until("n0 uuid", func() { s.link(nA, nC).Cut() })
		s.Run(60 * Second)
		s.do(nA, command{Kind: replication.CmdConnect, Peer: nB})
		s.primary(nB)
		s.write(nB, 1, 1)
		s.cut(nB, nC)
		s.heal(nA, nC)
		s.Run(30 * Second)
		s.expect(!op.Done, "the replaced Primary has answered a write")
		s.do(nA, deposing)
		s.splits(nA, nB)
		s.discard(nA, nB)
	}, suspending, func(s *stage) { s.prepare = func() { s.withoutRecords() } })
}

// An administrator discards the newest data of a cluster without quorum, while a client that remembers them
// is away. When the client is back, the disks decide, and do not stay Outdated by its word.
func TestCurrentVoterOfDiscardedDataGivesWayToAllDisks(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cut(nB, nA, nC)
		s.forNothing(func() { s.use(nA, 0, 1) })
		s.Run(Second)
		s.cut(nC, nA)
		s.discard(nA, nB)
		s.are(state.UpToDate, nA, nB)
		s.heal(nC, nA, nB)
		s.await("the client is back", func() bool { return s.Joined(s.Nodes[nC]) })
		s.are(state.UpToDate, nA, nB)
		s.use(nC, 1, 1)
	}, clients(nC))
}

// In this run a restarted node without a consistent disk meets a suspended Primary that was replaced, and there is no record.
func TestRestartedCurrentVoterInARun(t *testing.T) {
	if l := RunCluster(Options{Seed: 93222699, Skewed: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// A node that has voted for a new Primary is restarted without that Primary's data. It gives the replaced Primary no
// quorum, also without a record, and also if the power fails at the very moment at which the first write is answered.
func TestRestartedCurrentVoterGivesAReplacedPrimaryNoQuorum(t *testing.T) {
	for _, successor := range []int{nB, nC} {
		for _, loseData := range []command{{Kind: replication.CmdInvalidate}, detaching} {
			play(t, 3, func(s *stage) {
				s.primary(nA)
				s.write(nA, 0, allBlocks)
				s.cut(nA, nB, nC)
				op := s.hangs(nA)
				s.do(nB, loseData)
				s.Run(Second)
				s.primary(successor)
				s.expect(s.writeWithFUA(successor).Errno == 0, "the write failed")
				s.Nodes[nB].Kill(true)
				s.Nodes[nC].Kill(true)
				s.start(nB)
				s.link(nA, nB).Heal()
				s.Run(30 * Second)
				s.expect(!op.Done, "the replaced Primary has answered a write")
				s.do(nA, deposing)
			}, suspending, slowly, majorityWithoutRecord)
		}
	}
}

// A replaced Primary has begun a generation of its own, and meets an Inconsistent disk of the other branch. That disk takes
// the data of any source, but nobody has discarded its generation.
func TestInconsistentCurrentVoterKnowsASibling(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.do(nC, detaching)
		op := s.submit(nA, replication.OpWrite, 0)
		s.link(nA, nB).Cut()
		s.Nodes[nA].Command(command{Kind: replication.CmdDisconnect, Peer: nB, Force: true})
		s.until("n0 uuid", func() { s.link(nA, nC).Cut() })
		s.Run(60 * Second)
		s.do(nA, command{Kind: replication.CmdConnect, Peer: nB})
		s.primary(nB)
		s.write(nB, 1, 1)
		s.vol(nC).Attach(s.Conf.Disk)
		s.are(state.UpToDate, nC)
		s.do(nC, command{Kind: replication.CmdInvalidate})
		s.syncs(nB, nC)
		s.cut(nB, nC)
		s.heal(nA, nC)
		s.Run(30 * Second)
		s.expect(!op.Done, "the replaced Primary has answered a write")
		s.do(nA, deposing)
		s.cut(nA, nC)
		s.splits(nA, nB)
		s.discard(nA, nB)
		s.discard(nC, nB)
	}, suspending, slowly, majorityWithoutRecord)
}

// A node that cannot store a generation holds up only those writes whose quorum needs it.
func TestWritesWaitOnlyForAQuorumOfStoredCurrentVoters(t *testing.T) {
	for _, sick := range []int{nA, nB} {
		play(t, 5, func(s *stage) {
			s.vol(sick).vote.broken = true
			s.primary(nA)
			s.write(nA, 0, 1)
			s.cut(nE, nA, nB, nC, nD)
			s.write(nA, 1, 1)
			s.cut(nD, nA, nB, nC)
			op := s.hangs(nA)
			s.vol(sick).vote.broken = false
			s.ends(op, 0)
		}, majorityWithoutRecord, func(s *stage) { s.Conf.Res.Quorum.Redundancy = 1 })
	}
}

// Two lost nodes return as a majority. One of them has met the node that was forced meanwhile, and still knows of that
// node's data after a restart, although the record has ended and its own disk is as old as the other one.
func TestMajorityThatKnowsOfAForcedNodeStartsNoWriter(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.use(nA, 0, 1)
		s.do(nB, detaching)
		s.cut(nA, nB, nC)
		s.kill(nC)
		s.do(nA, byForce)
		s.write(nA, 1, 1)
		s.heal(nA, nB)
		s.Run(Second)
		s.cut(nA, nB)
		s.kill(nB)
		s.start(nB)
		s.start(nC)
		s.are(state.Outdated, nB, nC)
		s.refuses(nB, promotion)
		s.refuses(nC, promotion)
	}, majority)
}

// The target of a resync forgets the newest generation when it is restarted. Under a record it still gives a
// replaced Primary no quorum, whether the target or its source was the new Primary.
func TestRestartedTargetGivesAReplacedPrimaryNoQuorum(t *testing.T) {
	for _, successor := range []int{nB, nC} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, allBlocks)
			s.cut(nA, nB, nC)
			op := s.hangs(nA)
			s.do(nB, command{Kind: replication.CmdInvalidate})
			s.syncs(nC, nB)
			s.primary(successor)
			s.write(successor, 1, 1)
			s.Nodes[nB].Kill(true)
			s.Nodes[nC].Kill(true)
			s.start(nB)
			s.link(nA, nB).Heal()
			s.Run(30 * Second)
			s.expect(!op.Done, "the replaced Primary has answered a write")
			s.do(nA, deposing)
		}, suspending, slowly)
	}
}

// majorityWithoutRecord sets quorum majority on nodes that keep no record.
func majorityWithoutRecord(s *stage) {
	majority(s)
	s.prepare = func() { s.withoutRecords() }
}

// restartsAfterWriteWithoutB has A answer a write by the vote of the tie-breaker C. Then all nodes are killed and
// started again, so that no current voter of that write is left. The link between A and B is cut before they start.
func (s *stage) restartsAfterWriteWithoutB() {
	s.primary(nA)
	s.write(nA, 0, 1)
	s.kill(nB)
	s.expect(s.writeWithFUA(nA).Errno == 0, "the write failed")
	s.secondary(nA)
	s.kill(nC)
	s.kill(nA)
	s.link(nA, nB).Cut()
	for _, n := range []int{nA, nB, nC} {
		s.start(n)
	}
	s.Run(10 * Second)
}

// The client gets its quorum from two disks that have not been compared, and then loses the current one.
func TestClientBreaksNoTieForADiskThatWasNotCompared(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.restartsAfterWriteWithoutB()
		s.expect(s.hasQuorum(nC), "the client has no quorum beside both disks")
		s.kill(nA)
		s.Run(10 * Second)
		s.refuses(nC, promotion)
	}, majorityWithoutRecord, clients(nC))
}

// A minimum redundancy keeps a client from borrowing the quorum of a disk, so the client has to break the tie itself.
func TestClientBreaksATieBesideADiskWithQuorum(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.use(nA, 0, 1)
		s.kill(nA)
		s.Run(10 * Second)
		s.use(nC, 1, 1)
	}, majorityWithoutRecord, clients(nC), func(s *stage) { s.Conf.Res.Quorum.Redundancy = 1 })
}
