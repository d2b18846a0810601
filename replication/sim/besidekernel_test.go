package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// The Primary loses quorum with a write on its own disk alone. No generation begins, so only its bits know of that
// write. They have to count also after the node has been down.
func TestFailedWriteIsUndoneBesideAKernelAfterDown(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.link(nA, nB).Cut()
		s.ends(s.submit(nA, replication.OpWrite, 7), errIO)
		s.secondary(nA)
		s.await("the detach", s.vol(nA).Detach(false).OK)
		s.kill(nA)
		s.Run(30 * Second)
	}, majority, likeKernel(nB))
}

// A's new daemon meets a node that is marked as a crashed Primary. Both nodes have to choose the same source.
func TestResumingPrimaryAndCrashedKernelAgreeOnTheSource(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nB)
		s.write(nB, 0, 1)
		s.kill(nB)
		s.Run(Second)
		s.do(nA, byForce)
		s.Try(s.Nodes[nA], command{Kind: replication.CmdHandOver})
		s.replaceEngine(s.Nodes[nA])
		s.start(nB)
		s.Run(5 * Second)
		s.expect(s.Cover["repl Off -> WFBitMapS"] <= 1, "both nodes offer a resync")
		s.await("the next daemon is Primary", func() bool { s.resumeAll(); return s.Nodes[nA].open() })
	}, suspending, likeKernel(nB))
}

// The Primary A attaches an old disk, and announces that disk's generation. Its applications still see B's data.
func TestOldDiskOfAKernelPrimaryLeavesTheGoodDiskAlone(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.await("the detach", s.vol(nA).Detach(false).OK)
		s.write(nA, 1, 100)
		s.cut(nA, nB)
		s.heal(nA, nB)
		s.Run(Second)
		s.await("the attach", s.vol(nA).Attach(s.Conf.Disk).OK)
		s.write(nA, 200, 20)
		s.are(state.UpToDate, nA, nB)
	}, majority, slowly, likeKernel(nA))
}

// Under a fencing policy the next daemon of a Primary finds a Consistent disk. Its peers show that the disk is current,
// whether they are UpToDate or have been outdated in the meantime.
func TestPrimaryResumesBesideKernelsUnderFencing(t *testing.T) {
	for _, peers := range []state.Disk{state.UpToDate, state.Outdated} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 1)
			s.do(nA, command{Kind: replication.CmdHandOver})
			s.Nodes[nA].KillEngine()
			s.are(state.UpToDate, nB, nC)
			if peers == state.Outdated {
				s.cut(nB, nC)
				s.do(nB, command{Kind: replication.CmdOutdate})
				s.do(nC, command{Kind: replication.CmdOutdate})
				s.heal(nB, nC)
			}
			s.Restart(s.Nodes[nA])
			s.resuming[s.Nodes[nA]] = true
			s.Nodes[nA].Reissue()
			s.Run(5 * Second)
			s.await("the next daemon is Primary", func() bool { s.resumeAll(); return s.Nodes[nA].open() })
			s.are(state.UpToDate, nA, nB, nC)
			s.write(nA, 1, 1)
		}, suspending, fencedBy(replication.FPResource), allLikeKernels)
	}
}

// A begins a generation beside the Primary C, which has no disk and does not say that it goes along. C then writes alone.
func TestDisklessKernelPrimaryFollowsTheGenerationOfTheOtherPrimary(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.kill(nB)
		s.Run(30 * Second)
		s.primary(nC)
		s.write(nC, 0, 1)
		s.start(nB)
		s.are(state.UpToDate, nB)
		s.cut(nA, nB)
		s.primary(nA)
		s.write(nA, 1, 1)
		s.secondary(nA)
		s.Run(Second)
		s.write(nC, 2, 1)
		s.are(state.UpToDate, nA)
	}, twoPrimaries, clients(nC), allLikeKernels)
}

