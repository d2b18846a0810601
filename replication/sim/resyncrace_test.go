package sim

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// In these stories a Primary writes during a resync, and some packets or disk operations are late.

// writesToTargetFirst has the client C make a write that becomes stable on B, the target of a resync. The source A
// gets that write only eight seconds later.
func (s *stage) writesToTargetFirst() *operation {
	s.primary(nC)
	s.write(nC, 0, 1)
	s.do(nB, command{Kind: replication.CmdInvalidate})
	s.syncs(nA, nB)
	s.write(nC, 1, 1)
	s.Run(Second / 2)
	s.stall(s.Nodes[nC], s.Nodes[nA], wire.Data, 8*Second)
	write := s.submit(nC, replication.OpWrite, 0)
	s.Run(Second / 2)
	s.expect(s.vol(nB).Disk() == state.Inconsistent, "the resync has ended too early")
	return write
}

// The resync after the new connection undoes the write on B, so B's acknowledgement must not count any more.
func TestResyncUndoesAWriteOfALostConnection(t *testing.T) {
	play(t, 3, func(s *stage) {
		write := s.writesToTargetFirst()
		s.link(nB, nC).Reset()
		s.ends(write, 0)
		s.are(state.UpToDate, nB)
	}, majority, clients(nC), slowly, longPingTimeout)
}

// A single pass undoes the write on B, and the Primary has not noticed yet that B has lost it.
func TestSinglePassUndoesAWriteOfALostPrimary(t *testing.T) {
	play(t, 3, func(s *stage) {
		write := s.writesToTargetFirst()
		s.link(nB, nC).loseAt(s.Nodes[nB])
		s.ends(write, 0)
		s.Run(Second)
		s.heal(nB, nC)
		s.are(state.UpToDate, nB)
	}, majority, clients(nC), slowly, longPingTimeout)
}

// writesWithLatePeerAck has the client C write block 500. B hears only eight seconds later who has that write.
func (s *stage) writesWithLatePeerAck() {
	s.write(nC, 0, 1)
	s.Run(Second / 2)
	s.stall(s.Nodes[nC], s.Nodes[nB], wire.Control, 8*Second)
	s.write(nC, 500, 1)
	s.Run(Second / 2)
}

// The late P_PEER_ACK is about the disk that B had before, and must not keep the block out of the resync.
func TestLatePeerAckClearsNoBitOfANewDisk(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.writesWithLatePeerAck()
		s.do(nB, command{Kind: replication.CmdDetach, Force: true})
		vote := s.vol(nB).vote.data
		s.Nodes[nB].provision(0)
		s.vol(nB).vote.data = vote
		s.attachAll()
		s.are(state.UpToDate, nB)
	}, majority, clients(nC), slowly, longPingTimeout)
}

// failsOneWrite has a Primary write a block that B's disk fails.
func (s *stage) failsOneWrite(primary, block int) {
	s.vol(nB).disk.WriteErrors = 1
	s.submit(primary, replication.OpWrite, block)
	s.Run(Second / 100)
	s.vol(nB).disk.WriteErrors = 0
}

func TestLatePeerAckClearsNoBitOfALaterFailedWrite(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.do(nB, command{Kind: replication.CmdInvalidate})
		s.syncs(nA, nB)
		s.writesWithLatePeerAck()
		s.Run(Second / 20) // The resync writes nothing between two of its ticks.
		s.failsOneWrite(nC, 500)
		s.are(state.UpToDate, nB)
	}, clients(nC), slowly, longPingTimeout, passingOn)
}

// B fails a write while it is apart from A, and the two meet before that write has reached A. The Primary dies before
// it can repeat the write.
func TestDiskThatHasFailedAWriteDoesNotPassForEqual(t *testing.T) {
	for _, disk := range []state.Disk{state.UpToDate, state.Inconsistent} {
		t.Run(disk.String(), func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.primary(nC)
				if disk == state.Inconsistent {
					s.do(nB, command{Kind: replication.CmdInvalidate})
					s.syncs(nA, nB)
				}
				s.cut(nA, nB)
				s.write(nC, 0, 1)
				s.Run(Second)
				s.stall(s.Nodes[nC], s.Nodes[nA], wire.Data, 30*Second)
				s.failsOneWrite(nC, 1)
				s.are(disk, nB)
				s.heal(nA, nB)
				s.until("n0 <- n2 P_DATA", func() {})
				s.kill(nC)
			}, majority, clients(nC), slowly, longPingTimeout, passingOn)
		})
	}
}

