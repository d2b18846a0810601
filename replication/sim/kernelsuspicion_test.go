package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// In these scenarios two disks of one generation differ, and the nodes take each other for kernel DRBD. Each scenario
// ends with the check that all disks are equal.

// allLikeKernels has all nodes offer only DRBD's features.
func allLikeKernels(s *stage) {
	s.prepare = func() {
		s.withoutRecords()
		for _, l := range s.links {
			l.Release = 0
		}
	}
}

// failsAlone has a Primary lose its peers and its quorum with a write on its own disk alone. No generation begins.
func (s *stage) failsAlone(n int, others ...int) {
	s.primary(n)
	s.write(n, 0, 1)
	for _, o := range others {
		s.link(n, o).Cut()
	}
	s.ends(s.submit(n, replication.OpWrite, 7), errIO)
	s.secondary(n)
	s.Run(30 * Second)
}

// differ checks that the scenario has made two disks differ.
func (s *stage) differ(a, b int) {
	s.expect(nextDifference(s.vol(a).disk.now.data, s.vol(b).disk.now.data, 0) >= 0, "nodes %d and %d have equal disks", a, b)
}

// equal checks that two disks have the same data.
func (s *stage) equal(a, b int) {
	s.expect(nextDifference(s.vol(a).disk.now.data, s.vol(b).disk.now.data, 0) < 0, "the disks of nodes %d and %d differ", a, b)
}

func TestBitsTowardAKernelOutlastDelPeer(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.failsAlone(nA, nB)
		s.differ(nA, nB)
		s.expect(s.delPeer(s.Nodes[nA], s.Nodes[nB]), "del-peer is refused")
		s.addPeer(s.Nodes[nA], s.Nodes[nB])
	}, majority, allLikeKernels)
}

// B gets A's failed write by a resync. A never meets C, so B has to pass that write on.
func TestResyncWithinAGenerationIsPassedOnToAKernel(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.failsAlone(nA, nB, nC)
		s.kill(nA)
		s.start(nA)
		s.kill(nB)
		s.start(nB)
		s.heal(nB, nC)
		s.differ(nA, nC)
		s.heal(nA, nB)
		s.are(state.UpToDate, nA, nB, nC)
		s.equal(nB, nC)
	}, majority, allLikeKernels)
}

// A and B follow a Primary without a disk into a generation while they do not see each other. Its last write reaches
// only A.
func TestKernelsThatReachAGenerationApartCompareTheirLastWrites(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.cut(nA, nB)
		s.write(nC, 0, 1)
		s.link(nC, nB).Cut()
		s.submit(nC, replication.OpWrite, 7)
		s.Run(1e7)
		s.kill(nC)
		s.Run(30 * Second)
		s.differ(nA, nB)
		s.heal(nA, nB)
		s.are(state.UpToDate, nA, nB)
		s.equal(nA, nB)
	}, clients(nC), allLikeKernels)
}

func quorumOfAll(s *stage) { s.Conf.Res.Quorum.Nodes = replication.QuorumAll }

// B loses the Primary long before A does, so their reports of that loss do not meet.
func TestKernelThatHasMissedAFailedWriteGetsIt(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.write(nC, 0, 1)
		s.link(nC, nB).Cut()
		s.ends(s.submit(nC, replication.OpWrite, 7), errIO)
		s.Run(30 * Second)
		s.differ(nA, nB)
		s.kill(nC)
		s.Run(30 * Second)
		s.are(state.UpToDate, nA, nB)
		s.equal(nA, nB)
	}, quorumOfAll, allLikeKernels)
}

// A Primary without a disk loses its quorum while a write reaches only A. It gets the quorum back, and takes A and B
// into a new generation.
func TestNewGenerationDoesNotHideWhatAKernelHasMissed(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nD)
		s.write(nD, 0, 1)
		s.link(nD, nB).Cut()
		for _, n := range []int{nA, nB, nD} {
			s.link(nC, n).Cut()
		}
		s.ends(s.submit(nD, replication.OpWrite, 7), errIO)
		s.Run(30 * Second)
		s.differ(nA, nB)
		s.heal(nC, nA, nB)
		s.heal(nD, nB, nC)
		s.write(nD, 0, 1)
		s.are(state.UpToDate, nA, nB)
		s.equal(nA, nB)
	}, quorumOfAll, clients(nD), allLikeKernels)
}

// C comes back to A, which has a failed write that B lacks. C meets B during that resync, and A never does.
func TestResyncFromAnOlderGenerationIsPassedOnToAKernel(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cut(nC, nA, nB)
		s.use(nA, 100, 200)
		s.failsAlone(nA, nB)
		s.differ(nA, nB)
		s.heal(nA, nC)
		s.syncs(nA, nC)
		s.heal(nB, nC)
		s.are(state.UpToDate, nA, nB, nC)
		s.equal(nB, nC)
	}, majority, slowly, allLikeKernels)
}

// A has a failed write that B lacks, and B attaches its disk while they are connected.
func TestKernelThatAttachesHearsThatOurBitsCount(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.failsAlone(nA, nB)
		s.await("the detach", s.vol(nB).Detach(true).OK)
		s.heal(nA, nB)
		s.differ(nA, nB)
		s.await("the attach", s.vol(nB).Attach(s.Conf.Disk).OK)
		s.are(state.UpToDate, nA, nB)
		s.equal(nA, nB)
	}, majority, allLikeKernels)
}

