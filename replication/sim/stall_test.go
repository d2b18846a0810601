package sim

import (
	"fmt"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// In these stories one stream of a connection is held up, so a node acts on an old status report or gets late acks.

func (s *stage) writesAndStalls(primary, from, to int) {
	s.primary(primary)
	s.write(primary, 0, 3)
	s.Run(Second)
	s.stall(s.Nodes[from], s.Nodes[to], wire.Data, 50*Second)
}

func (s *stage) triesToTakeOver(from, candidate int, promote command) {
	s.kill(from)
	s.link(candidate, from).Reset()
	s.Try(s.Nodes[candidate], promote)
}

// The Primary has gone on with A alone, so A must not give up its disk for B's data.
func TestCandidateKeepsTheOnlyCurrentDisk(t *testing.T) {
	for _, promote := range []command{promotion, byForce} {
		t.Run(fmt.Sprint("force ", promote.Force), func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.writesAndStalls(nC, nB, nA)
				s.link(nB, nC).loseAt(s.Nodes[nC])
				s.write(nC, 3, 3)
				s.triesToTakeOver(nC, nA, promote)
				s.Run(60 * Second)
				s.are(state.UpToDate, nA)
			}, majority)
		})
	}
}

// B has A's generation, but is gone before it can be the source of a resync.
func TestCandidateKeepsItsDiskBesideAnEqualOne(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.writesAndStalls(nC, nB, nA)
		s.triesToTakeOver(nC, nA, promotion)
		s.kill(nB)
		s.Run(60 * Second)
		s.are(state.UpToDate, nA)
	}, majority)
}

// The client must not settle on A's generation, which the Primary has left behind.
func TestCandidateWithoutADiskTakesTheCurrentData(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.writesAndStalls(nC, nA, nD)
		s.link(nA, nC).loseAt(s.Nodes[nC])
		s.write(nC, 3, 3)
		s.triesToTakeOver(nC, nD, promotion)
		s.Run(60 * Second)
		s.primary(nD)
		s.ends(s.submit(nD, replication.OpRead, 3), 0)
	}, majority, clients(nD))
}

// The old status report is the tie-breaker's. It keeps A Consistent, although A is equal to the good disk of B.
func TestCandidateKeepsItsDiskWhileAClientIsHeldUp(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nB)
		s.write(nB, 0, 3)
		s.Run(Second)
		s.stall(s.Nodes[nC], s.Nodes[nA], wire.Data, 15*Second)
		s.secondary(nB)
		s.do(nA, detaching)
		s.attachAll()
		s.Run(Second)
		s.Try(s.Nodes[nA], promotion)
		s.kill(nB)
		s.Run(60 * Second)
		s.are(state.UpToDate, nA)
	}, majority, clients(nC))
}

func TestForcedDisconnectEndsTheWaitForAReport(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.writesAndStalls(nC, nA, nD)
		s.secondary(nC)
		promoted := s.Nodes[nD].Command(promotion)
		s.Run(2 * Second)
		s.expect(!promoted.Done, "the promotion does not wait for the status report")
		s.do(nD, command{Kind: replication.CmdDisconnect, Peer: nA, Force: true})
		s.Wait(3*Second, "the promotion", promoted.OK)
	}, majority, clients(nD))
}

// The tie-breaker still shows B as Inconsistent when it leaves. By then B has the only good disk.
func TestDisconnectOfASecondaryOutdatesNoGoodDisk(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.use(nA, 0, 3)
		s.do(nA, command{Kind: replication.CmdInvalidatePeer, Peer: nB})
		s.await("the resync", func() bool { return s.peer(nC, nB).Disk == state.Inconsistent })
		s.stall(s.Nodes[nB], s.Nodes[nC], wire.Data, 4*Second)
		s.are(state.UpToDate, nB)
		s.do(nA, detaching)
		s.do(nC, command{Kind: replication.CmdDisconnect, Peer: nB})
		s.Run(Second)
		s.heal(nC, nB)
		s.primary(nB)
	}, majority, clients(nC))
}

