package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// These tests are about resyncs that cannot make their target UpToDate, or that wait for another resync.

var outdating = command{Kind: replication.CmdOutdate}

func withoutQuorum(*stage) {}

// shows waits until a node shows a replication state toward a peer.
func (s *stage) shows(n, peer int, want state.Repl) {
	s.await(want.String(), func() bool { return s.peer(n, peer).Repl == want })
}

// A disk that reaches only a Secondary gets one pass, however busy the Primary is. It does not claim the
// Primary's generation, and what it has got is not copied again.
func TestSinglePassFromASecondary(t *testing.T) {
	const missed = 200
	for _, quorum := range []setup{withoutQuorum, majority} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.cut(nC, nA, nB)
			s.write(nA, 0, missed)
			old := s.vol(nC).gen()
			s.heal(nC, nB)
			s.syncs(nB, nC)
			for s.peer(nC, nB).Repl == state.SyncTarget {
				s.write(nA, 0, 2)
				s.Run(50e6)
			}
			s.are(state.Inconsistent, nC)
			s.expect(s.vol(nC).gen() == old, "the target claims a generation whose writes it lacks")
			s.expect(s.peer(nC, nB).Repl == state.Established && s.Cover["handler after-resync-target"] == 1, "the pass has not ended once")
			s.gets(nC, 2, func() { s.secondary(nA) })
		}, quorum, slowly)
	}
}

func TestSinglePassGivesWayToThePrimary(t *testing.T) {
	for _, primary := range []setup{withoutQuorum, clients(nC)} {
		play(t, 3, func(s *stage) {
			s.primary(nC)
			s.cut(nB, nA, nC)
			s.write(nC, 0, 200)
			s.heal(nB, nA)
			s.syncs(nA, nB)
			s.heal(nB, nC)
			s.busy(nC, func() bool { return s.vol(nB).Disk() == state.UpToDate })
		}, primary, slowly)
	}
}

// A node that returns keeps its consistent data while its connection to the Primary is about to come.
func TestReturningDiskWaitsForThePrimary(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.cut(nC, nA, nB)
		s.write(nA, 0, 10)
		s.heal(nC, nB)
		s.are(state.Outdated, nC)
		s.gets(nC, 10, func() { s.heal(nC, nA) })
	})
}

func TestOutdatedDiskIsTheBestSource(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cut(nA, nB, nC)
		s.cut(nB, nC)
		s.do(nB, outdating)
		s.do(nC, invalidation)
		s.damage(nC, 7)
		s.heal(nC, nB)
		s.are(state.Outdated, nB, nC)
		s.expect(s.written(nC) >= allBlocks, "the disk got %d blocks", s.written(nC))
		s.refuses(nC, promotion)
	})
}

// In a chain the last node waits with consistent data, and knows that they are old. It does not undo the
// resync of its neighbour when that is interrupted.
func TestResyncWaitsForTheOneUpstream(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cut(nA, nB, nC)
		s.use(nA, 0, allBlocks)
		s.heal(nA, nB)
		s.shows(nC, nB, state.PausedSyncT)
		s.shows(nB, nC, state.PausedSyncS)
		s.are(state.Outdated, nC)
		s.cut(nA, nB)
		had := s.written(nB)
		s.Run(20 * Second)
		s.expect(s.written(nB) == had && s.peer(nC, nB).Repl == state.Established, "a resync runs or waits without a source")
		s.gets(nC, allBlocks, func() { s.heal(nA, nB) })
	}, slowly)
}

// No node shows Established toward a disk that still needs its data, also while a promotion begins the
// resync anew.
func TestSecondSourceWaits(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.behind(allBlocks)
		s.heal(nC, nA)
		s.syncs(nA, nC)
		s.heal(nC, nB)
		s.shows(nB, nC, state.PausedSyncS)
		s.shows(nC, nB, state.PausedSyncT)
		s.Nodes[nC].Command(promotion)
		s.Wait(120*Second, "the end of the resync", func() bool {
			done := s.vol(nC).Disk() == state.UpToDate
			for _, n := range []int{nA, nB} {
				s.expect(done || min(s.peer(n, nC).Repl, s.peer(nC, n).Repl) > state.Established, "node %d seems to be in sync", n)
			}
			return done
		})
		s.shows(nB, nC, state.Established)
	}, slowly)
}

func TestPrimaryWithoutQuorumIsRechecked(t *testing.T) {
	two := func(s *stage) { s.Conf.Res.Quorum.Nodes = 2 }
	for resyncs, quorum := range []setup{majority, two} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.cut(nA, nB, nC)
			s.secondary(nA)
			s.gets(nA, 0, func() { s.heal(nA, nB, nC) })
			got := s.Cover["handler after-resync-target"]
			s.expect(got == resyncs, "%d resyncs, want %d", got, resyncs)
		}, quorum)
	}
}

func TestPeerAckDelay(t *testing.T) {
	for pause, marked := range map[int64]uint64{Second / 2: 2, 2 * Second: 0} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.cut(nB, nC)
			s.write(nA, 0, 2)
			s.Run(pause)
			s.leave(nA, nB)
			got := s.peer(nB, nC).OutOfSync / unit.SectorsPerBit
			s.expect(got == marked, "%d blocks are marked after %d ms, want %d", got, pause/1e6, marked)
		}, func(s *stage) { s.Conf.Res.PeerAckDelay, s.Conf.Res.PeerAckWindow = 1000, 4096 })
	}
}