// A source that reaches all kernels says that they are equal, so no block is copied twice.
func TestKernelThatTheSourceCallsEqualGetsNoResync(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cut(nC, nA, nB)
		s.use(nA, 0, 20)
		s.gets(nB, 0, func() {
			s.link(nC, nB).Heal()
			s.heal(nC, nA, nB)
			s.are(state.UpToDate, nC)
		})
		s.expect(s.Cover["repl WFBitMapT -> SyncTarget"] == 1, "%d resyncs, want 1", s.Cover["repl WFBitMapT -> SyncTarget"])
	}, slowly, allLikeKernels)
}

// C gets A's failed write by a resync while it does not see B, and is promoted. B must not follow C with other data, even
// for a moment, because C's other followers would drop their bits toward B.
func TestKernelGetsOurMarkedBlocksBeforeItFollowsUs(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.failsAlone(nA, nB, nC)
		s.cut(nB, nC)
		s.kill(nC)
		s.start(nC)
		s.heal(nA, nC)
		s.are(state.UpToDate, nA, nC)
		s.primary(nC)
		s.are(state.UpToDate, nC)
		s.differ(nB, nC)
		s.link(nB, nC).Heal()
		s.await("B follows C", func() bool { return s.peer(nC, nB).Disk == state.UpToDate })
		s.equal(nB, nC)
	}, majority, allLikeKernels)
}

// B wants to pass A's failed write on to C, and C is promoted while that request waits for its turn.
func TestKernelThatHasBeenPromotedSinceIsNotInvalidated(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.failsAlone(nA, nB, nC)
		s.kill(nA)
		s.start(nA)
		s.kill(nB)
		s.start(nB)
		s.heal(nB, nC)
		s.link(nA, nB).Heal()
		s.until("n1 -> n0 P_RS_WRITE_ACK", func() {})
		s.primary(nC)
		s.are(state.UpToDate, nB, nC)
		s.expect(s.written(nC) == 1, "the Primary has been overwritten")
	}, majority, allLikeKernels)
}

// B's offer to C has to wait, because C does not reach B's Primary. B misses a write meanwhile, and gets it by a resync.
func TestKernelThatHasOurBitmapHearsWhatAResyncBringsUs(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cut(nC, nA, nB)
		s.primary(nA)
		s.write(nA, 0, 1)
		s.heal(nB, nC)
		s.await("B's offer", func() bool { return s.peer(nB, nC).Repl == state.WFBitMapS })
		s.leave(nA, nB)
		s.write(nA, 7, 1)
		s.heal(nA, nB)
		s.are(state.UpToDate, nB)
		s.secondary(nA)
		s.are(state.UpToDate, nC)
		s.equal(nB, nC)
	}, allLikeKernels)
}

// A's last write reaches no peer, and all nodes crash. A then meets both peers at about the same time, and may be
// overwritten by one just after it has overwritten the other. Two versions of the block are then being passed on.
func TestKernelsThatPassOnDifferentBlocksEndEqual(t *testing.T) {
	for i := range 9 {
		a, b, c := i%3, (i+1)%3, (i+2)%3
		play(t, 3, func(s *stage) {
			s.primary(a)
			s.write(a, 0, 1+i/3) // This varies the times at which the nodes meet.
			s.link(a, b).Cut()
			s.link(a, c).Cut()
			s.submit(a, replication.OpWrite, 7)
			s.Run(1e7)
			for n := range 3 {
				s.kill(n)
			}
			s.start(b)
			s.start(c)
			s.Run(Second)
			s.differ(a, b)
			s.link(a, b).Heal()
			s.link(a, c).Heal()
			s.start(a)
		}, majority, allLikeKernels)
	}
}

// B has not noticed yet that it has lost the Primary A, and still says that it follows. C gets a write that B lacks by a
// resync, and has to pass it on when A is gone.
func TestKernelThatHasNotNoticedItsLossIsStillDoubted(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cut(nC, nA)
		s.primary(nA)
		s.write(nA, 0, 1)
		s.link(nA, nB).Cut()
		s.submit(nA, replication.OpWrite, 7)
		s.Run(1e7)
		s.replaceEngine(s.Nodes[nA])
		s.heal(nA, nC)
		s.await("C follows A", func() bool { return s.vol(nC).Disk() == state.UpToDate })
		s.differ(nB, nC)
		s.cut(nA, nC)
		s.Run(30 * Second)
		s.equal(nB, nC)
		s.heal(nA, nB, nC)
		s.await("the next daemon is Primary", func() bool { s.resumeAll(); return s.Nodes[nA].open() })
	}, majority, suspending, allLikeKernels)
}

// The Primary D has no disk, and its failed write has reached only A. C gets that write from A, who cannot say which nodes
// are equal while D is Primary. A is out of reach when B comes back.
func TestKernelThatIsBehindIsDoubtedAfterAResync(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nD)
		s.write(nD, 0, 1)
		s.link(nD, nB).Cut()
		s.link(nD, nC).Cut()
		s.ends(s.submit(nD, replication.OpWrite, 7), errIO)
		s.are(state.Outdated, nB, nC)
		s.heal(nC, nD)
		s.are(state.UpToDate, nC)
		s.differ(nB, nC)
		s.cut(nA, nB)
		s.heal(nB, nD)
		s.are(state.UpToDate, nB)
		s.equal(nB, nC)
	}, redundant, quorumOfAll, clients(nD), allLikeKernels)
}