// B offers to become Outdated, and hears only then that A is no Primary any more.
func TestDisconnectFromAPrimaryThatIsBeingDemoted(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.Run(Second)
		s.Nodes[nA].Command(demotion)
		s.do(nB, command{Kind: replication.CmdDisconnect, Peer: nA})
	}, suspending)
}

// A Secondary holds a write back for an ack of a verify that does not arrive, and then loses its Primary.
func TestHeldWriteIsDoneAfterItsConnectionBreaks(t *testing.T) {
	if l := RunCluster(Options{Seed: 71000373, Skewed: true, Stalls: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// The acks of a resync are held up until a resync in the other direction runs. They must not clear its bits.
func TestLateAcksOfAnEarlierResync(t *testing.T) {
	if l := RunCluster(Options{Seed: 71079655, Skewed: true, Stalls: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// The candidate was Primary before the last one, and still has a status report in which a peer follows it.
func TestCandidateDistrustsAReportFromItsOwnTime(t *testing.T) {
	if l := RunCluster(Options{Seed: 71082436, Skewed: true, Stalls: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// The target gets a blank disk while the acks for its old one are held up. They must not end the second resync.
func TestLateAcksForAReplacedDiskOfAPair(t *testing.T) {
	conf := DefaultPair()
	conf.Sectors, conf.Net.PingTimeo = 4096, 100
	conf.PeerDev.ResyncRate, conf.PeerDev.CPlanAhead = 1000, 0
	p := NewPair(1, conf)
	run(t, p.World, func() {
		p.bringUp()
		p.Do(p.B, replication.CmdInvalidate, false)
		p.Wait(Second, "the resync", func() bool { return p.B.vols[0].Repl() == state.SyncTarget })
		p.stall(p.B, p.A, wire.Control, 3*Second)
		p.Wait(9*Second, "all blocks", func() bool { return p.B.vols[0].OutOfSync() == 0 })
		p.Do(p.B, replication.CmdDetach, true)
		p.Run(Second / 10)
		p.B.provision(0)
		p.B.vols[0].Attach(conf.Disk)
		p.Wait(60*Second, "the source's end of the resync", func() bool { return p.A.vols[0].countsOn(p.B) })
		if left := p.B.vols[0].OutOfSync(); left != 0 {
			p.failf("the source calls a disk UpToDate that still has %d out of sync", left)
		}
	})
}

// A disk comes back with a write that is still held up on its way to the third disk. Then the Primary dies.
func TestReturningDiskKeepsItsBitsTowardASlowFollower(t *testing.T) {
	if l := RunCluster(Options{Seed: 71113299, Skewed: true, Stalls: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

func TestAimedRunsWithStallsThatFoundSomething(t *testing.T) {
	for seed, what := range map[uint64]string{
		89295722: "an undone promotion took the only current disk back behind the record",
		89296981: "a new disk grew in the middle of its resync",
		89300501: "a Primary that attached its disk during a handshake gave up the connection",
	} {
		if l := RunCluster(Options{Seed: seed, Skewed: true, Aimed: true, Stalls: true}); l.Fail != nil {
			t.Errorf("seed %d (%s): %s", seed, what, l.Fail.What)
		}
	}
}

func TestRunsWithStalls(t *testing.T) {
	for seed := uint64(1); seed <= 20; seed++ {
		if l := RunCluster(Options{Seed: seed, Skewed: true, Stalls: true}); l.Fail != nil {
			t.Errorf("go run ./scripts/sim -cluster -skewed -stalls -seed %d: %v", seed, l.Fail)
		}
	}
}

// B hears only during the resync that its source has a write too. The administrator has asked for every block.
func TestInvalidateCopiesABlockThatWasJustWritten(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.write(nC, 0, 3)
		s.Run(Second)
		s.stall(s.Nodes[nC], s.Nodes[nB], wire.Control, 4*Second)
		s.write(nC, 500, 1)
		s.Run(Second / 10)
		s.damage(nB, 500)
		s.do(nA, command{Kind: replication.CmdInvalidatePeer, Peer: nB})
		s.syncs(nA, nB)
		s.Run(20 * Second)
		s.are(state.UpToDate, nB)
	}, clients(nC), slowly, longPingTimeout)
}

// longPingTimeout lets a connection outlast a stall of its control stream.
func longPingTimeout(s *stage) { s.Conf.Net.PingTimeo = 100 }

// B loses its disk for a moment, and refuses the last requests of A's verify. A's resync from B begins before those
// refusals arrive.
func TestLateRefusalOfAVerifyIsNoAnswerToAResync(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.use(nC, 0, 3)
		s.Run(Second)
		s.cues["ProtocolError"] = func() { s.expect(false, "a connection breaks") }
		defer delete(s.cues, "ProtocolError") // The stage would otherwise demand that this cue has come.
		s.do(nA, command{Kind: replication.CmdVerify, Peer: nB, Stop: replication.VerifyFrom})
		s.Run(Second / 20)
		s.stall(s.Nodes[nA], s.Nodes[nB], wire.Data, Second/4)
		s.stall(s.Nodes[nB], s.Nodes[nA], wire.Control, 4*Second)
		s.Run(Second / 5)
		s.do(nB, command{Kind: replication.CmdDetach, Force: true})
		s.Run(Second / 5)
		s.attachAll()
		s.are(state.UpToDate, nB)
		s.do(nA, command{Kind: replication.CmdDetach, Force: true})
		s.Run(Second / 10)
		s.Nodes[nA].provision(0)
		s.attachAll()
		s.syncs(nB, nA)
		s.Run(20 * Second)
		s.are(state.UpToDate, nA, nB)
	}, clients(nC), slowly, longPingTimeout)
}

// B refuses a write for want of a disk, and has that disk back before the Primary hears of the refusal. The Primary is
// then parted from B, and answers the write alone.
func TestDiskThatHasRefusedAWriteDoesNotPassForEqual(t *testing.T) {
	story := func(s *stage) {
		s.primary(nA)
		s.Run(Second)
		s.stall(s.Nodes[nA], s.Nodes[nB], wire.Data, Second/10)
		s.stall(s.Nodes[nB], s.Nodes[nA], wire.Control, Second)
		write := s.submit(nA, replication.OpWrite, 5)
		s.Run(Second / 20)
		s.do(nB, command{Kind: replication.CmdDetach, Force: true})
		s.Run(Second / 10)
		s.stall(s.Nodes[nC], s.Nodes[nA], wire.Data, 3*Second) // The write waits that long for its generation.
		s.attachAll()
		s.Run(2 * Second)
		s.kill(nB)
		s.link(nA, nB).Reset()
		s.ends(write, 0)
		s.kill(nC)
		s.start(nB)
		s.are(state.UpToDate, nB)
		s.oracle.check(s.World, 0, s.vol(nB).disk.now.data, "the disk that has refused the write")
	}
	play(t, 3, story, majority, longPingTimeout)
	play(t, 3, story, majority, longPingTimeout, async)
}

// A has a write that is still on its way to B when it loses the Primary and meets it again. A has to keep its bit
// toward B, also if it has removed and added that peer meanwhile.
func TestReturningDiskKeepsItsBitForAWriteOnItsWay(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.Run(Second)
		s.stall(s.Nodes[nC], s.Nodes[nB], wire.Data, 20*Second)
		s.submit(nC, replication.OpWrite, 5)
		s.Run(Second / 10)
		s.do(nA, command{Kind: replication.CmdDisconnect, Peer: nC, Force: true})
		s.removesPeers(nA)
		for _, peer := range s.Nodes[nB:] {
			s.addPeer(s.Nodes[nA], peer)
			s.do(nA, command{Kind: replication.CmdConnect, Peer: peer.ID})
			s.Run(2 * Second)
		}
		s.expect(s.vol(nA).Disk() == state.UpToDate && s.peer(nA, nB).Repl == state.Established, "A is not back")
		s.expect(s.peer(nA, nB).OutOfSync != 0, "A has dropped its bit")
		s.kill(nC)
	}, majority)
}

// B refuses a write to a volume that it has removed. If it did not count that write, it would take each P_PEER_ACK for
// one of the next write too, and keep no bit for the block that C misses.
func TestWriteToARemovedVolumeKeepsItsDagtag(t *testing.T) {
	play(t, 3, func(s *stage) {
		a := s.Nodes[nA]
		s.primary(nA)
		s.write(nA, 0, 1)
		s.ends(a.vols[1].Submit(replication.OpWrite, 0, 8, true, nil), 0)
		s.Run(Second)
		s.stall(a, s.Nodes[nB], wire.Data, 8*Second)
		a.vols[1].Submit(replication.OpWrite, 0, 8, true, nil)
		s.Run(Second / 10)
		s.do(nB, command{Kind: replication.CmdDetach, Vol: 1, Force: true})
		s.do(nB, command{Kind: replication.CmdDelVolume, Vol: 1})
		s.Run(15 * Second)
		s.stall(a, s.Nodes[nB], wire.Control, 2*Second)
		s.write(nA, 0, 1)
		s.stall(a, s.Nodes[nC], wire.Data, 30*Second)
		s.submit(nA, replication.OpWrite, 7)
		s.Run(3 * Second)
		s.cut(nA, nB, nC)
		s.kill(nA)
		s.Run(30 * Second)
		s.expect(slices.Equal(s.vol(nB).disk.now.data, s.vol(nC).disk.now.data), "B and C have not become equal")
		s.takesSecondVolumeBack(nB, 0)
	}, majority, twoVolumes, longPingTimeout)
}

// A growth makes the other disks Inconsistent while an ack for a write is under way. The Primary detaches its disk
// before it hears of their state. The ack arrives during the next attach. The disk has the write, and must stay good.
func TestWriteIsAnsweredWhileItsDiskIsAttachedAgain(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.stall(s.Nodes[nC], s.Nodes[nA], wire.Control, Second)
		write := s.submit(nA, replication.OpWrite, 0)
		s.Run(100e6)
		s.Nodes[nB].Command(command{Kind: replication.CmdResize, Size: s.Conf.Sectors + growth})
		s.until("n0 size", func() { s.Nodes[nA].Command(command{Kind: replication.CmdDetach, Force: true}) })
		s.Conf.Sectors += growth
		s.Conf.Disk.DiskSize = s.Conf.Sectors
		s.Run(100e6)
		s.stall(s.Nodes[nB], s.Nodes[nA], wire.Data, 3*Second)
		s.vol(nA).Attach(s.Conf.Disk)
		s.Run(100e6)
		s.expect(!write.Done && s.vol(nA).Disk() == state.Negotiating, "the attach has not overtaken the write")
		s.Run(Second)
		s.expect(write.Done && s.vol(nA).Disk() == state.Negotiating, "the write was not answered during the attach")
		s.are(state.UpToDate, nA)
	}, suspending, roomy, longPingTimeout)
}

// The Primary leaves B and then C, and goes on alone. The last status report that C has of B is from before the
// promotion, and says UpToDate. Protocol A keeps the nodes from making a record, so only rule QuorumCount protects
// them.
func TestExcludedDiskDoesNotTrustAnOldReport(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.stall(s.Nodes[nB], s.Nodes[nC], wire.Data, 5*Second)
		s.primary(nA)
		s.leave(nA, nB, nC)
		s.are(state.Outdated, nB, nC)
		s.Run(10 * Second)
		s.are(state.Outdated, nB, nC)
		s.refuses(nC, promotion)
		s.write(nA, 1, 1)
	}, majority, async)
}