// zeroesOnSourceOnly has the client D zero block 500 during a resync from A to B, which has zeroes there already. The
// write reaches neither B nor C.
func (s *stage) zeroesOnSourceOnly() {
	s.primary(nD)
	s.ends(s.submit(nD, replication.OpWriteZeroes, 500), 0)
	s.do(nB, detaching)
	s.write(nD, 0, 100)
	s.write(nD, 500, 1)
	s.Run(Second)
	s.attachAll()
	s.syncs(nA, nB)
	s.Run(Second / 2)
	s.link(nC, nD).loseAt(s.Nodes[nC])
	s.Run(Second / 10)
	s.stall(s.Nodes[nD], s.Nodes[nB], wire.Data, 30*Second)
	s.submit(nD, replication.OpWriteZeroes, 500)
}

// B gets the content of a write from its source, and its stamp does not count that write. B must not pass for equal to C.
func TestResyncDoesNotEndWithAnUncountedWrite(t *testing.T) {
	stories := map[string]func(*stage){
		"equal checksum": func(*stage) {},
		"empty resync": func(s *stage) {
			s.Run(4 * Second)
			s.link(nA, nB).Reset()
			s.Run(15 * Second) // The transactions that pass through D have to time out.
		},
		"source loses the Primary": func(s *stage) {
			s.until("n1 -> n0 P_CSUM_RS_REQUEST v0 sector 3840 ", func() {})
			s.vol(nA).disk.stick(Second)
			s.Run(Second / 2)
			s.stall(s.Nodes[nA], s.Nodes[nB], wire.Data, 30*Second)
			s.link(nA, nD).loseAt(s.Nodes[nA])
		},
	}
	for name, story := range stories {
		t.Run(name, func(t *testing.T) {
			play(t, 4, func(s *stage) {
				s.zeroesOnSourceOnly()
				story(s)
				s.Run(4 * Second)
				s.kill(nA)
				s.cut(nD, nB, nC)
				s.kill(nD)
				s.Run(60 * Second)
				s.expect(slices.Equal(s.vol(nB).disk.now.data, s.vol(nC).disk.now.data), "B and C have not become equal")
			}, clients(nD), slowly, byChecksums, func(s *stage) { s.Conf.Net.PingTimeo, s.Conf.Res.TwoPCTimeout = 300, 50 })
		})
	}
}

// The client has not heard that B's resync has ended when B loses its cache. It goes on with that disk alone.
func TestFlushFailsAfterAFormerTargetHasLostItsCache(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.do(nB, command{Kind: replication.CmdInvalidate})
		s.syncs(nA, nB)
		s.write(nC, 0, 1)
		s.Run(Second)
		s.stall(s.Nodes[nB], s.Nodes[nC], wire.Data, 30*Second)
		s.are(state.UpToDate, nB)
		s.Run(Second)
		write := s.submit(nC, replication.OpWrite, 1)
		s.Run(Second / 100)
		s.ends(write, 0)
		s.vol(nB).disk.stick(2 * Second)
		s.Run(Second) // The write becomes stable on A.
		s.cacheLost()
		s.vol(nB).disk.cache = nil
		s.Nodes[nB].Kill(true)
		s.kill(nA)
		s.link(nB, nC).Reset()
		s.start(nB)
		s.are(state.UpToDate, nB)
		s.ends(s.vol(nC).Submit(replication.OpFlush, 0, 0, false, nil), errIO)
		s.secondary(nC)
	}, clients(nC), suspending, slowly, longPingTimeout, volatile)
}