// C has no disk, and is Primary beside A. A begins the generation that the loss of B calls for, and C goes on in it.
func TestDisklessPrimaryFollowsTheGenerationOfAKernelPrimary(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.primary(nC)
		s.kill(nB)
		s.Run(30 * Second)
		s.write(nA, 0, 1)
		s.write(nC, 1, 1)
		s.secondary(nA)
		s.Run(Second)
		s.write(nC, 2, 1)
		s.are(state.UpToDate, nA)
	}, twoPrimaries, clients(nC), allLikeKernels)
}

// The minimum redundancy keeps the next daemon of A from becoming Primary until its disk has been synchronised.
func TestResumingPrimaryTakesAResyncFromAKernel(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.do(nA, command{Kind: replication.CmdInvalidate})
		s.syncs(nB, nA)
		s.replaceEngine(s.Nodes[nA])
		s.are(state.UpToDate, nA, nB)
		s.await("the next daemon is Primary", func() bool { s.resumeAll(); return s.Nodes[nA].open() })
	}, suspending, redundant, slowly, clients(nC), allLikeKernels)
}

// A Primary attaches a disk with marked blocks in the generation of its peer, and the disk becomes Inconsistent.
func TestPrimaryThatAttachesInOneGenerationGetsAResyncFromAKernel(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.await("the detach", s.vol(nA).Detach(true).OK)
		s.await("the attach", s.vol(nA).Attach(s.Conf.Disk).OK)
		s.are(state.UpToDate, nA, nB)
	}, clients(nC), allLikeKernels, func(s *stage) { s.Conf.Net.Protocol = replication.ProtocolB })
}

// The Primary C has no disk. A has done its write, which still waits for B. A is overwritten while it is away for a
// moment, and is back before C gives up on B.
func TestWriteThatAKernelGotBeforeAReconnectIsRepeated(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.write(nC, 0, 1)
		s.cut(nA, nB)
		s.link(nC, nB).Cut()
		op := s.submit(nC, replication.OpWrite, 7)
		s.submit(nC, replication.OpFlush, 0)
		s.Run(2e8)
		s.differ(nA, nB)
		s.cut(nC, nA)
		s.kill(nB)
		s.start(nB)
		s.do(nA, command{Kind: replication.CmdInvalidate})
		s.heal(nA, nB)
		s.are(state.UpToDate, nA, nB)
		s.heal(nC, nA)
		s.ends(op, 0)
		s.differ(nA, nB)
	}, majority, suspending, clients(nC), allLikeKernels, func(s *stage) { s.Conf.Net.PingTimeo = 100 })
}

// A is promoted while its disconnect from B waits for its turn, so B has not stored Outdated. A excludes B all the same, and
// B must not become UpToDate for a Primary without a disk.
func TestDiskThatAKernelHasExcludedStaysOutdated(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.use(nA, 0, 1)
		s.Nodes[nA].Command(promotion)
		s.leave(nA, nB, nC)
		s.are(state.Outdated, nB)
		s.refuses(nC, promotion)
		s.are(state.Outdated, nB)
	}, majority, clients(nC), allLikeKernels)
}

// B reaches only C, the Primary without a disk. It misses A's writes, so C must not read from it.
func TestDiskThatMissesOneOfTwoKernelPrimariesIsOutdated(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.primary(nC)
		s.cut(nA, nB)
		s.are(state.Outdated, nB)
		s.write(nA, 0, 1)
		s.ends(s.submit(nC, replication.OpRead, 0), 0)
		s.secondary(nC) // Beside two kernel Primaries a third node gets no resync.
	}, twoPrimaries, clients(nC), allLikeKernels)
}

// B is promoted as soon as A is lost, and uses C's disk, which has got further. C still names A as its writer.
func TestSuccessorThatUsesAKernelsDiskBeginsAGeneration(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.link(nA, nB).Cut()
		s.submit(nA, replication.OpWrite, 7)
		s.Run(1e7)
		s.link(nA, nC).Cut()
		s.Nodes[nA].Kill(true)
		before := s.vol(nC).gen()
		s.primary(nB)
		s.write(nB, 1, 1)
		s.expect(s.vol(nC).gen() != before, "a write that A lacks was answered in A's generation")
	}, majority, allLikeKernels)
}
