package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// In these stories a cluster must not lose its last consistent disk to a state that only one node has stored.

// losesPowerBeforeSuperblock cuts the power of all nodes, and loses the meta data that n is writing.
func (s *stage) losesPowerBeforeSuperblock(n int) {
	s.Run(Second)
	s.vol(n).meta.flying = nil
	for _, node := range s.Nodes {
		node.Kill(true)
	}
}

// B is UpToDate, but its superblock still has another generation or state. A's disk must stay whole meanwhile.
func TestDiskGivesWayOnlyToAStoredOne(t *testing.T) {
	slowsBAt := func(s *stage, cue string) {
		s.until(cue, func() { s.vol(nB).meta.stick(10 * Second) })
		s.Run(Second)
	}
	endsResync := func(s *stage) {
		s.do(nB, command{Kind: replication.CmdInvalidate})
		slowsBAt(s, "n1 disk v0 c-1: Inconsistent -> UpToDate")
	}
	attachesAgain := func(s *stage) {
		s.await("the detach", s.vol(nA).Detach(false).OK)
		s.await("the attach", s.vol(nA).Attach(s.Conf.Disk).OK)
	}
	for name, story := range map[string]func(*stage){
		"an attach in a new generation": func(s *stage) {
			s.Nodes[nA].Command(promotion)
			slowsBAt(s, "n0 uuid v0")
			attachesAgain(s)
		},
		"an attach after a resync": func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 1)
			endsResync(s)
			attachesAgain(s)
		},
		"an invalidate after a resync": func(s *stage) {
			endsResync(s)
			s.do(nA, command{Kind: replication.CmdInvalidate})
		},
	} {
		t.Run(name, func(t *testing.T) {
			inPairAndCluster(t, func(s *stage) { story(s); s.until("n0 disk v0 c-1: Inconsistent -> UpToDate", func() {}) }, majority, clients(nC), slowly)
			inPairAndCluster(t, func(s *stage) { story(s); s.losesPowerBeforeSuperblock(nB) }, majority, clients(nC), slowly)
		})
	}
}

// A's disk is attached on a Secondary, and would become Inconsistent at the promotion.
func TestPromotionGivesUpADiskOnlyForAStoredOne(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.detachesBesideUnstoredDisk(10 * Second)
		s.secondary(nA)
		s.await("the attach", s.vol(nA).Attach(s.Conf.Disk).OK)
		s.Run(Second)
		s.Nodes[nA].Command(promotion)
		s.losesPowerBeforeSuperblock(nB)
	}, clients(nC), slowly)
}

// detachesBesideUnstoredDisk has the Primary A detach just after B's resync, whose end B takes that long to store.
func (s *stage) detachesBesideUnstoredDisk(takes int64) {
	s.primary(nA)
	s.write(nA, 0, 1)
	s.do(nB, command{Kind: replication.CmdInvalidate})
	s.until("n1 disk v0 c-1: Inconsistent -> UpToDate", func() { s.vol(nB).meta.stick(takes) })
	s.Run(Second)
	s.await("the detach", s.vol(nA).Detach(false).OK)
}

// A's attach waits for B's superblock, and holds up A's requests, only until B's answer is overdue.
func TestAttachDoesNotWaitForEverForAStoredDisk(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.detachesBesideUnstoredDisk(150 * Second)
		s.await("the attach", s.vol(nA).Attach(s.Conf.Disk).OK)
		s.ends(s.submit(nA, replication.OpRead, 0), 0)
		s.Run(150 * Second)
	}, clients(nC), slowly)
}

// B is Inconsistent in a generation without writes, whose only consistent disk is gone. C has the generation before it.
func TestInconsistentSecondaryLeavesAnUnusedGeneration(t *testing.T) {
	for _, isUsed := range []bool{false, true} {
		play(t, 3, func(s *stage) {
			s.use(nA, 0, 10)
			s.Nodes[nA].Command(promotion)
			s.until("n0 uuid v0", func() { s.vol(nC).meta.stick(10 * Second) })
			s.losesPowerBeforeSuperblock(nC)
			s.start(nA)
			s.start(nB)
			s.Run(60 * Second)
			s.do(nB, command{Kind: replication.CmdInvalidate})
			s.syncs(nA, nB)
			s.kill(nA)
			s.start(nC)
			s.are(state.UpToDate, nB, nC)
			if isUsed {
				s.use(nB, 5, 10)
			}
		}, majority, slowly)
	}
}

// A's invalidation waits for its superblock when B's is asked for.
func TestDiskThatAwaitsItsInvalidationIsNoSource(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.vol(nA).disk.stick(Second)
		s.submit(nA, replication.OpWrite, 0)
		s.until("n0 uuid", func() {})
		s.Run(Second / 10)
		s.do(nA, command{Kind: replication.CmdInvalidate})
		s.Try(s.Nodes[nA], command{Kind: replication.CmdInvalidatePeer, Peer: nB})
		s.Run(5 * Second)
		s.are(state.UpToDate, nA, nB)
	}, majority, clients(nC))
}

// B's invalidation waits for A's superblock, so B still passes for a good disk when A is to be detached.
func TestSourceStaysWhileAnInvalidationWaits(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nC)
		s.vol(nA).disk.stick(3 * Second)
		s.do(nD, detaching)
		s.submit(nC, replication.OpWrite, 0)
		s.Run(Second / 2)
		s.do(nB, command{Kind: replication.CmdInvalidate})
		s.Try(s.Nodes[nA], detaching)
		s.Run(5 * Second)
		s.are(state.UpToDate, nB)
	}, majority, clients(nC))
}

// A's invalidation waits for its superblock. A growth would make B's disk Inconsistent, because B gets the new space.
func TestVolumeDoesNotGrowWhileAnInvalidationWaits(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.vol(nA).disk.stick(Second)
		s.submit(nA, replication.OpWrite, 0)
		s.until("n0 uuid", func() {})
		s.Run(Second / 10)
		s.do(nA, command{Kind: replication.CmdInvalidate})
		s.refuses(nA, command{Kind: replication.CmdResize, Size: 2 * allSectors})
		s.Run(5 * Second)
		s.are(state.UpToDate, nA, nB)
		s.resize(nA, 2*allSectors, false)
	}, majority, clients(nC), roomy)
}