func byChecksums(s *stage) { s.Conf.Net.CsumsAlg, s.Conf.Disk.RSDiscardGran = "sha1", 0 }

// The answer that block 0 is equal arrives after B has failed a later write to it.
func TestLateEqualChecksumClearsNoBitOfAFailedWrite(t *testing.T) {
	inPairAndCluster(t, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.Nodes[nB].Command(command{Kind: replication.CmdInvalidate})
		s.until("n1 -> n0 P_CSUM_RS_REQUEST v0 sector 0 ", func() { s.stall(s.Nodes[nA], s.Nodes[nB], wire.Control, 8*Second) })
		s.Run(Second / 20)
		s.failsOneWrite(nA, 0)
		s.Run(30 * Second)
	}, slowly, byChecksums, longPingTimeout, passingOn)
}

// B's former disk has acknowledged a write. That ack arrives while A stores the bits of a full resync to the new one.
func TestLateAckClearsNoBitOfAnOffer(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.do(nB, command{Kind: replication.CmdInvalidate})
		s.syncs(nA, nB)
		s.write(nA, 0, 1)
		s.stall(s.Nodes[nB], s.Nodes[nA], wire.Control, 2*Second)
		s.submit(nA, replication.OpWrite, 500)
		s.Run(Second / 5)
		s.do(nB, command{Kind: replication.CmdDetach, Force: true})
		s.Nodes[nB].provision(firstDay)
		s.vol(nB).Attach(s.Conf.Disk)
		s.until("n0 repl v0 c0: Established -> WFBitMapS", func() { s.vol(nA).disk.stick(4 * Second) })
	}, provisioned(nA, nB, nC), slowly, longPingTimeout, func(s *stage) { s.Conf.Slots, s.Conf.PeerDev.ResyncWithoutReplication = 2, false })
}

// C is synchronised from B, which has failed a write that A has. C must not pass for equal to A.
func TestResyncDoesNotPassOnTheCountOfAFailedWrite(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nD)
		s.do(nC, detaching)
		s.cut(nA, nB, nC)
		s.write(nD, 0, 1)
		s.Run(Second)
		s.stall(s.Nodes[nB], s.Nodes[nD], wire.Control, 8*Second)
		s.failsOneWrite(nD, 1)
		s.kill(nD)
		s.Run(Second)
		s.attachAll()
		s.are(state.UpToDate, nC)
		s.kill(nB)
		s.heal(nA, nC)
		s.Run(30 * Second)
		s.expect(slices.Equal(s.vol(nA).disk.now.data, s.vol(nC).disk.now.data), "two UpToDate disks differ")
	}, clients(nD), longPingTimeout, passingOn)
}

// Each disk has failed a write while it could not see the other. Only one of them may give up its data.
func TestOneOfTwoDisksThatHaveFailedAWriteStaysGood(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.cut(nA, nB)
		s.write(nC, 0, 1)
		s.vol(nA).disk.WriteErrors = 1
		s.failsOneWrite(nC, 1)
		s.vol(nA).disk.WriteErrors = 0
		s.write(nC, 2, 1)
		s.heal(nA, nB)
		s.are(state.UpToDate, nA, nB)
	}, majority, clients(nC), passingOn)
}

// A Primary detaches as the target of a resync, and its next write overtakes the ack of an older block.
func TestLateAckClearsNoBitOfTheTargetsOwnWrite(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.do(nA, command{Kind: replication.CmdInvalidate})
		s.until("n0 -> n1 P_RS_THIN_REQ", func() { s.stall(s.Nodes[nA], s.Nodes[nB], wire.Control, 5*Second) })
		s.Run(Second)
		s.await("the detach", s.vol(nA).Detach(false).OK)
		s.write(nA, 0, 1)
		s.Run(10 * Second)
		s.secondary(nA)
	}, slowly, longPingTimeout)
}

// B misses a write of the client C, and joins the second Primary A as equal. The write reaches A only after A's
// demotion. It fails, so it is never repeated.
func TestFailedWriteArrivesAfterTheSecondPrimaryIsDemoted(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.write(nC, 0, 1)
		s.Run(Second)
		s.stall(s.Nodes[nC], s.Nodes[nA], wire.Data, 15*Second)
		s.link(nC, nB).Cut()
		late := s.submit(nC, replication.OpWrite, 1)
		s.Run(Second / 100)
		s.cut(nC, nB)
		deposed := s.Nodes[nC].Command(deposing)
		s.link(nC, nB).Heal()
		s.Run(2 * Second) // C's transaction waits behind the write, and gives way to that of A.
		s.primary(nA)
		s.await("B follows both", func() bool { return s.peer(nC, nB).Disk == state.UpToDate })
		s.secondary(nA)
		s.expect(!late.Done, "the write has ended before the demotion")
		s.ends(late, errIO)
		s.await("C's demotion", func() bool { return deposed.Done })
	}, suspending, clients(nC), twoPrimaries, longPingTimeout)
}

func TestRunWithAFailedWriteAfterADemotion(t *testing.T) {
	if l := RunCluster(Options{Seed: 73500, Races: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// B is still writing a block of an earlier resync when A writes that block alone.
func TestSlowBlockOfAnEarlierResyncClearsNoBit(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.cut(nA, nB)
		s.write(nA, 0, 1)
		s.link(nA, nB).Heal()
		s.delaysOne(nB, replication.OpWrite, 5*Second, func() bool { return true })
		s.do(nA, command{Kind: replication.CmdDetach, Force: true})
		s.Run(Second / 5)
		s.vol(nA).Attach(s.Conf.Disk)
		s.until("n0 repl v0 c0: Established -> WFBitMapS", func() { s.stall(s.Nodes[nB], s.Nodes[nA], wire.Data, Second) })
		s.write(nA, 0, 1)
		s.are(state.UpToDate, nA, nB)
		s.expect(slices.Equal(s.vol(nA).disk.now.data, s.vol(nB).disk.now.data), "two UpToDate disks differ")
	}, longPingTimeout)
}

// B has its disk back before the suspended Primary hears that B has refused a write.
func TestLateRefusalReachesASuspendedPrimary(t *testing.T) {
	story := func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.Run(Second)
		s.stall(s.Nodes[nA], s.Nodes[nB], wire.Data, Second)
		s.stall(s.Nodes[nB], s.Nodes[nA], wire.Control, 5*Second)
		write := s.submit(nA, replication.OpWrite, 0)
		s.Run(Second / 10)
		s.Nodes[nA].Command(command{Kind: replication.CmdSuspendIO})
		s.do(nB, command{Kind: replication.CmdDetach, Force: true})
		s.Run(2 * Second)
		s.vol(nB).Attach(s.Conf.Disk)
		s.Run(10 * Second)
		s.do(nA, command{Kind: replication.CmdResumeIO})
		s.ends(write, 0)
		s.are(state.UpToDate, nA, nB)
		s.expect(slices.Equal(s.vol(nA).disk.now.data, s.vol(nB).disk.now.data), "two UpToDate disks differ")
	}
	t.Run("protocol A", func(t *testing.T) { play(t, 2, story, async, longPingTimeout) })
	t.Run("protocol C", func(t *testing.T) { play(t, 2, story, longPingTimeout) })
}

// B's checksum of a zeroed block arrives after B has got data for that block, and has missed its second zeroing.
func TestOldChecksumClearsNoBitOfAMissedWrite(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.ends(s.submit(nA, replication.OpWriteZeroes, 70), 0)
		s.Nodes[nB].Command(command{Kind: replication.CmdInvalidate})
		s.until("n1 -> n0 P_CSUM_RS_REQUEST v0 sector 0 ", func() { s.stall(s.Nodes[nB], s.Nodes[nA], wire.Data, 6*Second) })
		s.Run(3 * Second) // B has asked for block 70 by now.
		s.write(nA, 70, 1)
		s.do(nB, command{Kind: replication.CmdDetach, Force: true})
		s.ends(s.submit(nA, replication.OpWriteZeroes, 70), 0)
		s.Run(10 * Second)
	}, slowly, byChecksums, longPingTimeout)
}
